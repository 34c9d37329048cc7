"""Finds the modules of a project by asking the import system of this process. It runs none of them.

A module belongs to the project unless it is part of Python or of a package from an index. So modules in `src`, in
`PYTHONPATH`, and in packages that were installed from a folder belong to it.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator
from functools import cache, cached_property
from importlib.machinery import EXTENSION_SUFFIXES

from . import syntax

# A package outside of the project's folder stays where it is if it has more files or more code.
_MAX_FILES = 2_000
_MAX_CODE_BYTES = 24 << 20
# The limits for a file of a package that is not code, and for all of them.
_MAX_DATA_FILE_BYTES = 1 << 20
_MAX_DATA_BYTES = 4 << 20

_DOTTED = re.compile(r"(?<![\w./])[^\W\d]\w*(?:[.:][^\W\d]\w*)+")


class Module:
    """A file with code, or with no file a namespace package. `folders` has its submodules."""

    def __init__(self, name: str, file: str, folders: list[str], source: bytes | None = None) -> None:
        self.name = name
        self.file = file
        self.folders = folders
        self.is_script = False
        self._source = source

    @cached_property
    def source(self) -> bytes:
        if self._source is not None or not self.file:
            return self._source or b""
        with open(self.file, "rb") as opened:
            return opened.read()

    @cached_property
    def statements(self) -> list[syntax.Statement]:
        return self.parse(self.source)

    def parse(self, source: bytes) -> list[syntax.Statement]:
        package = self.name if self.folders else self.name.rpartition(".")[0]
        body = syntax.parse(source) if self.file.lower().endswith(".py") else None
        return syntax.statements(body or [], package, self.is_script)

    @cached_property
    def by_name(self) -> dict[str, list[syntax.Statement]]:
        """The statements that bind each name."""
        found: dict[str, list[syntax.Statement]] = {}
        for statement in self.statements:
            for name in statement.binds:
                found.setdefault(name, []).append(statement)
        return found

    @cached_property
    def import_folder(self) -> str:
        """The folder of the search path in which Python finds it. Empty: its file has another name than the module."""
        stem = os.path.join(os.path.dirname(self.file), os.path.basename(self.file).partition(".")[0])
        path = os.path.dirname(stem) if self.folders else stem
        ending = os.sep + self.name.replace(".", os.sep)
        return path[: -len(ending)] or os.sep if path.endswith(ending) else ""


class Finder:
    """Searches the folders in `first`, and then the path of this process. With `is_live`, imported modules count."""

    def __init__(self, first: list[str], is_live: bool) -> None:
        self.path = [*sys.path, *first] if is_live else [*first, *sys.path]
        self._first = first
        self._is_live = is_live
        self._found: dict[str, Module | None] = {}

    def add(self, module: Module) -> Module:
        """Adds a module that a search would not find, or returns the known one for its file."""
        known = self.find(module.name)
        if known is not None and known.file == module.file:
            return known
        if known is None:
            self._found[module.name] = module
        return module

    def find(self, name: str) -> Module | None:
        """Returns `None` if the module does not exist, or is not part of the project."""
        if name not in self._found:
            self._found[name] = self._search(name) if name.partition(".")[0] not in ("", "meson") else None
        return self._found[name]

    def _search(self, name: str) -> Module | None:
        parent_name, _, last = name.rpartition(".")
        parent = self.find(parent_name)
        if parent_name and parent is None:
            return None
        imported = sys.modules.get(name) if self._is_live else None
        if imported is not None:
            file, folders = vars(imported).get("__file__") or "", list(vars(imported).get("__path__") or ())
        elif parent is not None:
            file, folders = _in_folders(last, parent.folders)
        else:
            file, folders = self._top_level(name)
        if not any(map(os.path.exists, [file] if file else folders)):
            return None
        module = Module(name, file and os.path.abspath(file), [os.path.abspath(it) for it in folders])
        folder = module.import_folder if file else os.path.dirname(module.folders[0])
        if parent is None and folder not in self._first and is_library_folder(folder):
            return module if name in _from_folders(folder) else None
        return None if parent is None and _is_in_python(file) else module

    def _top_level(self, name: str) -> tuple[str, list[str]]:
        own, sys.path = sys.path, self.path
        try:
            for finder in sys.meta_path:
                spec = finder.find_spec(name, None) if hasattr(finder, "find_spec") else None
                if spec is not None:
                    return (spec.origin or "") if spec.has_location else "", list(spec.submodule_search_locations or ())
        except (ImportError, ValueError):
            pass
        finally:
            sys.path = own
        return "", []

    def around(self, name: str) -> list[Module]:
        """Returns the modules that `import a.b.c` runs."""
        parts = name.split(".")
        found = [self.find(".".join(parts[:end])) for end in range(1, len(parts) + 1)]
        return [module for module in found if module is not None]

    def below(self, prefix: str, folders: list[str]) -> Iterator[Module]:
        """Returns the modules in some folders, and those in their packages."""
        for folder in folders:
            for entry in sorted(os.listdir(folder)):
                name = entry.partition(".")[0]
                if not name.isidentifier() or name in ("__init__", "__main__", "__pycache__"):
                    continue
                is_package = os.path.isfile(os.path.join(folder, entry, "__init__.py"))
                module = self.find(prefix + name) if is_package or entry.endswith(".py") else None
                if module is not None and module.name.count(".") < 16:
                    yield module
                    yield from self.below(f"{module.name}.", module.folders)

    def computed(self, module: Module, starts: list[str]) -> list[Module]:
        """Returns the modules that may be imported by computed names with these beginnings."""
        found: list[Module] = []
        for name in starts:
            start = self.find(name)
            if start is not None:
                found += [start, *self.below(f"{name}.", start.folders)]
            elif not name and module.import_folder and not is_library_folder(module.import_folder):
                found += self.below("", [module.import_folder])
        return found

    def named(self, text: str) -> Iterator[tuple[Module, tuple[str, ...]]]:
        """Returns the code that a text names, like `models.Net` in a configuration: the module, and the names in it."""
        for found in dict.fromkeys(_DOTTED.findall(text)):
            parts = tuple(re.split(r"[.:]", found))
            modules = self.around(".".join(parts))
            rest = parts[len(modules) :]
            if modules and (rest[0] in modules[-1].by_name if rest else True):
                yield modules[-1], rest


def dotted_names(text: str) -> str:
    """Shortens a text to the words that `Finder.named` looks at."""
    return " ".join(dict.fromkeys(_DOTTED.findall(text)))


def _in_folders(name: str, folders: list[str]) -> tuple[str, list[str]]:
    """Finds a submodule in the order of https://peps.python.org/pep-0420/#specification."""
    paths = [os.path.join(folder, name) for folder in folders]
    for path in paths:
        package = [(os.path.join(path, "__init__"), [path])] if os.path.isdir(path) else []
        for stem, inside in [*package, (path, [])]:
            for ending in [*EXTENSION_SUFFIXES, ".py"]:
                if os.path.isfile(stem + ending):
                    return stem + ending, inside
    return "", list(filter(os.path.isdir, paths))


def _is_in_python(file: str) -> bool:
    return file.startswith(os.path.join(os.path.dirname(os.__file__), ""))


def is_library_folder(folder: str) -> bool:
    """Returns whether an installer has filled this folder."""
    if os.path.basename(folder) in ("site-packages", "dist-packages"):
        return True
    return os.path.isdir(folder) and any(name.endswith(".dist-info") for name in os.listdir(folder))


@cache
def _from_folders(folder: str) -> set[str]:
    """Returns the top-level modules in a library folder that were installed from a folder of this machine.

    https://packaging.python.org/en/latest/specifications/direct-url/
    """
    names: set[str] = set()
    for entry in os.listdir(folder):
        try:
            with open(os.path.join(folder, entry, "direct_url.json"), encoding="utf-8") as file:
                origin = json.load(file)
            # conda leaves the folder of its build there.
            with open(os.path.join(folder, entry, "INSTALLER"), encoding="utf-8") as file:
                is_own = "dir_info" in origin and file.read().strip() != "conda"
            with open(os.path.join(folder, entry, "RECORD"), encoding="utf-8") as file:
                names.update(re.split(r"[/.,]", line)[0] for line in file if is_own)
        except (OSError, ValueError):
            continue
    return names


def is_code(file: str) -> bool:
    return file.endswith((".py", *EXTENSION_SUFFIXES))


def package_files(folder: str) -> list[tuple[str, os.stat_result]]:
    """Returns the files of a package, without hidden ones. It reads only the beginning of large folders with data."""
    found: list[tuple[str, os.stat_result]] = []
    seen = set()
    for inside, folders, names in os.walk(folder, followlinks=True):
        real = os.path.realpath(inside)
        is_data = "__init__.py" not in names and len(found) > _MAX_FILES
        if is_data or real in seen or "pyvenv.cfg" in names:
            folders.clear()
            continue
        seen.add(real)
        folders[:] = sorted(name for name in folders if not name.startswith(".") and name != "__pycache__")
        names = names if len(names) <= _MAX_FILES else list(filter(is_code, names))
        files = [os.path.join(inside, name) for name in sorted(names) if not name.startswith(".")]
        found += [(file, os.stat(file)) for file in files if os.path.isfile(file)]
    return found


def small_data(files: list[tuple[str, os.stat_result]]) -> list[str]:
    """Returns the files of a package that are not code, as far as they fit. The smallest ones come first."""
    sizes = sorted((status.st_size, file) for file, status in files if not is_code(file))
    found, total = [], 0
    for size, file in sizes:
        total += size
        if size <= _MAX_DATA_FILE_BYTES and total <= _MAX_DATA_BYTES:
            found.append(file)
    return found


def can_travel(files: list[tuple[str, os.stat_result]]) -> bool:
    """Returns whether a package from outside of the project is small, and has no code for a certain processor."""
    code = [(file, status.st_size) for file, status in files if is_code(file)]
    is_small = len(code) <= _MAX_FILES and sum(size for _, size in code) <= _MAX_CODE_BYTES
    return is_small and all(file.endswith(".py") for file, _ in code)
