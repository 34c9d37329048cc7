"""Gives a variable the value of the branch that runs, as in `with when(is_large): depth = 8`.

The workflow function runs both blocks, so Python would keep the last value. This module replaces it by the result of a
step that chooses between both values. The flow contains such a step only if something uses its result.

The same holds for an item or attribute that a block assigns. Other changes of objects, like a new key, are refused.
"""

from __future__ import annotations

from functools import partial
from types import FrameType, SimpleNamespace
from typing import Any

from .. import MesonError
from .._shipping.returned import CONDITION, NAME, OTHERWISE
from . import flow, frames, source
from .accesses import Accesses, Slot, slot_of
from .flow import Block, Call, Unclear, When
from .frames import MISSING
from .placeholders import Computed, Place, Placeholder, keys_of, placeholders_in, refusal, source_of
from .programs import passing_step
from .state import Change, Holder, Snapshot, differ, nested


class Branches:
    """The variables of the function around a `when`."""

    def __init__(self, when: When, frame: FrameType) -> None:
        self._when, self._frame = when, frames.owner(frame)
        self._place = (self._frame.f_code, self._frame.f_lasti)
        self._snapshot = Snapshot(self._frame)
        self._start(self._frame)
        self._then: dict[str, Any] = {}
        # The items and attributes that the first block has assigned.
        self._items: dict[Slot, Change] = {}
        # The changes that take effect in each run, by the value of the condition for their block.
        self._unfollowed: dict[tuple[bool, Slot], tuple[Change, Place]] = {}
        # The steps that choose between lists or dicts, each with their content at that time.
        self._copies: dict[Call, list[object]] = {}
        recording, variables = flow.recording(), self._snapshot.variables
        # In a loop of Python, a result that only an earlier pass of this block has assigned does not count.
        earlier = recording.assigned.get(self._place, {})
        self._before = {name: value for name, value in variables.items() if earlier.get(name, self) is not value}
        self._forgotten = variables.keys() - self._before.keys()
        recording.at_end.append(self._check)

    def _start(self, frame: FrameType) -> None:
        # The `with` of the current block.
        self.node = source.block(frame)
        self._accesses = Accesses(frame, self._snapshot)

    def end_then(self) -> None:
        self._then = dict(self._frame.f_locals)
        new = {name: it for name, it in self._then.items() if name not in self._before and isinstance(it, Placeholder)}
        flow.recording().assigned[self._place] = new
        self._items = self._assigned(True)
        self._choose(self._before, {})

    def start_otherwise(self, frame: FrameType) -> None:
        self._when.choices.clear()
        changed = {name: it for name, it in self._before.items() if self._then.get(name, it) is not it}
        frames.assign(self._frame, changed)
        for change in self._items.values():
            change.holder.write(change.key, change.before)
        self._snapshot.refresh()
        self._start(frames.owner(frame))

    def end_otherwise(self) -> None:
        now = dict(self._frame.f_locals)
        self._forgotten = {name for name in self._forgotten if now.get(name) is self._then.get(name)}
        self._choose(now, self._assigned(False))

    def _assigned(self, branch: bool) -> dict[Slot, Change]:
        """Returns the changes of the block for which a step can choose the value, and notes the others."""
        found = {}
        for change in self._snapshot.changes():
            slot = slot_of(change)
            if self._can_follow(change):
                found[slot] = change
            if slot not in found or change.before is MISSING:
                self._unfollowed[branch, slot] = change, self._accesses.place(slot)
        return found

    def _can_follow(self, change: Change) -> bool:
        """A helper may count or cache in its objects, and could not do that with a placeholder in them."""
        holder, value = change.holder, change.holder.value
        is_data = _is_local_record(holder) or self._accesses.assigns(slot_of(change))
        is_result = isinstance(change.after, Placeholder) and not isinstance(value, list)
        return change.after is not MISSING and holder.is_writable(change.key) and (is_data or is_result)

    def _choose(self, variables: dict[str, Any], items: dict[Slot, Change]) -> None:
        """Sets the values after the block. The arguments have those for a false condition."""
        # A chosen value can contain deeper objects.
        for slot, change in sorted({**self._items, **items}.items(), key=lambda it: -it[1].holder.depth):
            then, otherwise = (it[slot].after if slot in it else change.before for it in (self._items, items))
            value = change.after
            if then is not MISSING and otherwise is not MISSING:
                for branch in (True, False) if change.before is MISSING else ():
                    del self._unfollowed[branch, slot]
                if differ(then, otherwise):
                    value = self._choice(change.holder.name, then, otherwise)
            change.holder.write(change.key, value)
            flow.recording().undo.append(partial(_undo, change, value))
        names = [name for name, value in self._then.items() if differ(value, variables.get(name, value))]
        frames.assign(self._frame, {name: self._choice(name, self._then[name], variables[name]) for name in names})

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
                if any(isinstance(it, (dict, list, tuple)) for it in (then, otherwise)):
                    self._copies[self._when.choices[-1]] = list(nested(inputs))[1:]
                return Placeholder(self._when.choices[-1])
        except MesonError:
            pass
        return Placeholder(Unclear(name, "the branch", "call the step in each branch, or let a step choose the value"))

    def _check(self) -> None:
        for (branch, _), (change, line) in self._unfollowed.items():
            if self._when.condition is not branch:
                name, problem = change.holder.name, "it takes effect also if the branch is skipped"
                is_new_item = isinstance(change.holder.value, list) and change.before is MISSING
                remedy = f"write {name} = [*{name}, ...]" if is_new_item else "assign a changed copy to the variable"
                raise refusal(f"cannot follow the change of `{name}`{line}: {problem}; {remedy}")
        if not (self._copies or self._forgotten):
            return
        parts, place = flow.parts_in(flow.recording().blocks[0]), self._when.place
        later = parts[parts.index(self._when) + len(flow.parts_in(self._when)) :]
        for choice, content in self._copies.items():
            now = list(nested(choice.given))[1:]
            if choice in later and (len(now) != len(content) or any(map(differ, now, content))):
                problem = "it has a copy of an object that changes later; change that before the block"
                raise refusal(f"cannot choose the value of `{choice.variable}`{place}: {problem}")
        used = {source_of(it) for part in later if self._forgotten for it in placeholders_in(flow.uses(part))}
        for name in sorted(self._forgotten):
            if used.intersection(map(source_of, placeholders_in(self._then.get(name)))):
                problem = "it would be None if the branch is skipped, not the value of the pass before"
                raise refusal(f"cannot choose the value of `{name}`{place}: {problem}; assign it before the block")


def _is_local_record(holder: Holder) -> bool:
    """Returns whether its items count as variables of the function."""
    value = holder.value
    is_record = isinstance(value, (dict, SimpleNamespace)) or hasattr(type(value), "__dataclass_fields__")
    return is_record and holder.depth == 0


def _undo(change: Change, written: object) -> None:
    """Restores an item. The object may be global, and the next recording must not find a placeholder in it."""
    if change.holder.read(change.key) is written:
        change.holder.write(change.key, change.before)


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
