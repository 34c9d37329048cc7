"""The exceptions that a dynamic workflow gets from its steps, and their way from one process to the other."""

from __future__ import annotations

import io
import json
import os
from contextlib import suppress
from typing import Any

from .. import pickles

# All lines together must fit into `EXCEPTION_BYTES` in crates/core/src/run/limits.rs.
_LINE_BYTES = 60 << 10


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


def write(error: Exception) -> None:
    """Writes an exception for the executor, which commits the first line that contains no secret."""
    classes = {"classes": [pickles.name_of(it) for it in type(error).__mro__ if issubclass(it, Exception)]}
    forms: list[dict[str, Any]] = [classes]
    with suppress(Exception):
        forms.insert(0, {**classes, "text": str(error)[:4000]})
        pickled = io.BytesIO()
        pickles.Pickler(pickled).dump(_parts(error))
        # In this encoding, the executor can still find a secret.
        forms.insert(0, {**forms[0], "pickle": pickled.getvalue().decode("latin-1")})
    with suppress(OSError), open(os.path.join(os.environ["MESON_SANDBOX"], "exception"), "w") as file:
        file.writelines(f"{line}\n" for line in map(json.dumps, forms) if len(line) <= _LINE_BYTES)


def _parts(error: Exception) -> object:
    """Returns the state of an exception. `pickle` would pass `args` to a constructor that may expect other ones."""
    kind = type(error)
    if hasattr(kind.__reduce__, "__code__") or not hasattr(kind.__init__, "__code__"):
        return error
    return kind, error.args, vars(error)


def _create(kind: Any, arguments: tuple[object, ...], attributes: dict[str, object]) -> Exception:
    error: Exception = kind.__new__(kind, *arguments)
    next(it for it in kind.__mro__ if it.__module__ == "builtins").__init__(error, *arguments)
    vars(error).update(attributes)
    return error


def read(line: str) -> Exception | None:
    """Returns the exception of `write`. If that is impossible here, it has the nearest class and the same text."""
    form = json.loads(line)
    with suppress(Exception):
        parts = pickles.Unpickler(io.BytesIO(form["pickle"].encode("latin-1"))).load()
        return parts if isinstance(parts, Exception) else _create(*parts)
    for module, name in form["classes"][:-1]:
        with suppress(Exception):
            return _create(pickles.find(module, name), (form.get("text", "the message contains a secret"),), {})
    return None
