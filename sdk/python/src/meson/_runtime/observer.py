"""Notices if a cached function reads a variable, a parameter or a module that its key does not cover.

The attempt then continues, but later runs do not reuse its result. `_shipping/keys.py` describes the entries of a key.
"""

from __future__ import annotations

import os
import sys
from importlib import invalidate_caches
from importlib.machinery import PathFinder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from types import FrameType
    from typing import Any

# See `ResultKey::INCOMPLETE` in crates/core/src/run/result.rs.
_INCOMPLETE = b"\n$incomplete-key=true\n"
_PARAMETERS = "(parameters "


def variable_of(parameter: str) -> str:
    return "MESON_PARAM_" + parameter.upper().replace("-", "_")


class Observer:
    """Does nothing until `begin` gets the key of a function."""

    def __init__(self) -> None:
        self._work = ""
        self._parameters = ["*"]
        # These stay for later attempts, because a warm process may remember what it has read.
        self._problem = ""
        self._needs_others = False

    def begin(self, key: list[str], parameters: Iterable[str]) -> None:
        """Begins an attempt. `parameters` has all those of the run."""
        listed = next((it for it in key if it.startswith(_PARAMETERS)), None)
        if listed and not self._work:
            self._output = os.environ["MESON_OUTPUT"]
            self._work = os.path.join(os.getcwd(), "")
            self._folders = (self._work, os.path.join(os.environ["MESON_SANDBOX"], "work", ""))
            self._others = os.path.join(os.environ["MESON_SANDBOX"], "others")
            self._parameters = listed[len(_PARAMETERS) : -1].split()
            self._by_variable = {variable_of(it) + end: it for end in ("_FILE", "") for it in parameters}
            self._variables = {it[1:] for it in key if it.startswith("$")}
            self._watch_variables()
            sys.meta_path.insert(0, self)
        if self._needs_others:
            self._copy_others()
        if self._problem:
            self._report()

    def read_parameter(self, name: str) -> None:
        if name not in self._parameters and "*" not in self._parameters:
            self._note(f"the parameter {name}", "pass it as an argument")

    def _watch_variables(self) -> None:
        kind: Any = type(os.environ)
        read, iterate = kind.__getitem__, kind.__iter__

        def get(environ: object, name: Any) -> Any:
            if isinstance(name, (str, bytes)):
                self._read_variable(os.fsdecode(name), sys._getframe().f_back)
            return read(environ, name)

        def names(environ: object) -> Any:
            self._read_variable("*", sys._getframe().f_back)
            return iterate(environ)

        kind.__getitem__, kind.__iter__ = get, names

    def _read_variable(self, name: str, frame: FrameType | None) -> None:
        if self._problem or name in self._variables or not self._is_from_project(name, frame):
            return
        from fnmatch import fnmatchcase

        if name in self._by_variable:
            self.read_parameter(self._by_variable[name])
        elif name == "*":
            self._note("all environment variables", "read each one by its name")
        elif not name.startswith("MESON_") and not any(fnmatchcase(name, it) for it in self._variables if "*" in it):
            self._note(f"the environment variable {name}", f'write os.environ.get("{name}"), or set it in `env`')

    def _is_from_project(self, name: str, frame: FrameType | None) -> bool:
        """Returns false if a library reads a setting of its own: the project has not passed the name to it."""
        called = None
        while frame and not frame.f_code.co_filename.startswith(self._folders):
            called, frame = frame, frame.f_back
        if frame is None or called is None:
            return frame is not None
        code, values = called.f_code, called.f_locals
        # The flag stands for `*args`.
        count = code.co_argcount + code.co_kwonlyargcount + bool(code.co_flags & 0x04)
        return any(_leads_to(values.get(it), name) for it in code.co_varnames[:count])

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> None:
        """Brings back the files that the executor has moved away, if an import needs one of them."""
        for folder in () if self._needs_others else path or sys.path:
            stem = os.path.normpath(os.path.join(self._work, str(folder), name.rpartition(".")[2]))
            moved = [os.path.join(self._others, stem[len(it) :]) for it in self._folders if stem.startswith(it)]
            is_moved = moved and any(os.path.isfile(moved[0] + end) for end in (".py", "/__init__.py"))
            if is_moved and not getattr(PathFinder.find_spec(name, path), "origin", None):
                self._needs_others = True
                self._copy_others()
                self._note(f"the module {name}", "add its file to `files`")
                return

    def _copy_others(self) -> None:
        import shutil

        def copy(source: str, target: str) -> None:
            if not os.path.lexists(target):
                shutil.copy(source, target, follow_symlinks=False)

        shutil.copytree(self._others, self._work, copy_function=copy, dirs_exist_ok=True)
        invalidate_caches()

    def _note(self, what: str, remedy: str) -> None:
        if not self._problem:
            self._problem = f"the step has read {what}, which its cache key does not cover; {remedy}"
            self._report()

    def _report(self) -> None:
        """Writes at once, because this may be a worker of a process pool."""
        with open(self._output, "ab") as file:
            file.write(_INCOMPLETE)
        os.write(2, f"meson: later runs cannot reuse this result: {self._problem}\n".encode(errors="replace"))


def _leads_to(argument: Any, variable: str) -> bool:
    kind = type(argument)
    if kind is tuple:
        return any(_leads_to(it, variable) for it in argument[:4] if type(it) is not tuple)
    if issubclass(kind, (str, bytes)):
        text = os.fsdecode(argument[:4096])
        return text == variable or f"${variable}" in text or f"${{{variable}" in text
    is_view = kind.__module__ == "collections.abc"
    return type(getattr(argument, "_mapping", None) if is_view else argument) is type(os.environ)


observer = Observer()
