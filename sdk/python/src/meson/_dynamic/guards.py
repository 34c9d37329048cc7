"""Finds the code of a workflow function that cleans up, and so must also run after a cancellation."""

from __future__ import annotations

import inspect
import re
import sys
from collections.abc import Iterator
from functools import cache
from types import CodeType, FrameType

from .._graph import source
from ..placeholders import PACKAGE

# A wrong match only costs one more start of the function.
_GUARD = re.compile(r"^\s*(finally\b|(async\s+)?with\b|except\s*:)|\b(Cancelled|BaseException)\b", re.MULTILINE)


def _frames(outermost: CodeType) -> Iterator[FrameType]:
    """Returns the functions on the stack that `outermost` has called."""
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_code is not outermost:
        yield frame
        frame = frame.f_back


def is_guarded(outermost: CodeType) -> bool:
    return any(_has_guard(it.f_code) for it in _frames(outermost))


def is_cleaning_up(outermost: CodeType) -> bool:
    """Returns whether a `finally` block or the end of a context manager is running."""
    return any(_cleans_up(it.f_code, it.f_lineno) for it in _frames(outermost))


@cache
def _cleans_up(code: CodeType, line: int) -> bool:
    if code.co_name in ("__exit__", "__aexit__"):
        return True
    nodes = source.lines(code).get(line, ()) if _has_guard(code) else ()
    return any(child in getattr(outer, "finalbody", ()) for it in nodes for outer, child in source.around(it))


@cache
def _has_guard(code: CodeType) -> bool:
    try:
        return not code.co_filename.startswith(PACKAGE) and bool(_GUARD.search(inspect.getsource(code)))
    except OSError:
        return True
