"""Lets each Python process of a step report its stacks and its variables, and the first one its exception.

The executor copies this file to a folder in PYTHONPATH, so Python runs it at its start. That can be a Python
that is too old for `meson`. Both reports are files next to $MESON_SAVE; see crates/executor/src/attempt/layout.rs.
"""

import _signal  # type: ignore[import-not-found]
import atexit
import faulthandler
import io
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def _open(name: str, flags: int) -> int:
    path = os.path.join(os.path.dirname(os.environ["MESON_SAVE"]), name)
    return os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o666)


def offer_stacks() -> None:
    """Writes the stacks of all threads at SIGURG, even while an extension holds the GIL. Forks inherit this."""
    try:
        faulthandler.register(_signal.SIGURG, _open("stacks", os.O_APPEND))
    except (KeyError, OSError, RuntimeError):
        return


def write_reason(text: str) -> None:
    """Passes the reason of a failure to the executor. Without the file, the executor uses the end of the log."""
    try:
        with open(_open("reason", os.O_TRUNC), "w", encoding="utf-8", errors="replace") as file:
            file.write(text)
    except (KeyError, OSError):
        return


def _report_exception() -> None:
    """Reports the exception that has ended a script. That of a child process need not be why the step fails."""
    error = getattr(sys, "last_value", None)
    if error is not None and os.getsid(0) == os.getpid():
        from traceback import format_exception_only

        # A syntax error begins with its place, and notes follow the exception.
        lines = [it for it in format_exception_only(type(error), error) if not it.startswith(" ")]
        write_reason("".join(lines[:1]))


def _shorten_tracebacks() -> None:
    """Lets a script print the paths of its project, and not those of its copy."""
    show = sys.excepthook

    def shortened(*error: "Any") -> None:
        stream, text = sys.stderr, io.StringIO()
        try:
            sys.stderr = text
            show(*error)
        finally:
            sys.stderr = stream
        work = os.path.join(os.path.realpath(os.environ.get("MESON_SANDBOX", "/meson")), "work", "")
        print(text.getvalue().replace(work, ""), end="", file=stream, flush=True)

    # Libraries install their hooks only if both are the same.
    if show is sys.__excepthook__:
        sys.excepthook = sys.__excepthook__ = shortened


def _run_hidden_module() -> None:
    """Imports the `sitecustomize` that Python would have found without this one."""
    folder, finders = os.path.dirname(__file__), sys.path_importer_cache
    own, finder = sys.modules.pop(__name__), finders.get(folder)
    finders[folder] = None
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        finders[folder] = finder
        sys.modules.setdefault(__name__, own)


if __name__ == "sitecustomize":
    offer_stacks()
    atexit.register(_report_exception)
    _run_hidden_module()
    _shorten_tracebacks()
    if sys.version_info >= (3, 7):  # noqa: UP036
        __import__("_meson_observer")
