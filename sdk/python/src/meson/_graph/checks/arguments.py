"""Warns about arguments that a step would not get as the workflow function has them."""

from __future__ import annotations

import ast
import re

from ... import flow
from ...flow import Block, Call, ForEach, Parameter, Repeat
from ...placeholders import Place, Placeholder, placeholders_in, source_of
from .. import returns
from ..state import nested

# What `repr` returns for a placeholder. Debuggers need it, so it cannot refuse.
DESCRIPTION = re.compile(
    r"<(\[.{1,200}\] of )?(the result of \S+\(\)|the (parameter|loop variable|carried value) `\w+`|a condition"
    r"|the number of the round|the id of the run|the scheduled time|`\w+`, which depends on the branch,)>"
)
_KEYS = "become strings; use strings, or wrap the dict in meson.pickle()"


def check(root: Block) -> None:
    functions: set[int] = set()
    for part in flow.parts_in(root):
        if isinstance(part, Repeat):
            _check_values({it.name: it.given for it in part.carried}, part.place)
        elif isinstance(part, (Call, ForEach)):
            _check_values(part.given, part.place)
        texts = [it for it in nested(flow.uses(part)) if isinstance(it, str)]
        for found in filter(None, map(DESCRIPTION.search, texts)):
            message = f"a string contains {found[0]} instead of the value; make the string in a step"
            flow.recording().warn(message, part.place)
        for call in map(source_of, placeholders_in(flow.uses(part))):
            if isinstance(call, Call) and not call.is_program and id(call.step.__wrapped__) not in functions:
                functions.add(id(call.step.__wrapped__))
                _check_result(call)


def _check_values(values: dict[str, object], place: Place) -> None:
    for name, value in values.items():
        if isinstance(value, Placeholder) and isinstance(parameter := source_of(value), Parameter):
            value = parameter.values
        if any(isinstance(it, dict) and _change(list(it)) for it in nested(value)):
            flow.recording().warn(f"the keys of a dict in `{name}` {_KEYS}", place)


def _check_result(call: Call) -> None:
    for node in returns.expressions(call.step.__wrapped__) or ():
        if isinstance(node, ast.Dict) and _change([getattr(key, "value", "") for key in node.keys]):
            flow.recording().warn(f"the keys of {call.description} {_KEYS}", call.place)


def _change(keys: list[object]) -> bool:
    """Returns whether the keys become strings. A dict with other keys, like tuples, keeps them all."""
    kinds = set(map(type, keys)) - {str}
    return bool(kinds) and all(it in (int, float, bool, type(None)) or it.__module__ == "numpy" for it in kinds)
