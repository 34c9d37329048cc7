"""Replaces placeholders and `${{ … }}` by the values of a local run."""

from __future__ import annotations

from functools import partial
from typing import Any

from .. import MesonError
from .._graph.flow import Call, Carried, LoopVariable, Parameter
from .._graph.placeholders import (
    DAY,
    RUN_ID,
    SCHEDULED,
    Computed,
    Placeholder,
    Scheduled,
    Source,
    Text,
    keys_of,
    source_of,
)
from .._values import typed
from .._values.forms import ARRAY, FILE, OBJECT, PART, TABLE, is_file
from . import cel
from .cel_functions import Failed
from .cel_syntax import Unsupported, split

# The values of parameters and loop variables, and the outputs of steps.
Known = dict[Source, Any]

WORKFLOW = Source("run.workflow", "the name of the workflow")
# None outside of `repeat`.
ROUND = Source("round", "the round of the innermost loop")


def resolve(value: object, known: Known) -> Any:
    """Replaces the placeholders in JSON."""
    if isinstance(value, Placeholder):
        source = source_of(value)
        if isinstance(source, Computed):
            return _condition(source, known)
        result = known[source]
        for key in keys_of(value):
            result = part_of(result, key)
        return result
    if isinstance(value, list):
        return [resolve(item, known) for item in value]
    if isinstance(value, dict):
        return {key: resolve(item, known) for key, item in value.items()}
    return value


def part_of(value: Any, key: Any) -> Any:
    if typed.is_typed(value):
        value, types = typed.opened(value)
        # The keys of such a dict can be numbers.
        is_dict = isinstance(value, dict) and str(key) in value
        return typed.part(part_of(value, str(key) if is_dict else key), types, key)
    if is_file(value) and value[FILE].endswith((ARRAY, TABLE)):
        pointer = typed.escaped(key)
        return {FILE: value[FILE], PART: f"{value.get(PART, '')}/{pointer}"}
    if not isinstance(value, dict if isinstance(key, str) else list) or is_file(value):
        raise MesonError(f"cannot take [{key!r}] of {str(value)[:80]}; take the part in a step")
    return value[key]


def _condition(condition: Computed, known: Known) -> Any:
    """Evaluates the expression that a coordinator gets."""
    variables: cel.Variables = {}

    def source(operand: object) -> str:
        if isinstance(operand, Placeholder) and isinstance(inner := source_of(operand), Computed):
            return inner.form.format(*map(source, inner.operands))
        name = f"operand{len(variables)}"
        variables[name] = partial(_operand, operand, known)
        return name

    try:
        return cel.evaluate(source(Placeholder(condition)), variables)
    except (Failed, Unsupported) as error:
        raise MesonError(
            f"cannot evaluate `{condition.expression()}`: {error}; decide in a step, and return True or False"
        ) from None


def _operand(value: object, known: Known) -> Any:
    try:
        return typed.plain(resolve(value, known))
    except (MesonError, LookupError) as error:
        raise Failed(f"{value!r} does not exist") from error


def text(value: object, call: Call, known: Known) -> str:
    """Returns the value of a variable or another text of a step."""
    if isinstance(value, Text):
        return "".join(text(part, call, known) for part in value.parts)
    if isinstance(value, Placeholder):
        found = typed.plain(resolve(value, known))
        return cel.printed(found[OBJECT]["value"] if isinstance(source_of(value), Scheduled) else found)
    try:
        return "".join(_expression(it, call, known) if is_source else it for it, is_source in split(str(value)))
    except Unsupported as error:
        raise _unsupported(str(value), call, error) from None


def _expression(source: str, call: Call, known: Known) -> str:
    try:
        return cel.printed(cel.evaluate(source, variables_of(known)))
    except Unsupported as error:
        raise _unsupported(source.strip(), call, error) from None
    except Failed as error:
        raise MesonError(
            f"cannot evaluate `{source.strip()}` for step {call.name}{call.place}: {error}; correct the expression"
        ) from None


def _unsupported(source: str, call: Call, error: Unsupported) -> MesonError:
    return MesonError(
        f"cannot evaluate `{source}` for step {call.name}{call.place}: local() does not support {error}; "
        "use submit(), or compute the value in a step"
    )


def variables_of(known: Known) -> cel.Variables:
    def named(*kinds: type) -> dict[str, Any]:
        # Of two loop variables with one name, the outer one keeps it in a definition.
        return {
            source.name: typed.plain(value) for source, value in reversed(known.items()) if isinstance(source, kinds)
        }

    def run() -> dict[str, Any]:
        scheduled, day = (known[it][OBJECT]["value"] for it in (SCHEDULED, DAY))
        return {"id": known[RUN_ID], "workflow": known.get(WORKFLOW), "scheduled_at": scheduled, "day": day}

    steps, params = named(Call), dict(sorted(named(Parameter).items()))
    number = {"round": known[ROUND]} if known.get(ROUND) else {}
    return {**named(LoopVariable, Carried), **steps, **number, "steps": steps, "params": params, "run": run}
