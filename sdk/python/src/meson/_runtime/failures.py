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


# If a failed call has ended a dynamic function: whether the function has wrapped the exception, and the reason.
failed_call: list[tuple[bool, str]] = []


def with_call(reason: str) -> str:
    """Returns the last line of a failed attempt, with the line of the step in which its exception has begun."""
    for is_wrapped, inner in failed_call:
        return f"{reason}; caused by {inner}" if is_wrapped else inner
    return reason


for _kind in (StepFailed, StepTimeout, StepOutOfMemory, Cancelled):
    _kind.__module__ = "meson"
