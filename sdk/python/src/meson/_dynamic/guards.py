"""Finds out whether a workflow function has code that must run after a cancellation."""

from __future__ import annotations

import inspect
import re
import sys
from functools import cache
from types import CodeType, FrameType

from ..placeholders import PACKAGE

# A wrong match only costs one more start of the function.
_GUARD = re.compile(r"^\s*(finally\b|(async\s+)?with\b|except\s*:)|\b(Cancelled|BaseException)\b", re.MULTILINE)


def is_guarded(outermost: CodeType) -> bool:
    """Checks the functions on the stack that `outermost` has called."""
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_code is not outermost:
        if _has_guard(frame.f_code):
            return True
        frame = frame.f_back
    return False


@cache
def _has_guard(code: CodeType) -> bool:
    try:
        return not code.co_filename.startswith(PACKAGE) and bool(_GUARD.search(inspect.getsource(code)))
    except OSError:
        return True
