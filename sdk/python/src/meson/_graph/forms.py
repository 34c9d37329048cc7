"""The declared type of a parameter, as `Form` in crates/core/src/definition/param.rs.

Coordinators convert values to it. `read` and `fit` do the same for `local()`; tests/rules/parameters.json checks both.
"""

from __future__ import annotations

import collections.abc
import datetime
import enum
import json
import math
import os
import pathlib
import re
import types
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Literal, Union, get_args, get_origin

from .._values import typed
from .._values.forms import IS_PLACE, OBJECT

Form = Any
# No string can be converted to this type.
OTHER: Form = {"one_of": []}
_PLAIN: dict[object, Form] = {str: "string", int: "int", float: "float", bool: "bool", type(None): "null"}
_OF_PYTHON: dict[object, str] = {
    datetime.date: "date",
    datetime.datetime: "datetime",
    pathlib.Path: "path",
    pathlib.PurePath: "path",
    os.PathLike: "path",
}
_LISTS = (list, collections.abc.Sequence, collections.abc.Iterable, collections.abc.Collection)
_TRUTHS = {**dict.fromkeys(["true", "yes", "on", "1"], True), **dict.fromkeys(["false", "no", "off", "0"], False)}
_WITH_TEXT = ("date", "datetime", "enum", "path", "tuple", "set", "frozenset")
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
    if "any" in forms:
        return "any"
    # A string stays one, and `1` is a number rather than true.
    forms.sort(key=lambda it: (it != "string", it != "null", it != "int", it == "bool"))
    return {"one_of": forms} if forms[1:] else forms[0]


def has_objects(form: Form) -> bool:
    """Returns whether a value of this form, or one of its items, can have a type that JSON lacks."""
    return any(it in json.dumps(form) for it in ('"python"', OBJECT))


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
        return {"choice": [[text, encode(it)] for text, it in choices]}
    if kind is Any or not isinstance(kind, type):
        return "any"
    if kind in _PLAIN or kind in _OF_PYTHON:
        return _PLAIN.get(kind) or {"python": [_OF_PYTHON[kind]] * 2}
    inner = [of(it, encode, levels) for it in given if it is not ...] or ["any"]
    # A `TypedDict` has `__total__`.
    if kind in (dict, collections.abc.Mapping) or hasattr(kind, "__total__"):
        return {"dict": inner[-1]} if inner[0] in ("string", "any") else OTHER
    if kind in (tuple, set, frozenset):
        is_fixed = kind is tuple and given and given[-1] is not ...
        return {"python": [kind.__name__, {"items": inner} if is_fixed else {"list": inner[0]}]}
    if kind in _LISTS:
        return {"list": inner[0]}
    # Only some protocols can be checked.
    with suppress(TypeError):
        return "any" if issubclass(str, kind) or issubclass(kind, str) else OTHER
    return "any"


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
    for items in splits(text) if kind in ("list", "items") else ():
        with suppress(ValueError):
            return [*map(_read_item, _of_items(form, items), items)]
    for option in inner if kind in ("choice", "one_of") else ():
        with suppress(ValueError):
            if kind == "one_of" or option[0] == word:
                return read(option, text) if kind == "one_of" else option[1]
    raise ValueError(text)


def _of_items(form: Form, items: list[Any]) -> list[Form]:
    forms: list[Form] = form["items"] if "items" in form else [form["list"]] * len(items)
    if len(forms) != len(items):
        raise ValueError(items)
    return forms


def fit(form: Form, value: Any) -> Any:
    """Returns JSON with the types of its parts.

    Raises:
        ValueError: It does not fit.
    """
    if isinstance(value, str):
        return value if _allows(form, value) else read(form, value)
    if typed.is_typed(value):
        fit(form, typed.plain(value))
        return value
    if form in ("any", OTHER) or (isinstance(value, dict) and any(key.startswith("$") for key in value)):
        return value
    if isinstance(form, str):
        if _PLAIN.get(type(value)) == form or (form == "float" and type(value) is int):
            return value
        raise ValueError(value)
    ((kind, inner),) = form.items()
    if kind in ("list", "items") and isinstance(value, list):
        return [*map(fit, _of_items(form, value), value)]
    if kind == "dict" and isinstance(value, dict):
        return {key: fit(inner, it) for key, it in value.items()}
    if kind == "python" and isinstance(value, list):
        return {OBJECT: {"type": inner[0], "value": fit(inner[1], value)}}
    if kind == "choice":
        return read(form, json.dumps(value))
    for option in inner if kind == "one_of" else ():
        with suppress(ValueError):
            return fit(option, value)
    raise ValueError(value)


def with_text(value: Any) -> Any:
    """Lets expressions see the text of a date or a path, the value of an enum, and the items of a tuple or set."""
    if isinstance(value, list):
        return [*map(with_text, value)]
    if not isinstance(value, dict):
        return value
    if [*value] == [OBJECT] and value[OBJECT]["type"] in _WITH_TEXT:
        tag = dict(value[OBJECT])
        return typed.wrap(with_text(tag.pop("value")), {"": tag})
    return value if any(key.startswith("$") for key in value) else {key: with_text(it) for key, it in value.items()}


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
    if form == "int" and re.fullmatch("[-+]?[0-9]+", word) and -(1 << 63) <= int(word) < 1 << 64:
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


def splits(text: str) -> list[list[str]]:
    """Returns the ways to divide a text into items, the likeliest first."""
    word = text.strip()
    if word[:1] + word[-1:] in ("[]", "()"):
        with suppress(ValueError):
            _json(f"[{word[1:-1].rstrip().rstrip(',')}]")
            return [_written(word[1:-1])]
        return []
    if word.startswith(("[", "{")) or (word.startswith(("#", "/")) and "\n[" in word and word.endswith("]")):
        return []
    lines, parts = ([it.strip() for it in re.split(separator, word) if it.strip()] for separator in ("[\r\n]", ","))
    if lines[1:]:
        return [lines]
    with suppress(ValueError):
        [*map(float, parts)]
        return [parts]
    return [lines, parts] if "\n" in text else [parts]


def _read_item(form: Form, written: str) -> Any:
    if written.startswith('"'):
        with suppress(ValueError):
            written = _json(written)
            if _allows(form, written):
                return written
    return read(form, written)


def _allows(form: Form, text: str) -> bool:
    """Returns whether a string is a value of this type as it is."""
    if isinstance(form, str):
        return form in ("any", "string")
    return any(it[1] == text for it in form.get("choice", ())) or any(
        _allows(it, text) for it in form.get("one_of", ())
    )
