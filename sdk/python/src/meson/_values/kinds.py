"""Describes what a value is beyond its JSON, and makes it that again. `typed` keeps these descriptions.

    {"type": "tuple", "class": "shapes:Point"}           also `list` and `dict`; only a subclass has `class`
    {"type": "dict", "keys": "json"}                     what the keys are; several kinds have commas between them
    {"type": "numpy", "dtype": "<f4"}                    a single number or string
    {"type": "pickle", "value": ...}                     any other subclass of a number or string, or a tensor
    {"type": "date"}                                     a parameter; `objects` reads it

A reader that lacks a class or its package gets the plain value, as other languages do.
"""

from __future__ import annotations

import json
from contextlib import suppress
from importlib import import_module
from typing import TYPE_CHECKING, Any

from .. import MesonError
from . import objects, pickles
from .forms import OBJECT, is_a

if TYPE_CHECKING:
    from .encoding import Encoder

_CONTAINERS = {"tuple": tuple, "list": list, "dict": dict}
_TEXT, _JSON = "str", "json"


def describe(encoder: Encoder, value: Any, has_text_keys: bool) -> dict[str, Any]:
    """Returns nothing if the JSON has it all, or if the rest cannot leave this process.

    `has_text_keys`: the value has become an object of JSON.
    """
    name = next((name for name, base in _CONTAINERS.items() if isinstance(value, base)), "")
    if not name:
        if is_a(value, "numpy", "generic"):
            return {"type": "numpy", "dtype": _dtype(value)}
        with suppress(MesonError):
            return dict(objects.pickled(encoder, value)[OBJECT])
        return {}
    kind: dict[str, Any] = {}
    keys = [*map(_kind_of_key, value)] if name == "dict" and has_text_keys else []
    if set(keys) - {_TEXT}:
        kind["keys"] = keys[0] if len(set(keys)) == 1 else ",".join(keys)
    if type(value) not in _CONTAINERS.values() and pickles.is_global(type(value)):
        with suppress(MesonError):
            kind.update(_subclass(encoder, value))
    return {"type": name, **kind} if kind or name == "tuple" else {}


def _subclass(encoder: Encoder, value: Any) -> dict[str, Any]:
    state = dict(getattr(value, "__dict__", {}))
    if is_a(value, "collections", "defaultdict"):
        state["default_factory"] = value.default_factory
    more = {"state": encoder.encode(state, True)} if state else {}
    return {**objects.class_of(encoder, value), **more}


def _dtype(value: Any) -> str:
    # The length is no part of the type of a string.
    return str(value.dtype.kind if value.dtype.kind in "US" else value.dtype.str)


def _kind_of_key(key: object) -> str:
    return _TEXT if type(key) is str else _dtype(key) if is_a(key, "numpy", "generic") else _JSON


def _key(text: str, kind: str) -> object:
    value = text if kind in (_TEXT, "U") else json.loads(text)
    return value if kind in (_TEXT, _JSON) else _of_numpy(value, kind)


def _of_numpy(value: object, dtype: str) -> object:
    try:
        return import_module("numpy").dtype(dtype).type(value)
    except ImportError:
        return value


def convert(value: Any, kind: dict[str, Any]) -> object:
    """Returns a decoded value as its kind. The fields of the kind are decoded too."""
    name = kind["type"]
    if name == "numpy":
        return _of_numpy(value, kind["dtype"])
    if name == "pickle":
        with suppress(MesonError, RuntimeError):
            return pickles.load(kind)
        return value
    if name not in _CONTAINERS:
        return objects.restore({"value": value, **kind}, {})
    if "keys" in kind:
        kinds = kind["keys"].split(",")
        value = {_key(key, it): value[key] for key, it in zip(value, kinds * len(value) if len(kinds) == 1 else kinds)}
    base = _CONTAINERS[name]
    if "class" in kind:
        with suppress(ImportError, AttributeError):
            return _instance(objects.find_class(kind), base, value, kind.get("state", {}))
    return base(value)


def _instance(kind: Any, base: Any, content: Any, state: dict[str, object]) -> object:
    """Creates an object without its constructor, as `pickle` does."""
    if base is tuple:
        try:
            value = tuple.__new__(kind, content)
        except TypeError:
            # The tuples of extensions, like `torch.Size`.
            value = kind(content)
    elif base is list:
        value = kind.__new__(kind)
        list.extend(value, content)
    else:
        value = kind.__new__(kind)
        for key, item in content.items():
            value[key] = item
    for name, item in state.items():
        object.__setattr__(value, name, item)
    return value
