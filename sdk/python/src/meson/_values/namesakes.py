"""Tells apart modules with one name in several folders of a project, like `churn/steps.py` and `fraud/steps.py`.

A stored value calls such a module `steps@churn`.
"""

from __future__ import annotations

import os
import sys
from functools import cache
from importlib import import_module
from importlib.machinery import PathFinder
from types import ModuleType
from typing import Any

# The modules that values have needed, but whose names mean other modules in this process. By folder and name.
_foreign: dict[str, dict[str, ModuleType]] = {}
# The levels of folders in which a namesake is noticed.
_DEPTH = 4


def module_of(code: Any) -> str:
    """Returns the module of a class or function, with its folder if the name is ambiguous."""
    name: str = code.__module__
    for folder, modules in _foreign.items():
        found = modules.get(name)
        for part in code.__qualname__.split("."):
            found = getattr(found, part, None)
        if found is code:
            return f"{name}@{folder}"
    top = name.partition(".")[0]
    folder = _folder_of(top) if "MESON_SANDBOX" in os.environ else ""
    return f"{name}@{folder}" if folder and _is_ambiguous(top) else name


@cache
def _work() -> str:
    return os.path.realpath(os.path.join(os.environ["MESON_SANDBOX"], "work"))


def _folder_of(top: str) -> str:
    """Returns the folder of the project from which a module was imported. Empty: there is none."""
    file = getattr(sys.modules.get(top), "__file__", None) or ""
    folder = os.path.dirname(file.removesuffix("/__init__.py"))
    return os.path.relpath(folder, _work()) if file.startswith(_work() + os.sep) else ""


@cache
def _is_ambiguous(top: str) -> bool:
    from glob import escape, glob

    stems = [f"{escape(_work())}/{'*/' * depth}{top}" for depth in range(_DEPTH)]
    found = [file.removesuffix(top + end) for it in stems for end in (".py", "/__init__.py") for file in glob(it + end)]
    # A module in a package has a longer name.
    return sum(not os.path.isfile(f"{folder}__init__.py") for folder in found) > 1


def load(module: str) -> ModuleType:
    """Imports a result of `module_of`. Outside of its project, only the name counts."""
    name, _, folder = module.partition("@")
    top = name.partition(".")[0]
    if name in _foreign.get(folder, ()):
        return _foreign[folder][name]
    if not folder or "MESON_SANDBOX" not in os.environ or _folder_of(top) == folder:
        return import_module(name)
    path = os.path.normpath(os.path.join(_work(), folder))
    if not os.path.isdir(path):
        return import_module(name)
    # The module must also get its own neighbors.
    hidden = _take({it for it in list(sys.modules) if "." not in it and _folder_of(it) not in ("", folder)}, path)
    own = _foreign.setdefault(folder, {})
    before = set(sys.modules)
    sys.modules.update(own)
    sys.path.insert(0, path)
    try:
        return import_module(name)
    finally:
        sys.path.remove(path)
        new = {it for it in sys.modules.keys() - before if "." not in it and _folder_of(it) == folder}
        own.update(_take({it for it in new if _origin(it, sys.path) not in (None, _origin(it, [path]))}, path))
        sys.modules.update(hidden)


def _origin(top: str, path: list[str]) -> str | None:
    return getattr(PathFinder.find_spec(top, path), "origin", None)


def _take(tops: set[str], folder: str) -> dict[str, ModuleType]:
    """Removes those of the modules from `sys.modules` whose names exist in a folder, with their submodules."""
    tops = {top for top in tops if _origin(top, [folder])}
    return {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] in tops}
