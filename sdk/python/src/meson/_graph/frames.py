"""Reads and changes the function that has opened a block of the workflow."""

from __future__ import annotations

import ast
import linecache
import sys
from functools import lru_cache
from types import FrameType, SimpleNamespace
from typing import Any

from .. import MesonError
from .._shipping import syntax
from ..placeholders import user_line


def assign(frame: FrameType, variables: dict[str, object]) -> None:
    """Sets local variables, as a debugger does."""
    frame.f_locals.update(variables)
    # Older versions return a copy of the variables: https://peps.python.org/pep-0667/
    if variables and sys.version_info < (3, 13):
        import ctypes

        ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(frame), ctypes.c_int(0))


def fields(value: object) -> dict[Any, Any]:
    """Returns a dict, or the attributes of a plain object. A change of the result changes the value."""
    if isinstance(value, SimpleNamespace) or hasattr(type(value), "__dataclass_fields__"):
        attributes: dict[str, Any] = getattr(value, "__dict__", {})
        return attributes
    return value if isinstance(value, dict) else {}


def differ(a: object, b: object) -> bool:
    """Returns whether a variable has got another value. Equal numbers and texts are the same value."""
    return a is not b and not (type(a) is type(b) and type(a) in (int, float, str) and a == b)


def refuse_jump(frame: FrameType) -> None:
    """Refuses `return`, `break` and `continue` in the `with` at the current line. Python would always take them."""
    for line in _jumps("".join(linecache.getlines(frame.f_code.co_filename))):
        if frame.f_lineno in line:
            raise MesonError(
                f"cannot leave the block{user_line()} with return, break or continue: the code after it would never "
                "run; assign a variable in `when` and in `otherwise`, and use it after both"
            )


@lru_cache(maxsize=16)
def _jumps(source: str) -> list[range]:
    """Returns the first lines of each `with` that skips later code."""
    nodes = [node for top in syntax.parse(source) or () for node in ast.walk(top)]
    last = [node.body[-1] for node in nodes if isinstance(node, ast.FunctionDef)]
    for node in last:
        if isinstance(node, (ast.If, ast.With)):
            last += [*node.body[-1:], *getattr(node, "orelse", [])[-1:]]
    blocks = [node for node in nodes if isinstance(node, ast.With)]
    return [
        range(it.lineno, (it.items[-1].context_expr.end_lineno or it.lineno) + 1)
        for it in blocks
        if isinstance(it.body[-1], (ast.Return, ast.Break, ast.Continue)) and it not in last
    ]
