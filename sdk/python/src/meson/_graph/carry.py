"""Carries the variables that the block of a `repeat` reads and then assigns, as in `state = advance(state)`.

The block runs once. At its start, each variable to which it may assign a result becomes a placeholder for the value of
the round before. The loop carries those that the steps use. Any other change would happen only once, and is refused.
"""

from __future__ import annotations

import ast
from types import FrameType

from .. import MesonError
from . import flow, frames, source
from .accesses import LOCAL, Accesses, Slot, slot_of
from .flow import Call, Carried, ForEach, Repeat
from .frames import MISSING
from .placeholders import Placeholder, clock, placeholders_in, refusal, source_of
from .state import Snapshot, differ, nested

_REMEDY = "write `state = loop.carry(first)` at the start of the block, and `loop.next(state, following)` at its end"


class Variables:
    """The variables of the function around a loop."""

    def __init__(self, loop: Repeat | ForEach, frame: FrameType) -> None:
        self._loop, self._frame, self._time = loop, frames.owner(frame), next(clock)
        self._snapshot = Snapshot(self._frame)
        self._accesses = Accesses(self._frame, self._snapshot)
        self._before = self._snapshot.variables
        function = source.function(self._frame.f_code)
        self._nodes = list(ast.walk(function)) if function else []
        self._last_line: int = getattr(source.block(self._frame), "end_lineno", 0)
        self._candidates: dict[str, Carried] = {}
        if isinstance(loop, Repeat):
            self._candidates = {name: Carried(name, self._before[name]) for name in self._changing()}
            loop.candidates = list(self._candidates.values())
            frames.assign(self._frame, {name: Placeholder(it) for name, it in self._candidates.items()})

    def end(self) -> None:
        now = dict(self._frame.f_locals)
        if isinstance(self._loop, Repeat):
            self._carry(self._loop, now)
        for name, before in self._before.items():
            if name not in self._candidates and differ(before, now.get(name, before)) and self._is_loaded(name):
                self._check(name, (LOCAL, name), before, now[name])
        for change in self._snapshot.changes():
            self._check(change.holder.name, slot_of(change), change.before, change.after)

    def is_older(self, value: object) -> bool:
        """Returns whether an object has existed before the loop."""
        return bool(self._snapshot.reach(value))

    def assigns(self, node: ast.AST) -> bool:
        """Returns whether the node is a variable that the block assigns."""
        return isinstance(node, ast.Name) and self._accesses.assigns((LOCAL, node.id))

    def _changing(self) -> list[str]:
        """Returns the variables that may get a placeholder. Python must be able to calculate with the others."""
        writes = [it for it in self._accesses.writes if it.slot[0] == LOCAL]
        assigned = {it.slot[1] for it in writes}
        shared = {name for node in self._nodes if isinstance(node, ast.Nonlocal) for name in node.names}
        found = {name for name in assigned | shared if isinstance(self._before.get(name), Placeholder)}
        used = {name for it in writes for name in it.names}
        unknown = {name for name in used if (name in self._before or name not in assigned) and self._is_unknown(name)}
        for _ in writes:
            found |= {it.slot[1] for it in writes if (unknown | found).intersection(it.names)}
        return [name for name, value in self._before.items() if name in found and _can_be_first(value)]

    def _is_unknown(self, name: str) -> bool:
        value = self._accesses.scope.peek(ast.Name(name, ast.Load()))
        inner = [it for holder in self._snapshot.reach(value) for it in holder.content.values()]
        shared = [self._before.get(name) for holder in self._snapshot.reach(value) for name in holder.shared]
        return value is MISSING or any(map(frames.is_of_meson, [value, *inner, *shared]))

    def _is_loaded(self, name: str, after_line: int = 0) -> bool:
        names = [it for it in self._nodes if isinstance(it, ast.Name) and it.id == name]
        loads = [it for it in names if isinstance(it.ctx, ast.Load) and it.lineno > after_line]
        is_shared = name in self._frame.f_code.co_freevars
        return is_shared or not names or not all(map(source.is_printed, loads))

    def _carry(self, loop: Repeat, now: dict[str, object]) -> None:
        for name, carried in self._candidates.items():
            after = now.get(name)
            if isinstance(after, Placeholder) and source_of(after) is carried and not after._keys:
                now[name] = self._before[name]
                frames.assign(self._frame, {name: now[name]})
                self._withdraw(carried, now)
        used = set(map(source_of, placeholders_in([flow.uses(part) for part in flow.parts_in(loop)])))
        for name, carried in self._candidates.items():
            if carried in used:
                carried.given["next"] = now.get(name)
                carried.arguments = {key: flow.encode(name, value) for key, value in carried.given.items()}
                flow.check_known(carried.arguments["next"])
                loop.carried.append(carried)
        own = {*loop.carried, *loop.candidates}
        for carried in loop.carried:
            if "next" not in carried.arguments:
                raise MesonError(f"the loop{loop.place} carries a value without a next one; {_REMEDY}")
            if own.intersection(map(source_of, placeholders_in(carried.arguments["next"]))):
                raise refusal(
                    f"cannot carry `{carried.name}` in the loop{loop.place}: its next value contains a carried one; "
                    "compute it in a step"
                )

    def _withdraw(self, carried: Carried, now: dict[str, object]) -> None:
        """Lets the uses of a variable that has not changed refer to its earlier placeholder again."""
        first = carried.given["first"]
        if isinstance(first, Placeholder):
            values = [now, [it.after for it in self._snapshot.changes()], *map(flow.uses, flow.parts_in(self._loop))]
            for used in list(placeholders_in([it for it in nested(values) if isinstance(it, Placeholder)])):
                if source_of(used) is carried:
                    used._source, used._keys = first._source, first._keys + used._keys

    def _check(self, name: str, slot: Slot, before: object, after: object) -> None:
        """Refuses a change that the following round or iteration would have to see."""
        if not (self._accesses.may_read(slot) or self._keeps(after, before)):
            may_be_empty = isinstance(self._loop, ForEach) and not self._loop.length()
            if not (may_be_empty and isinstance(after, (int, float, str)) and self._is_loaded(name, self._last_line)):
                return
            problem = "it takes effect also if the list is empty; compute it in a step"
        elif isinstance(self._loop, Repeat):
            problem = f"the next round would not see it; compute it in a step and keep it in a variable, or {_REMEDY}"
        elif self._is_from_loop(after) and before is not MISSING:
            problem = (
                f"each iteration gets `{name}` from before the loop, and `{name}` becomes a list; to combine the "
                "results, give them another name, and pass it to a step after the loop"
            )
        else:
            problem = (
                "it happens only once, not in each iteration; assign the result of a step to a variable, which is the "
                "list of all results after the loop"
            )
        raise refusal(f"cannot follow the change of `{name}`{self._accesses.place(slot)}: {problem}")

    def _is_from_loop(self, value: object) -> bool:
        found = map(source_of, placeholders_in([it for it in nested(value) if isinstance(it, Placeholder)]))
        return any(it.created > self._time for it in found)

    def _keeps(self, value: object, before: object) -> bool:
        """Returns whether a branch in the loop leaves the earlier value."""
        call = source_of(value) if isinstance(value, Placeholder) else None
        if not isinstance(call, Call) or not call.variable or call.created < self._time:
            return False
        return any(it is before or self._keeps(it, before) for it in call.given.values())


def _can_be_first(value: object) -> bool:
    try:
        flow.check_known([it for it in nested(value) if isinstance(it, Placeholder)])
    except MesonError:
        return False
    return not isinstance(value, flow.Block) and not hasattr(value, "__wrapped__")
