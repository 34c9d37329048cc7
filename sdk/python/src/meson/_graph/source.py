"""The source of the functions that run while a workflow is recorded, as syntax trees.

A function from `exec` or from the standard input has no source. Its bytecode gives the tests like `limit is None`.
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
_PRINTING = {"print", "debug", "info", "warning", "error", "exception", "critical"}
_CALCULATING = (ast.BinOp, ast.FormattedValue, ast.JoinedStr, ast.Attribute)
# The name of a value that may be anything.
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
    """Returns the statements of the `with` that a function is entering. The first is for its `as`.

    A block that an `ExitStack` opens can have all statements from its line on.
    """
    found = block(frame)
    if found:
        names = [it.optional_vars for it in found.items if it.optional_vars]
        return [ast.Assign(names, ast.Name(ANYTHING, ast.Load()), lineno=found.lineno), *found.body]
    outers = [outer for node in on_line(frame.f_code, frame.f_lineno)[-1:] for outer, _ in around(node)]
    stack = next((it for it in outers if isinstance(it, (ast.With, ast.FunctionDef))), None)
    return [it for it in (stack.body if stack else ()) if (it.end_lineno or 0) >= frame.f_lineno]


def called(node: ast.AST | None) -> str:
    """Returns the last name in a call like `meson.when(…)`. Empty: it is another node."""
    return getattr(node.func, "attr", getattr(node.func, "id", "")) if isinstance(node, ast.Call) else ""


def is_printed(node: ast.AST) -> bool:
    """Returns whether the node is a call of `print` or of a logger, or is in one."""
    return any(called(it) in _PRINTING for it in [node, *(outer for outer, _ in around(node))])


def is_only_printed(node: ast.AST, seen: tuple[str, ...] = ()) -> bool:
    """Returns whether a value is printed, or only goes into variables that are, like the start of a stopwatch."""
    if is_printed(node):
        return True
    for outer, child in around(node):
        if isinstance(outer, (ast.Assign, ast.AnnAssign, ast.AugAssign)):
            return all(
                _has_printed_reads(it, seen) for it in getattr(outer, "targets", None) or [vars(outer)["target"]]
            )
        is_converted = child is getattr(outer, "func", None) or called(outer) in ("round", "int", "str")
        if not (is_converted or isinstance(outer, _CALCULATING)):
            break
    return False


def _has_printed_reads(target: ast.AST, seen: tuple[str, ...]) -> bool:
    name, scope = ast.unparse(target), [*around(target)][-1][0]
    if isinstance(target, ast.Attribute) and isinstance(owner := parent(scope), ast.ClassDef):
        scope = owner
    elif not isinstance(target, ast.Name):
        return False
    loads = [it for it in ast.walk(scope) if type(it) is type(target) and isinstance(vars(it)["ctx"], ast.Load)]
    reads = [it for it in loads if ast.unparse(it) == name]
    return name in seen or (bool(reads) and all(is_only_printed(it, (*seen, name)) for it in reads))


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


def _identity_tests(instructions: list[dis.Instruction]) -> Iterator[ast.AST]:
    """Returns tests like `limit is None`."""
    constants = {"None": None, "True": True, "False": False}
    for first, second, third in zip(instructions, instructions[1:], [*instructions[2:], instructions[-1]]):
        if second.opname.endswith("_NONE") or (second.argrepr in constants and third.opname == "IS_OP"):
            # Python 3.13 has instructions for two variables, like STORE_FAST_LOAD_FAST.
            name = first.argval[-1] if isinstance(first.argval, tuple) and "FAST" in first.opname else first.argval
            if any(it in first.opname for it in ("LOAD_FAST", "LOAD_DEREF", "LOAD_GLOBAL")):
                yield ast.Compare(ast.Name(name, ast.Load()), [ast.Is()], [ast.Constant(constants.get(second.argrepr))])
