"""Imports the project code that a promoted value has brought, as a ZIP archive in the field `code` of its tags.

If the reader has the same code, the value gets the reader's classes. Otherwise the archive becomes a package with a
name of its own, so that one process can have a champion and a challenger with different code.
"""

from __future__ import annotations

import ast
import atexit
import builtins
import hashlib
import io
import json
import os
import shutil
import sys
import tempfile
import zipfile
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec, module_from_spec
from pathlib import Path
from types import ModuleType
from typing import Any

from .forms import VERSION_PACKAGE

# The file in the archive with the global names that the value needs, by the path of their module.
NEEDED = "needed.json"
# By the name of their package.
_known: dict[str, Code] = {}


class Code:
    """One archive."""

    def __init__(self, package: str, archive: bytes) -> None:
        self.package, self.archive = package, archive
        self._zip = zipfile.ZipFile(io.BytesIO(archive))
        self._needed: dict[str, list[str]] = json.loads(self._zip.read(NEEDED))
        self._paths = [it for it in self._zip.namelist() if it != NEEDED]
        self._tops = {_top(path) for path in self._paths}
        # The reader's files with their times at the last comparison, and its result.
        self._compared: object = None
        self._is_same = False

    def has(self, module: str) -> bool:
        return module.partition("@")[0].partition(".")[0] in self._tops

    def resolve(self, module: str, main: str) -> str:
        """Returns the name by which this process imports a module of the archive. `main` is the name of its script."""
        module = module.partition("@")[0]
        folders = {top: _import_folder(top, main) for top in self._tops}
        paths = [it for it in self._paths if it in self._needed or not it.endswith(".py")]
        files = {it: Path(folder, it) for it in paths if (folder := folders[_top(it)]) and Path(folder, it).is_file()}
        times = [(file, file.stat().st_mtime_ns) for file in files.values()]
        if times != self._compared:
            changed = [path for path, file in files.items() if self._differs(path, file.read_bytes())]
            self._compared, self._is_same = times, not changed and len(files) == len(paths)
            if changed:
                print(f"meson: a version uses its own {', '.join(changed)}, which differs from yours", file=sys.stderr)
        if self._is_same:
            return module
        if self.package not in sys.modules:
            self._unpack()
        return f"{self.package}.{module}"

    def _differs(self, path: str, other: bytes) -> bool:
        own = self._zip.read(path)
        if own == other or not path.endswith(".py"):
            return own != other
        try:
            return _statements(own, self._needed[path]) != _statements(other, self._needed[path])
        except (SyntaxError, ValueError):
            return True

    def _unpack(self) -> None:
        folder, process = tempfile.mkdtemp(prefix="meson-code-"), os.getpid()
        atexit.register(lambda: shutil.rmtree(folder, ignore_errors=True) if os.getpid() == process else None)
        self._zip.extractall(folder)
        spec = ModuleSpec(self.package, None, is_package=True)
        spec.submodule_search_locations = [folder]
        sys.modules[self.package] = module_from_spec(spec)
        sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith(f"{self.package}."):
            return None
        # A warm process loses its temporary files after each attempt.
        if not os.path.isdir(folder := sys.modules[self.package].__path__[0]):
            self._zip.extractall(folder)
        spec = PathFinder.find_spec(name, path)
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec

    def run_import(
        self, name: str, globals: Any = None, locals: Any = None, fromlist: Sequence[str] = (), level: int = 0
    ) -> ModuleType:
        """Replaces `__import__` in the modules of the archive, so that they get each other, also in functions."""
        if level or not self.has(name):
            return builtins.__import__(name, globals, locals, fromlist, level)
        found = builtins.__import__(f"{self.package}.{name}", globals, locals, fromlist)
        return found if fromlist else import_module(f"{self.package}.{name.partition('.')[0]}")


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = {**vars(builtins), "__import__": of_module(self.name).run_import}
        super().exec_module(module)


def of_archive(archive: bytes) -> Code:
    package = VERSION_PACKAGE + hashlib.sha256(archive).hexdigest()[:16]
    if package not in _known:
        _known[package] = Code(package, archive)
    return _known[package]


def of_module(module: str) -> Code:
    """Returns the archive of a module whose name begins with `VERSION_PACKAGE`."""
    return _known[module.partition(".")[0]]


def _top(path: str) -> str:
    return path.partition("/")[0].partition(".")[0]


def _import_folder(top: str, main: str) -> str:
    """Returns the folder in which this process finds a module, without importing it. Empty: there is none."""
    if module := sys.modules.get("__main__" if top == main else top):
        file, inside = getattr(module, "__file__", None), getattr(module, "__path__", None)
    elif spec := find_spec(top):
        file, inside = spec.origin, spec.submodule_search_locations
    else:
        return ""
    place = next(iter(inside or ()), file)
    return os.path.dirname(os.path.abspath(place)) if place else ""


def _statements(source: bytes, needed: list[str]) -> list[str]:
    """Returns the statements of a module, apart from those that only define names that are not needed."""
    found = []
    for node in ast.parse(source).body:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            counts = node.name in needed
        elif isinstance(node, ast.Assign):
            counts = any(not isinstance(it, ast.Name) or it.id in needed for it in node.targets)
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            node.names = [it for it in node.names if (it.asname or it.name.partition(".")[0]) in (*needed, "*")]
            counts = bool(node.names)
        elif isinstance(node, ast.If):
            counts = bool(node.orelse) or ast.unparse(node.test) != "__name__ == '__main__'"
        else:
            counts = not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant))
        if counts:
            found.append(ast.dump(node))
    return found
