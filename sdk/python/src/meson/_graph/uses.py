"""Tells from the source how the workflow function uses an item or attribute after a block has assigned it."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from dataclasses import is_dataclass
from types import FrameType

from .._runtime.functions import unwrapped
from . import flow, source
from .frames import MISSING, Scope
from .state import Change, Snapshot, nested
from .steps import Step

_PASSING = (ast.keyword, ast.List, ast.Tuple, ast.Dict)
_CALCULATING = (ast.BinOp, ast.FormattedValue, ast.JoinedStr)


class Uses:
    """Create it at the end of the block."""

    def __init__(self, frame: FrameType, block: ast.With | None) -> None:
        self._scope, self._snapshot = Scope.of(frame), Snapshot(frame)
        self._function = source.function(frame.f_code)
        self._names: list[ast.Name] = []
        # The callers of a helper can do anything with the item.
        self._is_complete = False
        if block and self._function:
            self._is_complete = unwrapped(flow.recording().workflows[-1])[-1].__code__ is frame.f_code
            loops = [it.lineno for it, _ in source.around(block) if isinstance(it, (ast.For, ast.While))]
            first = min([*loops, (block.end_lineno or 0) + 1])
            self._names = [it for it in ast.walk(self._function) if isinstance(it, ast.Name) and it.lineno >= first]

    def only_pass_on(self, change: Change) -> bool:
        """Returns whether a placeholder can stand for the item in all later code."""
        return self._is_complete and all(self._passes_on(node, whole, change) for node, whole in self._reads(change))

    def step_lines(self, change: Change) -> set[int]:
        """Returns the lines of the steps with an argument that is the item, or is calculated from it."""
        users = [_user(node, (*_PASSING, *_CALCULATING)) for node, whole in self._reads(change) if whole is MISSING]
        return {it.lineno for it in users if isinstance(it, (ast.Call, ast.Return)) and self._is_step(it)}

    def _reads(self, change: Change) -> Iterator[tuple[ast.expr, object]]:
        """Returns each expression with the object through which it can reach the item. MISSING: it is the item."""
        for name in self._names:
            node: ast.expr = name
            value = self._scope.peek(name)
            while self._contains(value, change) and not _is_target(node):
                outer = source.parent(node)
                if not isinstance(outer, (ast.Attribute, ast.Subscript)) or outer.value is not node:
                    yield node, value
                    break
                if _is_target(outer):
                    break
                # A variable as the key may have another value by then.
                key = outer.attr if isinstance(outer, ast.Attribute) else Scope().peek(outer.slice)
                if isinstance(value, list) and isinstance(key, int) and key < 0:
                    key += len(value)
                if value is change.holder.value and key == change.key:
                    yield outer, MISSING
                    break
                part = self._scope.peek(outer)
                if key is MISSING or key == "__dict__" or part is MISSING or callable(part):
                    yield node, value
                    break
                node, value = outer, part

    def _contains(self, value: object, change: Change) -> bool:
        return any(it.value is change.holder.value for it in self._snapshot.reach(value))

    def _passes_on(self, node: ast.expr, whole: object, change: Change) -> bool:
        outer = source.parent(node)
        if whole is MISSING:
            is_unpacked = isinstance(outer, ast.keyword) and outer.arg is None
            if isinstance(outer, ast.Dict):
                is_unpacked = not any(key and value is node for key, value in zip(outer.keys, outer.values))
            return source.called(outer) == "when" or (not is_unpacked and self._is_step(_user(node, _PASSING)))
        around = [it.value for it in self._snapshot.reach(whole) if self._contains(it.value, change)]
        return self._is_step(_user(node, _PASSING)) and all(_can_hold(it, change.after) for it in around)

    def _is_step(self, node: ast.AST | None) -> bool:
        """Returns whether it is the call of a step, or the `return` of the workflow."""
        if isinstance(node, ast.Return):
            return [*source.around(node)][-1][0] is self._function
        function = node.func if isinstance(node, ast.Call) else None
        if isinstance(function, ast.Attribute) and function.attr == "partial":
            function = function.value
        if isinstance(function, ast.Call) and source.called(function) == "with_options":
            function = getattr(function.func, "value", None)
        return isinstance(self._scope.peek(function), Step)


def _user(node: ast.AST, skipped: tuple[type, ...]) -> ast.AST:
    return next(outer for outer, _ in source.around(node) if not isinstance(outer, skipped))


def _is_target(node: ast.expr) -> bool:
    return isinstance(getattr(node, "ctx", None), ast.Store) and not isinstance(source.parent(node), ast.AugAssign)


def _can_hold(whole: object, item: object) -> bool:
    """Returns whether a step gets the same object with a placeholder for the item. A pickle cannot contain one."""
    if isinstance(whole, dict):
        return type(whole) is dict and all(isinstance(key, str) for key in whole)
    # A dataclass keeps its tuples and keys, and the step that chooses a value does not.
    is_exact = not any(isinstance(it, (tuple, dict)) for it in nested(item))
    return type(whole) in (list, tuple) or (is_dataclass(whole) and is_exact)
