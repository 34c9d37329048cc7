"""Reports which variables a Python process of a step reads. The library in crates/observer sees its files.

The executor copies this file to `_meson_observer.py`, which `sitecustomize` imports. It imports nothing of the package.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType
    from typing import Any

# See crates/observer/src/entry.rs.
PYTHON, VARIABLE, UNSENT, SWITCH = "b", "v", "k", "@"
# See `Reads::ALL` and `Reads::LISTED` in crates/core/src/run/reads.rs.
_ALL, _LISTED = "*", "**"
# A longer name is data, like an image in base64.
_MAX_NAME = 4_096
_MAX_NAMES = 1_000
_STANDARD = os.path.join(os.path.dirname(os.__file__), "")


def send(kind: str, text: str = "") -> None:
    """Passes an entry to the library. Without the library, nothing is at this path."""
    os.access(f"/dev/null/meson/{kind}{text}", os.F_OK)


def _untraced(function: Callable[..., None]) -> Callable[..., None]:
    """Lets `torch.compile` call a function while it compiles. It cannot trace I/O, and `fullgraph=True` would fail.

    `torch.compiler.assume_constant_result` sets the same mark.
    """
    vars(function)["_dynamo_marked_constant"] = True
    return function


def _is_import_of_library() -> bool:
    """Returns whether the top level of a library is closer in the stack than any code of the user."""
    frame: FrameType | None = sys._getframe(3)
    while frame:
        file = frame.f_code.co_filename
        if not (file.startswith((_STANDARD, "<frozen ")) or "/site-packages/" in file or "/dist-packages/" in file):
            return False
        if frame.f_code.co_name == "<module>":
            return frame.f_globals.get("__name__") != "__main__"
        frame = frame.f_back
    return False


def _watch_variables() -> None:
    kind: Any = type(os.environ)
    read, iterate = kind.__getitem__, kind.__iter__
    known: set[object] = set()
    # A copy reads all variables in their order, which must not count as a read of each parameter. The next is last.
    copied: list[object] = []

    @_untraced
    def note_name(name: Any) -> None:
        if copied[-1:] == [name]:
            del copied[-1:]
        elif isinstance(name, (str, bytes)) and name not in known:
            is_plain = len(name) <= _MAX_NAME and len(known) < _MAX_NAMES and os.fsdecode(name).isprintable()
            known.update([name] * is_plain)
            send(VARIABLE, os.fsdecode(name) if is_plain else _ALL)

    @_untraced
    def note_all() -> None:
        send(VARIABLE, _LISTED if _is_import_of_library() else _ALL)
        copied[:] = reversed([*iterate(os.environ)])

    def get(environ: object, name: Any) -> Any:
        note_name(name)
        return read(environ, name)

    def names(environ: object) -> Any:
        note_all()
        return iterate(environ)

    kind.__getitem__, kind.__iter__ = get, names


def read_parameter(name: str) -> None:
    """Lets the step depend on a parameter that it gets from its file of values."""
    send(VARIABLE, "MESON_PARAM_" + name.upper().replace("-", "_"))


if __name__ == "_meson_observer" and "MESON_RUNTIME_UNOBSERVED" not in os.environ:
    send(PYTHON)
    _watch_variables()
