"""Notices whether the executor must measure a warm process again. That takes longer than a tiny function."""

from __future__ import annotations

import ctypes
import os

from .channel import libc


class Activity:
    def __init__(self) -> None:
        # `struct rusage` in getrusage(2). An import of `resource` would hide a module of the user with this name.
        self._usage = (ctypes.c_long * 32)()
        self._last: object = None

    def is_quiet(self) -> bool:
        """Returns whether the process has no child, and has had no page fault and no clock tick since the last call."""
        try:
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            libc.getrusage(0, self._usage)
            last, self._last = self._last, (self._usage[8:10], os.times()[:4])
            # Some sandboxes count no faults.
            return last == self._last and self._usage[8] > 0
        self._last = None
        return False
