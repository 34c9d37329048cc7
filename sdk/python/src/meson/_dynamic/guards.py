"""Finds the code of a workflow function that cleans up, and so must also run after a cancellation."""

from __future__ import annotations

import dis
import linecache
import os
import re
import sys
from collections.abc import Iterator
from functools import cache
from types import CodeType, FrameType

from .._graph import source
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
