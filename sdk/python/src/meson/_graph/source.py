"""The source of the functions that run while a workflow is recorded, as syntax trees.

A function from `exec` or from the standard input has no source. Its bytecode gives a sketch: the names of each line.
"""

from __future__ import annotations

import ast
import dis
import linecache
from collections.abc import Iterator
from functools import lru_cache
from itertools import groupby
from types import CodeType, FrameType
from typing import Any

from .._shipping import syntax

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
_COMPREHENSIONS = ("<listcomp>", "<setcomp>", "<dictcomp>", "<genexpr>")
_PRINTING = {"print", "debug", "info", "warning"}
# In a sketch, the name of a value that may be anything.
ANYTHING = "?"


@lru_cache(maxsize=32)
def _lines(text: str) -> dict[int, list[ast.AST]]:
    lines: dict[int, list[ast.AST]] = {}
    for node in ast.walk(ast.Module(syntax.parse(text) or [], [])):
        lines.setdefault(getattr(node, "lineno", 0), []).append(node)
        for child in ast.iter_child_nodes(node):
            # All trees share the nodes without fields, like `Load`.
            if child._fields or isinstance(child, ast.stmt):
                vars(child)["parent"] = node
    return lines


def lines(code: CodeType) -> dict[int, list[ast.AST]]:
    """Returns the nodes that start in each line of the file."""
    return _lines("".join(linecache.getlines(code.co_filename)))


def module(code: CodeType) -> list[ast.stmt]:
    return next(node.body for node in lines(code)[0] if isinstance(node, ast.Module))


def parent(node: ast.AST) -> ast.AST | None:
    return vars(node).get("parent")


def around(node: ast.AST) -> Iterator[tuple[ast.AST, ast.AST]]:
    """Returns each node around this one with its child, up to the function."""
    while outer := parent(node):
        yield outer, node
        if isinstance(outer, _FUNCTIONS):
            return
        node = outer


def on_line(code: CodeType, line: int) -> list[ast.AST]:
    """Returns the nodes of a function that start in a line, without those of other functions."""
    if not module(code):
        return [node for number, found in _instructions(code) if number == line for node in _identity_tests(found)]
    nodes = [(node, [*around(node)][-1][0]) for node in lines(code).get(line or -1, ())]
    return [node for node, scope in nodes if code.co_name in (getattr(scope, "name", "<lambda>"), *_COMPREHENSIONS)]


def function(code: CodeType) -> ast.FunctionDef | None:
    """Returns the `def`. Its first line may be that of a decorator."""
    nodes = lines(code).get(code.co_firstlineno, [])
    found = [it for node in nodes for it in (node, parent(node)) if isinstance(it, ast.FunctionDef)]
    return next((it for it in found if it.name == code.co_name), None)


def nodes_of(function: Any) -> list[ast.AST]:
    """Returns all nodes in the body of a function, also of an async one."""
    code = function.__code__
    nodes = [it for node in lines(code).get(code.co_firstlineno, []) for it in (node, parent(node))]
    body = next((getattr(it, "body", []) for it in nodes if getattr(it, "name", "") == code.co_name), [])
    return [node for statement in body for node in ast.walk(statement)]


def block(frame: FrameType) -> ast.With | None:
    """Returns the `with` that a function is entering."""
    for node in lines(frame.f_code).get(frame.f_lineno, ()):
        if isinstance(node, ast.With):
            return node
        for outer, child in around(node):
            if isinstance(outer, ast.With) and child in outer.items:
                return outer
    return None


def body(frame: FrameType) -> list[ast.stmt]:
    """Returns the statements of the `with` that a function is entering, or their sketch. The first is for its `as`."""
    found = block(frame)
    if found:
        names = [it.optional_vars for it in found.items if it.optional_vars]
        return [ast.Assign(names, ast.Name(ANYTHING, ast.Load()), lineno=found.lineno), *found.body]
    statements: list[ast.stmt] = []
    instructions = dis.get_instructions(frame.f_code)
    ends = [it.argval for it in instructions if it.offset == frame.f_lasti and it.opname == "SETUP_WITH"]
    for line, whole in _instructions(frame.f_code):
        if group := [it for it in whole if it.offset > frame.f_lasti]:
            # From Python 3.10, the end of a block has the line of its `with`.
            if (statements and line <= frame.f_lineno) or any(group[0].offset >= end for end in ends):
                break
            targets: list[ast.expr] = [ast.Name(name, ast.Store()) for name in _names(group, "STORE")]
            value = ast.Tuple([ast.Name(name, ast.Load()) for name in _names(group, "LOAD") or [ANYTHING]], ast.Load())
            statements.append(ast.Assign(targets, value, lineno=line))
    return statements


def called(node: ast.AST | None) -> str:
    """Returns the last name in a call like `meson.when(…)`. Empty: it is another node."""
    return getattr(node.func, "attr", getattr(node.func, "id", "")) if isinstance(node, ast.Call) else ""


def is_printed(node: ast.AST) -> bool:
    """Returns whether the node is a call of `print` or of a logger, or is in one."""
    return any(called(it) in _PRINTING for it in [node, *(outer for outer, _ in around(node))])


def reads(code: CodeType, name: str) -> bool:
    """Returns whether a function may read a variable."""
    node = function(code)
    found = [it for it in ast.walk(node) if isinstance(it, ast.Name) and it.id == name] if node else []
    return not node or any(isinstance(it.ctx, ast.Load) or isinstance(parent(it), ast.AugAssign) for it in found)


def is_last(node: ast.AST) -> bool:
    """Returns whether its function has nothing to do after a statement."""
    return all(
        isinstance(outer, (ast.If, ast.With, ast.FunctionDef))
        and child in [*outer.body[-1:], *getattr(outer, "orelse", [])[-1:]]
        for outer, child in around(node)
    )


def has_hidden_try(code: CodeType) -> bool:
    """Returns whether a function without source has a `try`."""
    names = [] if module(code) else [it.opname for it in dis.get_instructions(code)]
    return "SETUP_FINALLY" in names or names.count("PUSH_EXC_INFO") > names.count("WITH_EXCEPT_START")


def _instructions(code: CodeType) -> list[tuple[int, list[dis.Instruction]]]:
    starts, line, numbered = dict(dis.findlinestarts(code)), 0, []
    for instruction in dis.get_instructions(code):
        line = starts.get(instruction.offset) or line
        numbered.append((line, instruction))
    return [(number, [it for _, it in group]) for number, group in groupby(numbered, lambda it: it[0])]


def _names(instructions: list[dis.Instruction], wanted: str) -> list[str]:
    """Returns the variables that the instructions LOAD or STORE."""
    found = []
    for instruction in instructions:
        # Python 3.13 has instructions for two variables, like STORE_FAST_LOAD_FAST.
        names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
        words = instruction.opname.split("_")
        if {"FAST", "DEREF", "CLOSURE", "GLOBAL"}.intersection(words) and "CLEAR" not in words:
            actions = [word for word in words if word in ("LOAD", "STORE")]
            found += [name for action, name in zip(actions, names) if action == wanted]
    return found


def _identity_tests(instructions: list[dis.Instruction]) -> Iterator[ast.AST]:
    """Returns tests like `limit is None`."""
    constants = {"None": None, "True": True, "False": False}
    for first, second, third in zip(instructions, instructions[1:], [*instructions[2:], instructions[-1]]):
        if second.opname.endswith("_NONE") or (second.argrepr in constants and third.opname == "IS_OP"):
            for name in _names([first], "LOAD")[-1:]:
                yield ast.Compare(ast.Name(name, ast.Load()), [ast.Is()], [ast.Constant(constants.get(second.argrepr))])
