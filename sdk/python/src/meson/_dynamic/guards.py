"""Finds the code of a workflow function that cleans up, and so must also run after a cancellation."""

from __future__ import annotations

import ast
import dis
import linecache
import os
import re
import sys
from collections.abc import Iterator
from functools import cache
from traceback import walk_tb
from types import CodeType, FrameType

from .._graph import source
from .._graph.frames import Scope
from .._runtime import PACKAGE

# A wrong match only costs one more start of the function.
_GUARD = re.compile(r"^\s*(finally\b|(async\s+)?with\b|except\s*:)|\b(Cancelled|BaseException)\b", re.MULTILINE)


ASYNCIO = os.path.join(os.path.dirname(os.__file__), "asyncio", "")


def _frames() -> Iterator[FrameType]:
    """Returns the functions on the stack that `Caller.run` has called."""
    frame: FrameType | None = sys._getframe(1)
    while frame and (frame.f_globals.get("__name__"), frame.f_code.co_name) != ("meson._dynamic.caller", "run"):
        yield frame
        frame = frame.f_back


def depth_in(*modules: str) -> int:
    """Returns the number of running functions of these modules."""
    return sum(it.f_globals.get("__name__") in modules for it in _frames())


def is_guarded() -> bool:
    return any(it.f_code.co_filename.startswith(ASYNCIO) or _has_guard(it.f_code) for it in _frames())


def is_cleaning_up() -> bool:
    """Returns whether a `finally` block or the end of a context manager is running."""
    return any(_cleans_up(it.f_code, it.f_lineno) for it in _frames())


def may_catch() -> bool:
    """Returns whether a function on the stack is in a `try` block with `except`."""
    own = (it for it in _frames() if not it.f_code.co_filename.startswith((PACKAGE, ASYNCIO)))
    nodes = (node for it in own for node in source.on_line(it.f_code, it.f_lineno))
    around = (pair for node in nodes for pair in source.around(node))
    return any(getattr(outer, "handlers", ()) and child in getattr(outer, "body", ()) for outer, child in around)


def has_cleaned_up(error: BaseException) -> bool:
    """Returns whether an error has left a `try` or `with` block, which may have deleted what other steps need."""
    return any(_is_in_guard(frame, line) for frame, line in walk_tb(error.__traceback__))


def _is_in_guard(frame: FrameType, line: int) -> bool:
    if frame.f_code.co_filename.startswith((PACKAGE, ASYNCIO)):
        return False
    if not source.module(frame.f_code):
        return True
    blocks = {outer for node in source.on_line(frame.f_code, line) for outer, _ in source.around(node)}
    managers = (item.context_expr for it in blocks for item in getattr(it, "items", ()))
    return any(hasattr(it, "finalbody") for it in blocks) or not all(_is_of_asyncio(it, frame) for it in managers)


def _is_of_asyncio(manager: ast.expr, frame: FrameType) -> bool:
    """Returns whether a context manager is like a semaphore or a task group."""
    found = Scope.of(frame).peek(manager.func if isinstance(manager, ast.Call) else manager)
    return str(getattr(found, "__module__", "")).startswith("asyncio.")


@cache
def _cleans_up(code: CodeType, line: int) -> bool:
    if code.co_name in ("__exit__", "__aexit__"):
        return True
    nodes = source.lines(code).get(line, ()) if _has_guard(code) else ()
    return any(child in getattr(outer, "finalbody", ()) for it in nodes for outer, child in source.around(it))


@cache
def _has_guard(code: CodeType) -> bool:
    if code.co_filename.startswith((PACKAGE, ASYNCIO)):
        return False
    # `inspect.getsource` would resolve the paths of all modules.
    lines = linecache.getlines(code.co_filename)[code.co_firstlineno - 1 :]
    last = max(line or 0 for _, line in dis.findlinestarts(code))
    return not lines or bool(_GUARD.search("".join(lines[: last - code.co_firstlineno + 1])))
