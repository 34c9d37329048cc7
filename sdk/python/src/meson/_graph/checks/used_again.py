"""Finds the arguments of each step that its workflow uses again. A step must not lose a change of these."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator
from typing import Any

from ..._runtime.mutation import FILES, NEXT_ITERATION, RESULT_IGNORED, RESULT_USED, STREAMS
from ..._shipping.returned import NAME, OTHERWISE
from .. import flow
from ..flow import Call, ForEach, LoopVariable, Parameter, Repeat, When
from ..placeholders import Placeholder, Source, keys_of, placeholders_in, source_of
from .later_reads import Path, Position, is_plain, parts, starts_with

# A step compares at most this many parts of an argument.
_MAX_USES = 8
_FUNCTION = "the workflow function"
# For a source or the address of an object, and a path in it: the used parts below that path, each with its first user.
_Uses = dict[tuple[object, Path], dict[Path, str]]


def text(call: Call) -> str:
    """Returns the value of the variable for `watch_arguments`. Empty: the step needs none."""
    entries = [[*key, user] for key, user in call.used_again.items()]
    # The last entry has the same form, so that an executor of release 0.6 ignores it.
    return (
        json.dumps([*entries, ["", [], RESULT_USED if call.is_result_used else RESULT_IGNORED, ""]]) if entries else ""
    )


def _add(call: Call, name: str, path: Path, user: str, kind: str = "") -> None:
    known = [it for it in call.used_again if it[0] == name]
    if len(known) < _MAX_USES and not any(starts_with(path, it[1]) for it in known if not it[2]):
        call.used_again.setdefault((name, path, kind), user)


def _arguments(call: Call, real: Callable[[Any], object] = lambda it: it) -> Iterator[tuple[str, object, int]]:
    """Returns each argument, and the list of a loop variable. The number counts the keys from there to the item."""
    for name, value in call.given.items():
        yield name, real(value), 0
        if isinstance(value, Placeholder) and isinstance(source_of(value), LoopVariable) and not keys_of(value):
            for loop in (it for it in call.blocks if isinstance(it, ForEach)):
                lists = zip(loop.over, loop.given.values())
                yield from ((name, real(given), 1) for (variable, _), given in lists if variable is source_of(value))


def note_reads(call: Call, position: Position, real: Callable[[Any], object]) -> None:
    """Notes the later reads of a dynamic function. `real` returns the future that a placeholder stands for."""
    call.is_result_used = "search" in call.fields or not position.drops_result()
    for name, value, depth in _arguments(call, real):
        for read in position.reads(value):
            _add(call, name, read.path[depth:], f"{os.path.basename(read.file)}:{read.line}")


def note_constants(call: Call, position: Callable[[], Position]) -> None:
    """Notes where the function of a graph reads the constants of a step later, as in `len(rows)`."""
    values = [it for it in _arguments(call) if not is_plain(it[1]) and not isinstance(it[1], Placeholder)]
    if values and not call.is_program:
        now = position()
        call.later_reads = [
            (name, it.path[depth:], it.line) for name, value, depth in values for it in now.reads(value)
        ]


def note_own_uses(call: Call, is_of_user: Callable[[str], bool] = lambda _: True) -> None:
    """Notes the arguments that the other passes of a loop get too, and the files of the user, which outlive the run."""
    # The trials of a search are compared, so they keep the same random state.
    around = call.blocks[:-1] if "search" in call.fields else call.blocks
    loops = [it for it in around if isinstance(it, Repeat) or (isinstance(it, ForEach) and it.length() != 1)]
    for name, value in call.given.items():
        for loop in loops:
            for path, part in parts(value, lambda it, loop=loop: not _is_older(it, loop)):  # type: ignore[misc]
                if _is_older(part, loop):
                    # The iterations of a `for_each` are independent, but a shared generator repeats its numbers.
                    _add(call, name, path, NEXT_ITERATION, STREAMS if isinstance(loop, ForEach) else "")
        for path, part in parts(value):
            source = source_of(part) if isinstance(part, Placeholder) else None
            # The value of a deployment or a command line is unknown here.
            if isinstance(source, Parameter) and issubclass(source.annotation or object, os.PathLike):
                _add(call, name, path, "", FILES)
            for it in source.values if isinstance(source, (Parameter, LoopVariable)) else [part]:
                if isinstance(it, os.PathLike) and is_of_user(os.fspath(it)):
                    _add(call, name, path, "", FILES)


def _is_older(value: object, loop: Repeat | ForEach) -> bool:
    if isinstance(value, Placeholder):
        start = loop.number if isinstance(loop, Repeat) else loop.over[0][0]
        return _can_change(source_of(value)) and source_of(value).created < start.created
    return isinstance(loop, ForEach) or loop.variables.is_older(value)


def _can_change(source: Source) -> bool:
    if isinstance(source, Parameter):
        return source.kind in ("list", "any")
    # Steps share external data in place.
    return not source.is_external if isinstance(source, Call) else isinstance(source, (LoopVariable, flow.Carried))


def mark(root: flow.Block, later: _Uses | None = None, ignored: Call | None = None) -> None:
    """Sets `used_again` for all steps of a graph. `ignored` has its result, if the caller does not use that."""
    used = {
        source_of(it) for part in flow.parts_in(root) if part is not ignored for it in placeholders_in(flow.uses(part))
    }
    for call in flow.calls(root):
        call.is_result_used = call in used or "search" in call.fields
    _Backward().visit(root, later or {})


def _keys(value: object) -> Iterator[tuple[Path, object, Path]]:
    """Returns the path of each part of a value, with the source or address and the keys by which steps share it."""
    for path, part in parts(value):
        if not isinstance(part, Placeholder):
            yield path, id(part), ()
        for it in placeholders_in(part) if isinstance(part, Placeholder) else ():
            if _can_change(source_of(it)):
                yield path, source_of(it), keys_of(it)


def _use(later: _Uses, root: object, keys: Path, user: str) -> None:
    for at in range(len(keys) + 1):
        known = later.get((root, keys[:at]), {})
        # The branches of a `when` share these dicts, so a change needs a copy.
        later[root, keys[:at]] = {**known, keys[at:]: user} if len(known) < _MAX_USES or at == len(keys) else known


def _use_all(later: _Uses, value: object, user: str) -> None:
    for _, root, keys in _keys(value):
        _use(later, root, keys, user)


def _uses(later: _Uses, value: object) -> Iterator[tuple[Path, str]]:
    for path, root, keys in _keys(value):
        for at in range(len(keys)):
            if user := later.get((root, keys[:at]), {}).get(()):
                yield path, user
        yield from (((*path, *below), user) for below, user in later.get((root, keys), {}).items())


class _Backward:
    """Visits a flow from its end, and collects what the visited parts use."""

    def __init__(self) -> None:
        # The steps that choose the values of variables after the next `when`.
        self._choices: list[Call] = []
        # The lines of the steps that cannot run together with the visited one.
        self._excluded: set[int] = set()

    def visit(self, part: flow.Part, later: _Uses) -> None:
        if isinstance(part, Call) and part.variable:
            self._choices.append(part)
        elif isinstance(part, Call):
            self._call(part, later)
        elif isinstance(part, When):
            self._when(part, later)
        else:
            if isinstance(part, Repeat):
                _use_all(later, [*placeholders_in([it.arguments["next"] for it in part.carried])], NEXT_ITERATION)
                _use_all(later, part.condition, _FUNCTION)
            for inner in reversed(part.parts):
                self.visit(inner, later)
            if isinstance(part, Repeat):
                _use_all(later, [it.given["first"] for it in part.carried], "a later loop")
            elif isinstance(part, ForEach):
                _use_all(later, [*part.given.values()], "a later loop")

    def _when(self, when: When, later: _Uses) -> None:
        choices, self._choices, other, around = self._choices, [], dict(later), self._excluded
        for choice in choices:
            for _, user in [*_uses(later, Placeholder(choice))][:1]:
                _use_all(later, choice.given[NAME], user)
                _use_all(other, choice.given[OTHERWISE], user)
        if when.otherwise:
            self.visit(when.otherwise, other)
            self._excluded = around | {it.place.line for it in flow.calls(when.otherwise)}
        for inner in reversed(when.parts):
            self.visit(inner, later)
        self._excluded = around
        later.update({key: {**later.get(key, {}), **it} for key, it in other.items() if later.get(key) is not it})
        _use_all(later, when.condition, _FUNCTION)

    def _call(self, call: Call, later: _Uses) -> None:
        if call.workflow and not call.workflow.workflow.is_dynamic:
            inner: _Uses = {}
            for parameter, _ in call.workflow.parameters:
                for path, user in _uses(later, call.given.get(parameter.name)):
                    _use(inner, parameter, path, user)
            if inner:
                mark(call.workflow.flow, inner, None if call.is_result_used else call.workflow.result)
        elif not call.is_program:
            for name, value, depth in _arguments(call):
                for path, user in _uses(later, value):
                    _add(call, name, path[depth:], user)
            for name, path, line in call.later_reads:
                if line not in self._excluded:
                    _add(call, name, path, _FUNCTION)
            note_own_uses(call)
        user = _FUNCTION if call.is_passing else f"{call.step.__name__}()"
        for value in [*call.given.values(), *placeholders_in(call.fields)]:
            _use_all(later, value, user)
