"""Tells from the annotation and the source of a function what it returns."""

from __future__ import annotations

import ast
import inspect
from typing import Any, get_origin

from .._runtime.functions import unwrapped
from .._shipping import syntax
from . import source
from .frames import MISSING, Scope


def expressions(function: Any) -> list[ast.expr] | None:
    """Returns what follows each `return`. `None`: the source does not tell, for example because of a decorator."""
    is_plain = inspect.isfunction(function) and not inspect.isgeneratorfunction(function)
    node = source.function(function.__code__) if is_plain else None
    if node is None:
        return None
    own = [it for it in ast.walk(node) if isinstance(it, ast.Return) and [*source.around(it)][-1][0] is node]
    return [it.value or ast.Constant(None) for it in own]


def annotated(function: Any, name: str = "return") -> type | None:
    """Returns the class in the annotation of the result or of an argument, if it has a single one."""
    try:
        hint = function.__annotations__[name]
    except (AttributeError, KeyError, NameError):
        return None
    if isinstance(hint, str):
        node = getattr((syntax.parse(hint) or [MISSING])[0], "value", None)
        hint = _scope(function).peek(node.value if isinstance(node, ast.Subscript) else node)
    kind = get_origin(hint) or hint
    is_class = isinstance(kind, type) and kind is not object and kind.__module__ not in ("typing", "types")
    return kind if is_class else None


def field_names(function: Any) -> tuple[str, ...]:
    """Returns the fields, if the result is a named tuple."""
    made = [_scope(function).peek(getattr(it, "func", None)) for it in expressions(function) or ()]
    for kind in [annotated(function), *(made[:1] if all(it is made[0] for it in made) else [])]:
        if isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields"):
            return tuple(kind._fields)
    return ()


def _scope(function: Any) -> Scope:
    return Scope(getattr(unwrapped(function)[-1], "__globals__", {}))
