"""Lets the forks of a template compile each module of the user once.

No attempt gets the files that another one has written, so `__pycache__` would always be empty. Forks do not write it.
This includes the modules of Meson: with PYTHONDONTWRITEBYTECODE, each start of a dynamic function would compile half
of them.
"""

from __future__ import annotations

import _imp
import _thread
import marshal
import os
from importlib.machinery import SourceFileLoader

from . import PACKAGE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType
    from typing import Any


class Compiled:
    """A folder with a file for each module. It has the source too, so that other source never gets this code."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        # The working directory of the attempt. Other files of the user are not kept.
        self._work = "\0"

    def enter(self, work: str) -> None:
        self._work = f"{work}/"

    def serve_imports(self) -> None:
        original, write = SourceFileLoader.source_to_code, SourceFileLoader.set_data

        def source_to_code(loader: Any, data: Any, path: Any, *more: Any, **options: Any) -> Any:
            if type(data) is bytes and type(path) is str and path.startswith((self._work, PACKAGE)) and not options:
                return self.code(data, path)
            return original(loader, data, path, *more, **options)

        def set_data(loader: Any, path: Any, *more: Any, **options: Any) -> None:
            if not (type(path) is str and path.startswith(self._work) and path.endswith(".pyc")):
                write(loader, path, *more, **options)

        SourceFileLoader.set_data = set_data  # type: ignore[method-assign,assignment]
        SourceFileLoader.source_to_code = source_to_code  # type: ignore[method-assign,assignment]

    def code(self, source: bytes, path: str) -> CodeType:
        if not path.startswith((self._work, PACKAGE)):
            return compile(source, path, "exec", dont_inherit=True)
        # All forks have the same seed for `hash`.
        entry = f"{self._folder}/{hash(path.removeprefix(self._work))}.code"
        try:
            with open(entry, "rb", buffering=0) as file:
                content: tuple[bytes, CodeType] = marshal.loads(file.read())
            known, code = content
            if known == source:
                _imp._fix_co_filename(code, path)  # type: ignore[attr-defined]
                return code
        except (OSError, EOFError, ValueError):
            pass
        code = compile(source, path, "exec", dont_inherit=True)
        _store(entry, (source, code))
        return code


def _store(entry: str, content: tuple[bytes, CodeType]) -> None:
    partial = f"{entry}.{_thread.get_native_id()}"
    try:
        with open(partial, "wb") as file:
            marshal.dump(content, file)
        os.replace(partial, entry)
    except (OSError, ValueError):
        # The disk is full, or the template has ended. The attempt does not need the file.
        pass
