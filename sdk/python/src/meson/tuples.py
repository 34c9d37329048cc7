"""Refuses tuples as results for `concat`, which would mix their parts in one list.

A stored tuple is a list, so the step that joins cannot recognize it. This module reads the function that returns it.
"""

from __future__ import annotations

import ast
import dis
import inspect
import re
from collections.abc import Iterator
from typing import Any

from . import MesonError
from .flow import Call
from .functions import unwrapped
from .placeholders import Placeholder, keys_of, source_of

# The number of variables and calls through which a returned value is followed.
_MAX_DEPTH = 4


def refuse(results: object) -> None:
    """Raises an error if the argument of `concat` is known to contain tuples."""
    _refuse_call(results, 1)
    for number, result in enumerate(results if isinstance(results, (list, tuple)) else ()):
        if isinstance(result, tuple):
            raise MesonError(
                f"result {number} is a tuple, whose parts would be mixed; join each part, like "
                "concat([it[0] for it in results])"
            )
        _refuse_call(result, 0)


def _refuse_call(value: object, loops: int) -> None:
    """Checks a placeholder. `concat` joins the results of its step if it has `loops` levels of lists around them."""
    if not isinstance(value, Placeholder) or not isinstance(call := source_of(value), Call):
        return
    if call.is_program or len(call.outputs) != 1:
        return
    ended = call.ended_loops()
    # Each position, like `results[0]`, selects an iteration of one loop.
    is_joined = ended - len(keys_of(value)[1:]) == loops
    # After `a, b = split(batch)` in a loop, `a` would be the first iteration.
    is_unpacked = ended and "parts" in call.options and len(keys_of(value)) > 1
    if is_unpacked or (is_joined and _returns_tuple(call.step, _MAX_DEPTH)):
        raise MesonError(
            f"{call.step.__name__}() returns a tuple, whose parts would be mixed; name them with "
            '@step(outputs=["a", "b"]) and write concat(results.a), or return a list of items'
        )


def _returns_tuple(function: Any, depth: int) -> bool:
    if isinstance(function, type):
        return issubclass(function, tuple) and hasattr(function, "_fields")
    function = unwrapped(function)[-1]
    if not inspect.isfunction(function):
        return False
    if function.__name__ == "<lambda>":
        # Its lines of source can be an incomplete statement.
        return any(it.opname == "BUILD_TUPLE" and it.argval > 1 for it in list(dis.get_instructions(function))[-2:])
    try:
        source = inspect.getsource(function)
        tree = ast.parse(f"if True:\n{source}" if source[0].isspace() else source)
    except (OSError, SyntaxError):
        return False
    own = next((it for it in ast.walk(tree) if isinstance(it, (ast.FunctionDef, ast.AsyncFunctionDef))), None)
    if own is None:
        return False
    annotation = ast.unparse(own.returns) if own.returns else ""
    if re.match(r"'?(\w+\.)?[tT]uple\b", annotation):
        # `tuple[int, ...]` has items, and not parts.
        return not annotation.rstrip("'").endswith("...]")
    nodes = list(_scope(own))
    return any(_is_tuple(it.value, nodes, function.__globals__, depth) for it in nodes if isinstance(it, ast.Return))


def _is_tuple(value: ast.AST | None, scope: list[ast.AST], names: dict[str, Any], depth: int) -> bool:
    if isinstance(value, ast.IfExp):
        return any(_is_tuple(it, scope, names, depth) for it in (value.body, value.orelse))
    if depth and isinstance(value, ast.Name):
        assigned = {target: it.value for it in scope if isinstance(it, ast.Assign) for target in it.targets}
        stores = [it for it in scope if isinstance(it, ast.Name) and it.id == value.id and type(it.ctx) is ast.Store]
        return bool(stores) and all(_is_tuple(assigned.get(it), scope, names, depth - 1) for it in stores)
    if depth and isinstance(value, ast.Call) and isinstance(value.func, ast.Name):
        called = names.get(value.func.id)
        # A function of a library often returns a tuple only for some arguments.
        is_own = getattr(called, "__module__", None) == names.get("__name__")
        return (is_own or isinstance(called, type)) and _returns_tuple(called, depth - 1)
    return isinstance(value, ast.Tuple) and len(value.elts) > 1


def _scope(node: ast.AST) -> Iterator[ast.AST]:
    """Returns the nodes of a function, without the functions and classes in it."""
    for inner in ast.iter_child_nodes(node):
        if not isinstance(inner, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)):
            yield inner
            yield from _scope(inner)
