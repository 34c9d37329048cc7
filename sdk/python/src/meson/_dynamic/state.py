"""Compares the global values that a step names with those after the import, which the step will have."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FunctionType
from typing import Any

from .._graph.checks.shared_state import Key, Sides, about_global, about_variable
from .._runtime.mutation import Snapshot

# Each call compares them.
_MAX_ITEMS = 1_000
# A step is checked at its first calls, and then ever more rarely.
_ALWAYS = 16


class State:
    def __init__(self, function: Any, warn: Callable[[str], None]) -> None:
        self._sides, self._warn = Sides(function), warn
        self._variables = dict(os.environ)
        self._calls: dict[tuple[int, str], int] = {}
        sides = [side for _, side in self._sides.steps.values()]
        # The source shows these changes.
        known = {key for it in [self._sides.own, *sides] for key in it.changes}
        self._spaces = {key: space for it in sides for key, space in it.spaces.items() if key not in known}
        self._values = {key: self._read(key) for key in self._spaces}
        for warning in self._sides.warnings():
            warn(warning)

    def _read(self, key: Key) -> tuple[object, Snapshot]:
        value = self._spaces[key].get(key[1])
        return value, Snapshot(
            None if type(value).__module__.startswith("meson.") or type(value) is FunctionType else value,
            items=_MAX_ITEMS,
        )

    def _has_changed(self, key: Key) -> bool:
        value, snapshot = self._values[key]
        return self._spaces[key].get(key[1]) is not value or bool(snapshot.changed())

    def check(self, step: Any, place: str) -> None:
        """Warns about the changes that this call does not get."""
        name = id(step.__wrapped__)
        count = self._calls[name, place] = self._calls.get((name, place), 0) + 1
        if name not in self._sides.steps or (count > _ALWAYS and count & (count - 1)):
            return
        side = self._sides.steps[name][1]
        for key in [it for it in side.spaces if it in self._values and self._has_changed(it)]:
            del self._values[key]
            self._warn(about_global(key[1], f" before the call{place}", step.__name__))
        for variable in sorted(side.words.intersection([*self._variables, *os.environ])):
            is_known = variable in (*self._sides.own.variables, *side.variables, *(step._given.get("env") or ()))
            if not is_known and os.environ.get(variable) != self._variables.get(variable):
                self._warn(about_variable(variable, f" before the call{place}"))

    @contextmanager
    def unwatched(self, step: Any) -> Iterator[None]:
        """Accepts the changes of a step that runs in this process, like those of a cache or a mock."""
        try:
            yield
        finally:
            if found := self._sides.steps.get(id(step.__wrapped__)):
                self._values.update({key: self._read(key) for key in found[1].spaces if key in self._values})
