"""The exceptions that a dynamic workflow gets from Meson."""

from __future__ import annotations


class StepFailed(Exception):
    """A call has failed without an exception of Python, such as a program, a called graph or a rejected approval."""

    # Set if the process has exited by itself.
    exit_code: int | None = None


class StepTimeout(StepFailed, TimeoutError):
    """A step has run longer than its `timeout`."""


class StepOutOfMemory(StepFailed, MemoryError):
    """A step has needed more memory than it may have."""


class Cancelled(BaseException):
    """A user has cancelled the run. Like `KeyboardInterrupt`, it passes `except Exception`."""


for _kind in (StepFailed, StepTimeout, StepOutOfMemory, Cancelled):
    _kind.__module__ = "meson"
