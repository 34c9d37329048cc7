"""Gives a variable the value of the branch that runs, as in `with when(is_large): depth = 8`.

The workflow function runs both blocks, so Python would keep the last value. This module replaces it by the result of a
step that chooses between both values. The flow contains such a step only if something uses its result.
"""

from __future__ import annotations

import warnings
from types import FrameType
from typing import Any

from .. import MesonError, flow
from ..flow import Block, Call, Unclear, When
from ..placeholders import Computed, Placeholder, has_placeholder, keys_of, placeholders_in, source_of
from ..returned import CONDITION, NAME, OTHERWISE
from . import frames
from .programs import passing_step

# Values by the name of their variable. The fields of a dict or an object have this name and their key.
Values = dict[tuple[Any, ...], Any]


class Branches:
    """The variables of the function around a `when`."""

    def __init__(self, when: When, frame: FrameType) -> None:
        self._when, self._frame = when, frame
        self._place = (frame.f_code, frame.f_lasti)
        self._then: Values = {}
        self._lists = {name: (it, len(it)) for name, it in frame.f_locals.items() if type(it) is list}
        # In a loop of Python, a result that only an earlier pass of this block has assigned does not count.
        earlier = flow.recording().assigned.get(self._place, {})
        self._before = {key: value for key, value in self._values().items() if earlier.get(key, self) is not value}

    def end_then(self) -> None:
        self._then = self._values()
        new = {key: it for key, it in self._then.items() if key not in self._before and isinstance(it, Placeholder)}
        flow.recording().assigned[self._place] = new
        self._warn_about_lists()
        self._choose(self._before)

    def start_otherwise(self) -> None:
        self._when.choices.clear()
        changed = [key for key in self._before.keys() & self._then.keys() if self._before[key] is not self._then[key]]
        self._assign({key: self._before[key] for key in changed})

    def end_otherwise(self) -> None:
        self._warn_about_lists()
        self._choose(self._values())

    def _values(self) -> Values:
        variables = dict(self._frame.f_locals)
        items = {(name, id(it), key): item for name, it in variables.items() for key, item in frames.fields(it).items()}
        return {**{(name,): value for name, value in variables.items()}, **items}

    def _choose(self, otherwise: Values) -> None:
        differing = [key for key, value in self._then.items() if frames.differ(value, otherwise.get(key, value))]
        self._assign({key: self._choice(key[0], self._then[key], otherwise[key]) for key in differing})

    def _choice(self, name: str, then: object, otherwise: object) -> object:
        condition = self._when.condition
        if isinstance(condition, bool):
            return then if condition else otherwise
        try:
            own = flow.calls(self._when)
            for used in placeholders_in([then, otherwise]):
                # In `parallel("any")`, the steps of this block would count as another branch.
                if source_of(used) not in own or not keys_of(used):
                    flow.check_known(used)
            if _is_data(then) and _is_data(otherwise):
                inputs = {CONDITION: condition, NAME: then, OTHERWISE: otherwise}
                self._when.choices.append(passing_step(f"chosen_{name}" if name.isascii() else "chosen", inputs))
                self._when.choices[-1].variable = name
                return Placeholder(self._when.choices[-1])
        except MesonError:
            pass
        return Placeholder(Unclear(name, "the branch", "call the step in each branch, or let a step choose the value"))

    def _assign(self, values: Values) -> None:
        variables = dict(self._frame.f_locals)
        for (name, *item), value in values.items():
            if item and id(variables.get(name)) == item[0]:
                frames.fields(variables[name])[item[1]] = value
        frames.assign(self._frame, {key[0]: value for key, value in values.items() if len(key) == 1})

    def _warn_about_lists(self) -> None:
        """Warns about `options.append("--fast")`. The result of a step is None instead, if its branch is skipped."""
        for name, (items, length) in self._lists.items():
            if not all(map(has_placeholder, items[length:])):
                message = f"`{name}` gets its new items also if the branch is skipped; write {name} = [*{name}, ...]"
                warnings.warn(message, stacklevel=4)
        self._lists = {name: (items, len(items)) for name, (items, _) in self._lists.items()}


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
        used = unused.intersection(map(source_of, placeholders_in(flow.uses(left.pop()))))
        unused -= used
        left += used
    for block in (part for part in parts if isinstance(part, Block)):
        block.parts = [_with_choices(it, unused) if isinstance(it, When) else it for it in block.parts]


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
