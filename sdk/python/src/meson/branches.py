"""Gives a variable the value of the branch that runs, as in `with when(is_large): depth = 8`.

The workflow function runs both blocks, so Python would keep the last value. This module replaces it by the result of a
step that chooses between both values. The flow contains such a step only if something uses its result.
"""

from __future__ import annotations

import sys
from types import FrameType
from typing import Any

from . import MesonError, flow
from .flow import Block, Call, Repeat, Unclear, When
from .placeholders import Computed, Placeholder, keys_of, placeholders_in, source_of
from .programs import passing_step
from .returned import CONDITION, NAME, OTHERWISE

# Values by the name of their variable. The items of a dict have this name and their key.
Values = dict[tuple[Any, ...], Any]


class Branches:
    """The variables of the function around a `when`."""

    def __init__(self, when: When, frame: FrameType) -> None:
        self._when, self._frame = when, frame
        self._place = (frame.f_code, frame.f_lasti)
        self._then: Values = {}
        # In a loop of Python, a result that only an earlier pass of this block has assigned does not count.
        earlier = flow.recording().assigned.get(self._place, {})
        self._before = {key: value for key, value in self._values().items() if earlier.get(key, self) is not value}

    def end_then(self) -> None:
        self._then = self._values()
        new = {key: it for key, it in self._then.items() if key not in self._before and isinstance(it, Placeholder)}
        flow.recording().assigned[self._place] = new
        self._choose(self._before)

    def start_otherwise(self) -> None:
        self._when.choices.clear()
        changed = [key for key in self._before.keys() & self._then.keys() if self._before[key] is not self._then[key]]
        self._assign({key: self._before[key] for key in changed})

    def end_otherwise(self) -> None:
        self._choose(self._values())

    def _values(self) -> Values:
        variables = dict(self._frame.f_locals)
        items = {(name, id(it), key): it[key] for name, it in variables.items() if type(it) is dict for key in it}
        return {**{(name,): value for name, value in variables.items()}, **items}

    def _choose(self, otherwise: Values) -> None:
        differing = [key for key, value in self._then.items() if _differ(value, otherwise.get(key, value))]
        self._assign({key: self._choice(key[0], self._then[key], otherwise[key]) for key in differing})

    def _choice(self, name: str, then: object, otherwise: object) -> object:
        condition = self._when.condition
        if isinstance(condition, bool):
            return then if condition else otherwise
        try:
            flow.check_known([then, otherwise])
            if _is_data(then) and _is_data(otherwise):
                inputs = {CONDITION: condition, NAME: then, OTHERWISE: otherwise}
                self._when.choices.append(passing_step(f"chosen_{name}" if name.isascii() else "chosen", inputs))
                return Placeholder(self._when.choices[-1])
        except MesonError:
            pass
        return Placeholder(Unclear(name, f"`{name}`, which depends on the branch,"))

    def _assign(self, values: Values) -> None:
        variables = self._frame.f_locals
        for (name, *item), value in values.items():
            if not item:
                variables[name] = value
            elif id(variables.get(name)) == item[0]:
                variables[name][item[1]] = value
        # Older versions have returned a copy of the variables: https://peps.python.org/pep-0667/
        if values and sys.version_info < (3, 13):
            import ctypes

            ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(self._frame), ctypes.c_int(0))


def _differ(a: object, b: object) -> bool:
    return a is not b and not (type(a) is type(b) and type(a) in (int, float, str) and a == b)


def _is_data(value: object, depth: int = 0) -> bool:
    """Returns whether a value is small and has no code. Each `when` converts its values, also the unused ones."""
    if isinstance(value, (list, tuple, dict)):
        items = value.values() if isinstance(value, dict) else value
        return depth < 4 and len(value) <= 1_000 and all(_is_data(item, depth + 1) for item in items)
    return (
        isinstance(value, Placeholder)
        or type(value).__module__ in ("datetime", "pathlib", "pathlib._local")
        or (value is None or isinstance(value, (int, float, str)))
    )


def add_choices(root: Block) -> None:
    """Puts the steps that choose a used value behind their `when`."""
    parts = flow.parts_in(root)
    unused = {choice for part in parts if isinstance(part, When) for choice in part.choices}
    left = [part for part in parts if part not in unused]
    while left and unused:
        used = unused.intersection(map(source_of, placeholders_in(_uses(left.pop()))))
        unused -= used
        left += used
    for block in (part for part in parts if isinstance(part, Block)):
        block.parts = [_with_choices(it, unused) if isinstance(it, When) else it for it in block.parts]


def _uses(part: Call | Block) -> object:
    if isinstance(part, Repeat):
        return [part.condition, [carried.arguments for carried in part.carried]]
    return [part.arguments, part.fields] if isinstance(part, Call) else part.uses()


def _with_choices(when: When, unused: set[Call]) -> Block:
    choices, when.choices = [choice for choice in when.choices if choice not in unused], []
    for choice in choices:
        for name, branch in [(NAME, when), (OTHERWISE, when.otherwise)]:
            if branch and _needs_its_branch(choice.arguments[name], flow.calls(branch)):
                part = passing_step(f"{choice.step.name}_part", {})
                part.arguments[NAME], choice.arguments[name] = choice.arguments[name], Placeholder(part)
                branch.parts.append(part)
    sequence = Block()
    sequence.parts = [when, *choices]
    return sequence if choices else when


def _needs_its_branch(value: Any, calls: list[Call]) -> bool:
    """Returns whether a value fails if these steps are skipped. Their outputs are then None."""
    if isinstance(value, Placeholder):
        is_part = isinstance(source_of(value), Computed) or len(keys_of(value)) > 1
        return is_part and any(source_of(it) in calls for it in placeholders_in(value))
    items = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return any(_needs_its_branch(item, calls) for item in items)
