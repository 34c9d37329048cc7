"""Reads and changes the running functions of the user."""

from __future__ import annotations

import ast
import builtins
import inspect
import os
import sys
from collections import ChainMap
from collections.abc import Mapping
from types import FrameType, FunctionType, MethodType, ModuleType
from typing import Any

from .._runtime import PACKAGE
from .placeholders import Place, Placeholder

# A value that does not exist, or that only running code could tell.
MISSING: Any = object()
_PYTHON = os.path.join(os.path.dirname(os.__file__), "")


def assign(frame: FrameType, variables: Mapping[str, object]) -> None:
    """Sets local variables, as a debugger does."""
    frame.f_locals.update(variables)
    # Older versions return a copy of the variables: https://peps.python.org/pep-0667/
    if variables and sys.version_info < (3, 13):
        import ctypes

        ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(frame), ctypes.c_int(0))


def place(frame: FrameType, line: int = 0) -> Place:
    return Place.of(frame.f_code.co_filename, line or frame.f_lineno)


def owner(frame: FrameType) -> FrameType:
    """Returns the function with the `with`, also if a context manager has opened the block for it."""
    while frame.f_back and (
        frame.f_code.co_name == "__enter__"
        or frame.f_globals.get("__name__") == "contextlib"
        or (frame.f_code.co_flags & inspect.CO_GENERATOR and frame.f_back.f_code.co_name == "__enter__")
    ):
        frame = frame.f_back
    return frame


def is_of_meson(value: object) -> bool:
    kind = type(value)
    name = vars(value).get("__name__") if kind is ModuleType else kind.__module__
    return str(value.__module__ if kind in (FunctionType, type) else name).partition(".")[0] == "meson"


def is_of_user(names: Mapping[str, Any]) -> bool:
    """Returns whether these are the global names of a module of the project, or of a library that uses Meson."""
    file = names.get("__file__") or ""
    if file.startswith(PACKAGE) or names.get("__name__") in sys.builtin_module_names:
        return False
    if "site-packages" in file or "dist-packages" in file:
        return any(map(is_of_meson, list(names.values())))
    return not file.startswith(_PYTHON) and getattr(names.get("__spec__"), "origin", "") not in ("frozen", "built-in")


class Scope:
    """Finds the values of simple expressions like `config["rate"]`, without running code of the user."""

    def __init__(self, *names: Any) -> None:
        self._names = ChainMap(*names, vars(builtins))
        # What each function that the current line has called has returned, by its code. A step also needs its id.
        self._returned: dict[object, object] = {}

    @staticmethod
    def of(frame: FrameType) -> Scope:
        return Scope(dict(frame.f_locals), frame.f_globals)

    def peek(self, node: ast.AST | None) -> Any:
        try:
            return self._value(node)
        except Exception:
            # The function fails by itself, if it reaches the expression.
            return MISSING

    def _value(self, node: ast.AST | None) -> Any:
        if isinstance(node, ast.Constant):
            return node.value
        if isinstance(node, ast.Name):
            return self._names[node.id]
        if isinstance(node, ast.NamedExpr):
            return self._value(node.value)
        if isinstance(node, ast.UnaryOp):
            return ast.literal_eval(node)
        if isinstance(node, ast.Tuple):
            return tuple(map(self.peek, node.elts))
        if isinstance(node, ast.Attribute):
            return self._attribute(self._value(node.value), node.attr)
        if isinstance(node, ast.Subscript):
            return _item(self._value(node.value), self._value(node.slice))
        return self._result(node) if isinstance(node, ast.Call) else MISSING

    def _attribute(self, value: Any, name: str) -> Any:
        if isinstance(value, (ModuleType, Placeholder)):
            return getattr(value, name)
        found = inspect.getattr_static(value, name)
        if isinstance(found, property):
            return self._returned[getattr(found.fget, "__code__", None)]
        runs_code = isinstance(getattr(type(found), "__get__", None), FunctionType)
        return MISSING if runs_code and type(found).__module__ != "enum" else getattr(value, name)

    def _result(self, call: ast.Call) -> Any:
        function = self._value(call.func)
        if function is getattr:
            return self._attribute(*map(self._value, call.args[:2]))
        if isinstance(call.func, ast.Attribute) and call.func.attr in ("get", "pop"):
            whole = self._value(call.func.value)
            if isinstance(whole, dict):
                return _item(whole, self._value(call.args[0]))
        if isinstance(function, (FunctionType, MethodType)):
            return self._returned[function.__code__]
        return self._returned[type(function).__call__.__code__, id(function)]

    def note_result(self, frame: FrameType, value: object) -> None:
        code = frame.f_code
        self._returned[code] = value
        if code.co_name == "__call__" and code.co_argcount:
            self._returned[code, id(frame.f_locals.get(code.co_varnames[0]))] = value


def _item(whole: Any, key: Any) -> Any:
    if isinstance(whole, dict):
        return dict.get(whole, key, MISSING)
    return whole[key] if isinstance(whole, (list, tuple, Placeholder)) else MISSING
