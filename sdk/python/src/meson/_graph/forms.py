"""The declared type of a parameter, as `Form` in crates/core/src/definition/param.rs.

Coordinators convert strings to it. `read` does the same for `local()`; tests/rules/parameters.json checks both.
"""

from __future__ import annotations

import collections.abc
import datetime
import enum
import json
import math
import pathlib
import re
import types
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Literal, Union, get_args, get_origin

from .._values.forms import IS_PLACE, OBJECT

Form = Any
# No string can be converted to this type.
OTHER: Form = {"one_of": []}
_PLAIN: dict[object, Form] = {str: "string", int: "int", float: "float", bool: "bool", type(None): "null"}
_OF_PYTHON = {datetime.date: "date", datetime.datetime: "datetime", pathlib.Path: "path"}
_LISTS = (list, collections.abc.Sequence, collections.abc.Iterable, collections.abc.Collection)
_TRUTHS = {**dict.fromkeys(["true", "yes", "on", "1"], True), **dict.fromkeys(["false", "no", "off", "0"], False)}
_DATE = r"\d{4}-\d\d-\d\d"


def options_of(hint: Any) -> list[Any]:
    """Returns the types of a union, or else the type itself, without `Annotated` and aliases."""
    if hasattr(hint, "__metadata__"):
        return options_of(get_args(hint)[0])
    if inner := getattr(hint, "__supertype__", None) or getattr(hint, "__value__", None):
        return options_of(inner)
    is_union = get_origin(hint) in (Union, getattr(types, "UnionType", Union))
    return [option for it in get_args(hint) for option in options_of(it)] if is_union else [hint]


def name_of(hint: Any) -> str:
    names = [it.__name__ if isinstance(it, type) and not get_args(it) else repr(it) for it in options_of(hint)]
    return re.sub(r"\b[A-Za-z_][\w.]*\.(?=[A-Za-z_])", "", " | ".join(names)).replace("NoneType", "None")[:200]


def of(hint: Any, encode: Callable[[object], object], levels: int = 6) -> Form:
    forms = [_of_option(it, encode, levels - 1) for it in options_of(hint)] if levels else ["any"]
    if "any" in forms or "string" in forms:
        return "any" if forms[1:] else forms[0]
    # `1` is a number rather than true.
    return (
        {"one_of": sorted(forms, key=lambda it: (it != "null", it != "int", it == "bool"))} if forms[1:] else forms[0]
    )


def has_objects(form: Form) -> bool:
    """Returns whether a value of this form, or one of its items, can have a type that JSON lacks."""
    return any(it in json.dumps(form) for it in ('"python"', OBJECT))


def has_date_or_enum(hint: Any, levels: int = 6) -> bool:
    kinds = [it if isinstance(it, type) else type(it) for it in options_of(hint) if not get_args(it)]
    inner = [it for option in options_of(hint) for it in get_args(option)] if levels else []
    return any(issubclass(it, (datetime.date, enum.Enum)) for it in kinds) or any(
        has_date_or_enum(it, levels - 1) for it in inner
    )


def _of_option(hint: Any, encode: Callable[[object], object], levels: int) -> Form:
    kind, given = get_origin(hint) or hint, get_args(hint)
    if kind is Literal or isinstance(kind, enum.EnumMeta):
        values = given if kind is Literal else [*hint]
        choices = [(str(getattr(it, "value", it)), it) for it in values]
        choices += [
            (it.name, it) if isinstance(it, enum.Enum) else (json.dumps(it, default=str), it)
            for it in values
            if type(it) is not str
        ]
        return {"choice": [[text, encode(it)] for text, it in choices]} if len(values) <= 200 else OTHER
    if kind is Any or not isinstance(kind, type):
        return "any"
    if kind in _PLAIN or kind in _OF_PYTHON:
        return _PLAIN.get(kind) or {"python": [_OF_PYTHON[kind]] * 2}
    inner = [of(it, encode, levels) for it in given if it is not ...] or ["any"]
    if kind in (dict, collections.abc.Mapping):
        return {"dict": inner[-1]} if inner[0] in ("string", "any") else OTHER
    if kind in (tuple, set, frozenset):
        is_fixed = kind is tuple and given and given[-1] is not ...
        return {"python": [kind.__name__, {"items": inner} if is_fixed else {"list": inner[0]}]}
    return {"list": inner[0]} if kind in _LISTS else "any" if kind is object else OTHER


def read(form: Form, text: str) -> Any:
    """Returns JSON.

    Raises:
        ValueError: The string is not a value of this type.
    """
    if isinstance(form, str):
        return _read_plain(form, text)
    ((kind, inner),), word = form.items(), text.strip()
    if kind == "python":
        place = {IS_PLACE: True} if inner[1] == "path" and text.startswith("/") else {}
        return {OBJECT: {"type": inner[0], "value": read(inner[1], text), **place}}
    if kind == "dict" and word.startswith("{") and _json(word) is not None:
        parts = _written(word[1:-1])
        return {_json(key): _read_item(inner, it) for key, it in zip(parts[::2], parts[1::2])}
    if kind in ("list", "items"):
        items = _items(word)
        if kind == "list" or len(items) == len(inner):
            return [*map(_read_item, [inner] * len(items) if kind == "list" else inner, items)]
    for option in inner if kind in ("choice", "one_of") else ():
        with suppress(ValueError):
            if kind == "one_of" or option[0] == word:
                return read(option, text) if kind == "one_of" else option[1]
    raise ValueError(text)


def _read_plain(form: str, text: str) -> Any:
    word = text.strip()
    if form == "any":
        with suppress(ValueError):
            return _json(word)
    if form in ("any", "string") or (form == "path" and text and "://" not in text):
        return text
    if form == "null" and word.lower() in ("null", "none"):
        return None
    if form == "bool" and word.lower() in _TRUTHS:
        return _TRUTHS[word.lower()]
    if form == "int" and re.fullmatch("[-+]?[0-9]+", word) and -(1 << 63) <= int(word) < 1 << 63:
        return int(word)
    if form == "float" and word.isascii() and "_" not in word and math.isfinite(float(word)):
        return float(word)
    if form == "date" and re.fullmatch(_DATE, word):
        return datetime.date.fromisoformat(word).isoformat()
    if form == "datetime" and re.fullmatch(_DATE + r"([T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[-+]\d\d:\d\d)?)?", word):
        # Python 3.10 needs six digits.
        word = re.sub(r"\.\d+", lambda it: it[0].ljust(7, "0")[:7], word)
        return datetime.datetime.fromisoformat(word.replace("Z", "+00:00")).isoformat()
    raise ValueError(text)


def _json(text: str) -> Any:
    return json.loads(text, parse_constant=int)


def _written(inside: str) -> list[str]:
    """Returns the source of each part of a valid list or object."""
    parts = []
    while inside := inside.lstrip(",: \t\r\n"):
        end = json.JSONDecoder().raw_decode(inside)[1]
        parts.append(inside[:end])
        inside = inside[end:]
    return parts


def _items(text: str) -> list[str]:
    if text[:1] + text[-1:] in ("[]", "()"):
        _json(f"[{text[1:-1].rstrip(', ')}]")
        return _written(text[1:-1])
    if text.startswith(("[", "{")):
        raise ValueError(text)
    return [it.strip() for it in text.split(",") if it.strip()]


def _read_item(form: Form, written: str) -> Any:
    if written.startswith('"'):
        with suppress(ValueError):
            written = _json(written)
            if not has_stray_text(form, written):
                return written
    return read(form, written)


def has_stray_text(form: Form, value: object) -> bool:
    """Returns whether a value or its items have a string in place of another type."""
    ((kind, inner),) = {form: None}.items() if isinstance(form, str) else form.items()
    parts: Any = inner
    if isinstance(value, str):
        if kind in ("choice", "one_of"):
            return all(it[1] != value if kind == "choice" else has_stray_text(it, value) for it in parts)
        return kind not in ("any", "string")
    if isinstance(value, list) and kind == "one_of":
        return parts[:-1] == ["null"] and has_stray_text(parts[1], value)
    return isinstance(value, list) and kind == "list" and any(has_stray_text(parts, it) for it in value)
