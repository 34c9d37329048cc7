"""Finds the steps, workflows and files that a dynamic function may use, without running it."""

from __future__ import annotations

import ast
import functools
import inspect
import os
import sys
import textwrap
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec, resolve_name
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from .._runtime import PACKAGE
from .._runtime.functions import is_step
from . import syntax
from .worktree import Worktree

# The first argument of these functions is a file of the project.
_PROGRAMS = {"python", "r", "scala", "spark", "hive"}
_FILE_ARGUMENTS = {"files", "script", "call", "app", "query"}
# With these, a function can use any name of a module.
_ANY_NAME = {"globals", "getattr", "vars", "eval", "__dict__"}
# A larger container of a step is data.
_MAX_ITEMS = 1_000


class Mentions:
    """Follows the names in a function through the functions, classes, modules and containers of the project."""

    def __init__(self, function: Any, imports: bool = True, enters_steps: bool = False) -> None:
        """Without `imports`, it runs no module, and finds no files."""
        self._imports, self._enters_steps = imports, enters_steps
        self.functions: list[FunctionType] = []
        self.steps: list[Any] = []
        self.workflows: list[Any] = []
        self.scripts: list[Any] = []
        # Texts that look like the paths of scripts.
        self.files: set[str] = set()
        self._home = getattr(inspect.unwrap(function), "__globals__", None)
        # The values stay alive, so that their addresses are unique.
        seen: dict[int, object] = {}
        left = [function]
        while left:
            value = left.pop()
            if id(value) not in seen:
                seen[id(value)] = value
                left += [it for it in self._inside(value) if not isinstance(it, (str, int, float, bytes))][::-1]

    def _inside(self, value: Any) -> list[Any]:
        if is_step(value):
            self.steps.append(value)
            return [value.__wrapped__] if self._enters_steps else []
        if isinstance(value, sys.modules["meson._entry.workflows"].Workflow):
            self.workflows.append(value)
            return [value.__wrapped__] if value.is_dynamic else []
        if (scripts := sys.modules.get("meson._graph.scripts")) and isinstance(value, scripts.Script):
            self.scripts.append(value)
            return []
        if isinstance(value, (dict, list, tuple, set, frozenset)):
            if self._enters_steps and len(value) > _MAX_ITEMS:
                return []
            return [*value, *(value.values() if isinstance(value, dict) else ())]
        if isinstance(value, functools.partial):
            return [value.func, value.args, value.keywords]
        if isinstance(value, (MethodType, staticmethod, classmethod, property)):
            return [getattr(value, name, None) for name in ("__func__", "__self__", "fget")]
        if isinstance(value, FunctionType):
            return list(self._of_function(value))
        kind = value if isinstance(value, type) else type(value)
        attributes = {} if isinstance(value, ModuleType) else getattr(value, "__dict__", {})
        if kind.__name__ == "SimpleNamespace" or self._is_own(
            getattr(sys.modules.get(kind.__module__), "__dict__", {})
        ):
            return [*kind.__mro__, *attributes.values()]
        return [attributes.get("__wrapped__")]

    def _is_own(self, names: dict[str, Any]) -> bool:
        """Returns whether a module belongs to the project, or is a library that uses Meson."""
        file = names.get("__file__") or ""
        is_user = not file.startswith(PACKAGE) and (_is_project(file) or any(map(is_step, [*names.values()])))
        return names is self._home or (is_user and names.get("__name__") not in ("_meson_observer", "sitecustomize"))

    def _of_function(self, function: FunctionType) -> Iterator[Any]:
        yield from (function.__defaults__, function.__kwdefaults__, vars(function).get("__wrapped__"))
        for cell in function.__closure__ or ():
            with suppress(ValueError):
                yield cell.cell_contents
        if not self._is_own(function.__globals__):
            return
        self.functions.append(function)
        self.files.update(_files(function) if self._imports else ())
        names = dict.fromkeys(name for code in codes(function.__code__) for name in code.co_names)
        spaces = [function.__globals__, *map(vars, _imports(function) if self._imports else ())]
        for space in spaces:
            takes_all = "globals" in names if space is function.__globals__ else _ANY_NAME & names.keys()
            for value in [*space.values()] if takes_all and self._is_own(space) else map(space.get, names):
                yield value
                if isinstance(value, ModuleType) and all(vars(value) is not it for it in spaces):
                    spaces.append(vars(value))


def _is_project(file: str) -> bool:
    return os.path.isfile(file) and not file.startswith(os.path.dirname(os.__file__)) and "-packages" not in file


def codes(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from codes(constant)


def _nodes(function: FunctionType) -> list[ast.AST]:
    try:
        return list(ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function.__code__)))))
    except (OSError, SyntaxError):
        return []


def _imports(function: FunctionType) -> Iterator[ModuleType]:
    """Imports the modules of the project that a function imports in its body."""
    for node in _nodes(function):
        names = [it.name for it in node.names] if isinstance(node, (ast.Import, ast.ImportFrom)) else []
        if isinstance(node, ast.ImportFrom):
            base = "." * node.level + (node.module or "")
            names = [base, *(f"{base}{'.' if node.module else ''}{it}" for it in names)]
        for name in names:
            with suppress(ImportError, ValueError):
                name = resolve_name(name, function.__globals__.get("__package__"))
                top = find_spec(name.partition(".")[0])
                if top and (top.origin is None or _is_project(top.origin)):
                    yield import_module(name)


def _files(function: FunctionType) -> Iterator[str]:
    for node in _nodes(function):
        if isinstance(node, ast.Call):
            if syntax.dotted(node.func)[-1:] == ("Script",):
                given = {it.arg: getattr(it.value, "value", None) for it in node.keywords}
                project = Worktree(".")
                project.in_place = given.get("in_place", None if None not in given else False)
                project.is_declared = given.get("in_place") is False
                project.is_kept = bool(given.get("keep_code"))
                yield project
            # `meson.start(meson.python, "a.py")` names the program in its first argument.
            words = [node.func, *node.args]
            named = [then for first, then in zip(words, words[1:]) if _PROGRAMS.intersection(syntax.dotted(first)[-1:])]
            for argument in [*named, *(it.value for it in node.keywords if it.arg in _FILE_ARGUMENTS)]:
                for part in ast.walk(argument):
                    value = (
                        function.__globals__.get(part.id) if isinstance(part, ast.Name) else getattr(part, "value", 0)
                    )
                    if isinstance(value, (str, os.PathLike)):
                        yield os.fspath(value).partition(":")[0]
