"""Carries the variables that the block of a `repeat` reads and then assigns, as in `state = advance(state)`.

The block runs once, so the call has got the value from before the loop. This module finds such variables, and replaces
that value by one that changes with each round. If it cannot tell the uses of a variable from others, it refuses
the loop.
"""

from __future__ import annotations

import dis
import warnings
from types import FrameType
from typing import Any

from .. import MesonError, flow
from ..flow import Call, Carried, ForEach, Repeat, Unclear, When
from ..placeholders import Computed, Placeholder, Text, clock, placeholders_in, source_of, user_line
from . import frames

_REMEDY = "write `state = loop.carry(first)` at the start of the block, and `loop.next(state, following)` at its end"


class Variables:
    """The local variables of a function at the start of a block."""

    def __init__(self, frame: FrameType) -> None:
        self._frame: FrameType | None = frame
        self._start, self._time = frame.f_lasti, next(clock)
        self._place = user_line()
        self._before = dict(frame.f_locals)
        self._contents = {name: dict(_content(value)) for name, value in self._before.items()}

    def carry(self, loop: Repeat) -> None:
        """Adds the carried variables to the loop, at the end of its block."""
        frame, now = self._end()
        for name, before in self._before.items():
            after = now.get(name, before)
            if after is before:
                self._refuse_changed_content(loop, name, before)
            elif not self._is_from_loop(after):
                self._refuse_computed(loop, frame, name, before, after)
            elif reads := self._reads(frame, name) + _kept(loop, name, before):
                self._carry(loop, name, before, after, reads)
        self._forget_copies(loop, frame, now)
        for carried in loop.carried:
            if "next" not in carried.arguments:
                raise MesonError(f"the loop{self._place} carries a value without a next one; {_REMEDY}")
            if any(source_of(it) in loop.carried for it in placeholders_in(carried.arguments["next"])):
                raise MesonError(
                    f"cannot carry `{carried.name}` in the loop{self._place}: its next value contains a carried one; "
                    "compute it in a step"
                )

    def warn_about_sums(self) -> None:
        """Warns about `total = add(total, item)`. This is no error, because the user may want the list."""
        frame, now = self._end()
        for name, before in self._before.items():
            after = now.get(name, before)
            is_result = isinstance(after, Placeholder) and isinstance(source_of(after), Call)
            if after is not before and is_result and self._is_from_loop(after) and self._reads(frame, name):
                warnings.warn(
                    f"each iteration gets `{name}` from before the loop, and `{name}` becomes a list; to combine the "
                    "results, give them another name, and pass it to a step after the loop",
                    stacklevel=3,
                )

    def _end(self) -> tuple[FrameType, dict[str, Any]]:
        """Returns the function and its variables at the end of the block, and releases the function."""
        frame, self._frame = self._frame, None
        assert frame is not None
        return frame, dict(frame.f_locals)

    def _forget_copies(self, loop: Repeat, frame: FrameType, now: dict[str, Any]) -> None:
        """Handles `old = state`, which has the value of the first round only."""
        firsts = [it.given["first"] for it in loop.carried if it.name in self._before]
        copies: dict[str, object] = {}
        for name, value in now.items():
            while isinstance(value, Placeholder) and value._whole is not None and all(value is not it for it in firsts):
                value = value._whole
            if any(value is it for it in firsts) and "STORE" in self._actions(frame, name):
                if self._reads(frame, name):
                    raise MesonError(
                        f"cannot carry `{name}` in the loop{self._place}: assign the result of a step to it"
                    )
                copies[name] = Placeholder(Unclear(name, "the round", "in the loop, pass it through a step"))
        frames.assign(frame, copies)

    def _refuse_computed(self, loop: Repeat, frame: FrameType, name: str, before: object, after: object) -> None:
        """Refuses `rate = rate / 2`, if a step of the loop has got one of its values."""
        given = [value for user in _users(loop) for value in user.given.values()]
        if (
            frames.differ(before, after)
            and self._reads(frame, name)
            and any(it is before or it is after for it in given)
        ):
            raise MesonError(
                f"the loop{self._place} would change `{name}` only once, not in each round; compute it in a step, or "
                "from loop.round"
            )

    def _is_from_loop(self, value: object) -> bool:
        found = placeholders_in([value, *_content(value).values()])
        return any(source_of(it).created > self._time for it in found)

    def _reads(self, frame: FrameType, name: str) -> int:
        """Returns how often the block reads a variable before it assigns it."""
        return [*self._actions(frame, name), "STORE"].index("STORE")

    def _actions(self, frame: FrameType, name: str) -> list[str]:
        """Returns LOAD or STORE for each use of a variable in the block."""
        found = []
        for instruction in dis.get_instructions(frame.f_code):
            if self._start < instruction.offset <= frame.f_lasti:
                names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
                # Python 3.13 has instructions for two variables, like STORE_FAST_LOAD_FAST.
                words = instruction.opname.split("_")
                actions = [word for word in words if word in ("LOAD", "STORE")]
                if {"FAST", "DEREF", "CLOSURE"}.intersection(words) and "CLEAR" not in words:
                    found += [action for action, used in zip(actions, names) if used == name]
        return found

    def _carry(self, loop: Repeat, name: str, before: object, after: object, reads: int) -> None:
        carried = Carried(name, before)
        carried.arguments["next"] = flow.encode(name, after)
        variable = Placeholder(carried)
        if isinstance(before, Placeholder):
            uses = _Replacement(before, variable, self._time).in_loop(loop)
            has_alias = sum(value is before for value in self._before.values()) > 1
            is_clear = uses == reads or not has_alias
        else:
            # A value like 0 is the same object everywhere, so only the number of uses shows that they are the variable.
            places = [(user, key) for user in _users(loop) for key, value in user.given.items() if value is before]
            is_clear = len(places) == reads
            for user, key in places:
                user.given[key] = user.arguments[key] = variable
        if not is_clear:
            raise MesonError(f"cannot tell where the loop{self._place} uses `{name}` of the round before; {_REMEDY}")
        loop.carried.append(carried)

    def _refuse_changed_content(self, loop: Repeat, name: str, value: object) -> None:
        """Refuses code like `history.append(result)`, if a step of the loop has got the earlier content."""
        before = self._contents[name]
        new = [key for key, item in _content(value).items() if item is not before.get(key) and self._is_from_loop(item)]
        earlier = [value, *(before[key] for key in new if key in before)]
        if new and any(given is it for user in _users(loop) for given in user.given.values() for it in earlier):
            raise MesonError(f"the next round of the loop{self._place} would not see the change of `{name}`; {_REMEDY}")


def _content(value: object) -> dict[Any, Any]:
    if isinstance(value, list):
        return dict(enumerate(value))
    return frames.fields(value)


def _kept(loop: Repeat, name: str, value: object) -> int:
    """Returns how many branches leave a variable with this value."""
    choices = [it for part in flow.parts_in(loop) if isinstance(part, When) for it in part.choices]
    return sum(given is value for it in choices if it.variable == name for given in it.given.values())


def _users(loop: Repeat) -> list[Call | Carried]:
    parts = flow.parts_in(loop)[1:]
    carried = [it for part in parts if isinstance(part, Repeat) for it in part.carried]
    return [*(part for part in parts if isinstance(part, Call)), *carried]


class _Replacement:
    """Replaces a placeholder, and the parts of it that were taken after `time`."""

    def __init__(self, old: Placeholder, new: Placeholder, time: int) -> None:
        self._old, self._new, self._time = old, new, time
        self._uses = 0

    def in_loop(self, loop: Repeat) -> int:
        """Returns the number of uses."""
        for user in [*_users(loop), *loop.carried]:
            # The loop itself reads its first values before the first round.
            keys = user.arguments.keys() - ({"first"} if user in loop.carried else set())
            user.arguments.update({key: self._replace(user.arguments[key]) for key in keys})
        for part in flow.parts_in(loop):
            if isinstance(part, Call):
                part.fields = self._replace(part.fields)
            elif isinstance(part, (When, Repeat)):
                part.condition = self._replace(part.condition)
            elif isinstance(part, ForEach):
                part.over = [(variable, self._replace(values)) for variable, values in part.over]
        return self._uses

    def _replace(self, value: Any) -> Any:
        if value is self._old:
            self._uses += 1
            return self._new
        if isinstance(value, Placeholder) and value._created > self._time:
            source = source_of(value)
            if isinstance(source, Computed):
                source.operands = self._replace(source.operands)
            whole = self._replace(value._whole)
            return value if whole is value._whole else whole[value._keys[-1]]
        if isinstance(value, Text):
            return Text(self._replace(value.parts))
        if isinstance(value, dict):
            return {key: self._replace(item) for key, item in value.items()}
        return [self._replace(item) for item in value] if isinstance(value, list) else value
