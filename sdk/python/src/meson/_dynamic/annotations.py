"""Converts the texts of a command line to the annotated types of parameters, which a coordinator does not know."""

from __future__ import annotations

import ast
import datetime
import enum
import inspect
import types
from contextlib import suppress
from typing import Any, Union, get_args, get_origin

from .. import MesonError
from .._graph import parameters

_UNIONS = (Union, getattr(types, "UnionType", Union))
_LITERALS = (int, float, bool, list, tuple, set, dict)


def converted(function: Any, named: dict[str, Any]) -> dict[str, Any]:
    """Returns the arguments of a workflow function."""
    texts = {name: value for name, value in named.items() if type(value) is str}
    hints, signature = parameters.hints_of(function) if texts else {}, inspect.signature(function).parameters
    for name, text in texts.items():
        kinds = _kinds(hints.get(name, type(signature[name].default)))
        if kinds and all(it in _LITERALS or issubclass(it, (enum.Enum, datetime.date)) for it in kinds):
            texts[name] = _parse(name, text, kinds)
    return {**named, **texts}


def _kinds(hint: Any) -> list[type]:
    """Returns the classes that an annotation allows, without None."""
    if hasattr(hint, "__metadata__"):
        return _kinds(get_args(hint)[0])
    if get_origin(hint) in _UNIONS:
        return [kind for it in get_args(hint) for kind in _kinds(it)]
    kind = get_origin(hint) or hint
    return [] if kind is type(None) else [kind if isinstance(kind, type) else object]


def _parse(name: str, text: str, kinds: list[Any]) -> Any:
    for kind in kinds:
        with suppress(ValueError, SyntaxError, KeyError, TypeError):
            if issubclass(kind, enum.Enum):
                return {**kind.__members__, **{str(it.value): it for it in kind}}[text]
            if kind not in _LITERALS:
                return kind.fromisoformat(text)
            if kind in (int, float):
                return kind(text)
            if kind is bool:
                return {"true": True, "false": False}[text.lower()]
            value = ast.literal_eval(text) if text.startswith("(") else parameters.converted("list", text)
            if isinstance(value, dict if kind is dict else (list, tuple)):
                return kind(value)
    wanted = " or ".join(it.__name__ for it in kinds)
    raise MesonError(f"cannot use {text!r} as the parameter `{name}`; pass a value of type {wanted}")
