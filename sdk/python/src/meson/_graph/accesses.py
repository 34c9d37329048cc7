"""Tells from the source of a block what it assigns, and what it reads before it has assigned it."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from types import FrameType
from typing import Any, NamedTuple

from . import frames, source
from .frames import MISSING, Scope
from .placeholders import Place, refusal
from .state import Change, Snapshot

# The id of an object and a key in it, or LOCAL and the name of a variable. The key is MISSING if it is unknown.
Slot = tuple[int, Any]
LOCAL = 0


class _Read(NamedTuple):
    slot: Slot
    # The code may use everything in this value. MISSING: it only takes a part.
    value: object
    # The slots that the block has assigned before.
    assigned: frozenset[Slot]
    line: int


class Write(NamedTuple):
    slot: Slot
    # The names in the assigned expression.
    names: list[str]
    line: int


class Accesses:
    """Create it at the start of the block, when the names still have their earlier values."""

    def __init__(self, frame: FrameType, snapshot: Snapshot) -> None:
        self.scope = Scope.of(frame)
        self.writes: list[Write] = []
        self._reads: list[_Read] = []
        self._snapshot, self._globals, self._place = snapshot, frame.f_globals, frames.place(frame)
        self._locals = {*frame.f_code.co_varnames, *frame.f_code.co_cellvars, *frame.f_code.co_freevars}
        self._line = self._branches = 0
        if not source.module(frame.f_code):
            raise refusal(
                f"cannot follow the block{self._place}: Meson cannot read the source of {frame.f_code.co_name}(); "
                "define the function in a file or a notebook"
            )
        self._statements(source.body(frame), set())

    def may_read(self, slot: Slot) -> bool:
        """Returns whether the block can read the earlier value, also through an object around it or a function."""
        early = [it for it in self._reads if it.assigned.isdisjoint([slot, (slot[0], MISSING)])]
        return any(it.slot == slot or self._reaches(it, slot) for it in early)

    def assigns(self, slot: Slot) -> bool:
        return any(it.slot in (slot, (slot[0], MISSING)) for it in self.writes)

    def place(self, slot: Slot) -> Place:
        """Returns the line that assigns the slot, or the first one that can change it."""
        lines = [it.line for it in self.writes if it.slot in (slot, (slot[0], MISSING))]
        lines = lines or [it.line for it in self.writes if it.slot[0] == slot[0] != LOCAL]
        lines = lines or [it.line for it in self._reads if self._reaches(it, slot)]
        return Place.of(self._place.file, lines[0]) if lines else self._place

    def _reaches(self, read: _Read, slot: Slot) -> bool:
        holders = self._snapshot.reach(read.value)
        return any(slot[1] in it.shared if slot[0] == LOCAL else id(it.value) == slot[0] for it in holders)

    def _statements(self, statements: Iterable[ast.AST], assigned: set[Slot]) -> set[Slot]:
        then: set[Slot] = set()
        for node in statements:
            kinds = {source.called(it.context_expr) for it in node.items} if isinstance(node, ast.With) else set()
            if kinds & {"when", "otherwise"}:
                self._branches += 1
                own = self._statements(ast.iter_child_nodes(node), set(assigned))
                self._branches -= 1
                assigned |= own & then if "otherwise" in kinds else set()
                then = own
            else:
                self._visit(node, assigned)
        return assigned

    def _visit(self, node: ast.AST, assigned: set[Slot]) -> None:
        self._line = getattr(node, "lineno", self._line)
        if isinstance(node, (ast.Assign, ast.AnnAssign, ast.AugAssign, ast.NamedExpr)) and node.value:
            self._visit(node.value, assigned)
            if isinstance(node, ast.AugAssign):
                self._read(node.target, assigned)
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                self._write(target, node.value, assigned)
        elif isinstance(node, ast.If):
            self._visit(node.test, assigned)
            assigned |= self._statements(node.body, set(assigned)) & self._statements(node.orelse, set(assigned))
        elif isinstance(node, ast.For):
            self._visit(node.iter, assigned)
            self._write(node.target, node.iter, assigned)
            self._statements([*node.body, *node.orelse], assigned)
        elif isinstance(node, ast.withitem) and node.optional_vars:
            self._visit(node.context_expr, assigned)
            self._write(node.optional_vars, node.context_expr, assigned)
        elif isinstance(node, (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)):
            own = {(LOCAL, name) for it in node.generators for name in _names(it.target)}
            self._statements(ast.iter_child_nodes(node), assigned | own)
        elif isinstance(node, ast.FunctionDef):
            self._statements(ast.iter_child_nodes(node), set(assigned))
            assigned.add((LOCAL, node.name))
        elif isinstance(node, (ast.Name, ast.Attribute, ast.Subscript)):
            self._read(node, assigned)
        else:
            self._statements(ast.iter_child_nodes(node), assigned)

    def _read(self, node: ast.expr, assigned: set[Slot], is_whole: bool = True) -> None:
        if not isinstance(node, (ast.Name, ast.Attribute, ast.Subscript)):
            return self._visit(node, assigned)
        value, slot = self.scope.peek(node), self._slot(node, assigned)
        self._reads.append(_Read(slot, value if is_whole else MISSING, frozenset(assigned), self._line))
        # A method, and a part with an unknown key, can use the whole object.
        self._read_around(node, assigned, value is MISSING or slot[1] is MISSING or callable(value))

    def _read_around(self, node: ast.expr, assigned: set[Slot], is_whole: bool) -> None:
        if isinstance(node, ast.Subscript):
            self._visit(node.slice, assigned)
        if isinstance(node, (ast.Attribute, ast.Subscript)):
            self._read(node.value, assigned, is_whole)

    def _write(self, target: ast.expr, value: ast.expr, assigned: set[Slot]) -> None:
        if isinstance(target, (ast.Tuple, ast.List, ast.Starred)):
            for inner in [target.value] if isinstance(target, ast.Starred) else target.elts:
                self._write(inner, value, assigned)
        elif isinstance(target, (ast.Name, ast.Attribute, ast.Subscript)):
            self._read_around(target, assigned, False)
            names = [source.ANYTHING] if self._branches else _names(value)
            self.writes.append(Write(self._slot(target, assigned), names, self._line))
            assigned.add(self.writes[-1].slot)

    def _slot(self, node: ast.Name | ast.Attribute | ast.Subscript, assigned: set[Slot]) -> Slot:
        if isinstance(node, ast.Name):
            return LOCAL if node.id in self._locals else id(self._snapshot.global_of(self._globals, node.id)), node.id
        whole = self.scope.peek(node.value)
        if isinstance(node, ast.Attribute):
            return id(whole), node.attr
        key = self.scope.peek(node.slice)
        if type(key) not in (int, str) or any((LOCAL, name) in assigned for name in _names(node.slice)):
            return id(whole), MISSING
        return id(whole), key + len(whole) if isinstance(whole, list) and type(key) is int and key < 0 else key


def slot_of(change: Change) -> Slot:
    return id(change.holder.value), change.key


def _names(node: ast.AST) -> list[str]:
    return [it.id for it in ast.walk(node) if isinstance(it, ast.Name)]
