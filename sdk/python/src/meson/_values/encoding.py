"""Converts the values of Python to JSON with files, and back.

JSON stays as it is. Tuples become lists, simple keys become texts, and `typed` notes what they were.
Other values become objects with a special key:

    {"$file": PATH}              a file or folder; `values` lists the kinds of files
    {"$float": "nan"}            also `inf` and `-inf`
    {"$python": {"type": ...}}   any other object; see `objects`
"""

from __future__ import annotations

import os

from .. import MesonError
from . import typed
from .forms import (
    ARRAY,
    FILE,
    FLOAT,
    OBJECT,
    PART,
    PICKLE,
    RESULTS,
    TABLE,
    TYPES_IN_FOLDER,
    Unknown,
    content,
    is_a,
    is_file,
    is_long,
    is_unicode,
    place_tag,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

# Python reads deeper values only until its stack is full.
MAX_DEPTH = 200
# The integers that expressions have.
_INTEGERS = range(-(1 << 63), 1 << 64)
_INFINITY = float("inf")


class Pickle:
    """Marks an object that Meson stores with `pickle`. Only the same version of Python can read it."""

    def __init__(self, value: object) -> None:
        self.value = value


class Encoder:
    """Converts one value. `new_path` returns an unused path for the name of a file.

    Without `keeps_types`, it writes what other languages see, for programs and for a definition in format 1.
    """

    def __init__(
        self, name: str, new_path: Callable[[str], str], is_output: bool = False, keeps_types: bool = False
    ) -> None:
        self._keeps_types, self._has_types = keeps_types, False
        self._name = name
        self._is_output = is_output
        self._new_path = new_path
        # The references to files in the result.
        self.files: list[dict[str, Any]] = []
        # The modules and names of the classes and functions that a reader needs.
        self.code: set[tuple[str, str]] = set()
        # The paths of the code that versions have brought, by its content.
        self.archives: dict[bytes, str] = {}
        self.depth = 0
        # The addresses of the values around the current one.
        self._open: set[int] = set()

    def whole(self, value: object, exact: bool = False) -> Any:
        """Returns JSON that has all its types at the top."""
        encoded = self.encode(value, exact)
        if not self._has_types:
            return encoded
        encoded, types = typed.at_top(encoded)
        return typed.wrap(encoded, typed.shortened(types, self._new_path))

    def with_kind(self, encoded: Any, value: object) -> Any:
        """Adds to the JSON of a value what it lacks."""
        if not self._keeps_types:
            return encoded
        if type(value) is tuple:
            kind = {"type": "tuple"}
        else:
            from .kinds import describe

            kind = describe(self, value, isinstance(encoded, dict) and OBJECT not in encoded)
        self._has_types |= bool(kind)
        return typed.wrap(encoded, {"": kind} if kind else {})

    def encode(self, value: Any, exact: bool = False) -> Any:
        """Returns JSON. With `exact`, only Python reads it, so tuples, keys and subclasses become objects too.

        Raises:
            MesonError: Meson cannot store the value.
        """
        kind = type(value)
        if value is None or kind is bool or (kind is int and value in _INTEGERS):
            return value
        if kind is float:
            return value if -_INFINITY < value < _INFINITY else {FLOAT: repr(value)}
        if (kind is str and is_unicode(value)) or isinstance(value, Unknown):
            return value
        if id(value) in self._open:
            raise MesonError(f"a {kind.__name__} in it contains itself; remove the circle, or use meson.pickle()")
        if len(self._open) >= MAX_DEPTH:
            raise MesonError(f"it is more than {MAX_DEPTH} levels deep; make it flat, or write it to a file")
        self._open.add(id(value))
        self.depth = max(self.depth, len(self._open))
        try:
            return self._composite(value, exact)
        finally:
            self._open.remove(id(value))

    def _composite(self, value: Any, exact: bool) -> Any:
        kind = type(value)
        if kind is list or (not exact and isinstance(value, (list, tuple)) and not is_a(value, "enum", "Enum")):
            items = list(value) if _are_plain(value) else [self.encode(item, exact) for item in value]
            return items if kind is list else self.with_kind(items, value)
        if kind is dict or (not exact and isinstance(value, dict) and kind.__module__ == "collections"):
            fields = self.fields(value, exact)
            if fields is not None:
                return fields if kind is dict and {str} >= set(map(type, value)) else self.with_kind(fields, value)
        elif isinstance(value, Pickle):
            from .pickles import write_with_version

            return self.write(PICKLE, lambda path: write_with_version(self, value.value, path))
        from .objects import encode

        return encode(self, value, exact)

    def fields(self, value: dict[Any, Any], exact: bool) -> dict[str, Any] | None:
        """Returns a dict as an object of JSON. `None`: its keys cannot be texts without a loss."""
        keys = [key if type(key) is str else None if exact else _key(key) for key in value]
        texts = [key for key in keys if key is not None and is_unicode(key)]
        if len(set(texts)) < len(keys) or OBJECT in texts or texts in ([FLOAT], [RESULTS]):
            return None
        if len(texts) == 2 and {typed.VALUE, typed.TYPES} == set(texts):
            return None
        if exact and {"$artifact", "$external"}.intersection(texts):
            return None
        fields = {key: self.encode(item, exact) for key, item in zip(texts, value.values())}
        if is_file(fields):
            return self.file(fields[FILE])
        return fields

    def file(self, path: str | os.PathLike[str]) -> dict[str, Any]:
        if "MESON_SCRATCH" in os.environ:
            from .container import readable

            path = readable(path, self._new_path)
        self.files.append({FILE: os.path.abspath(path)})
        return self.files[-1]

    def place(self, place: os.PathLike[str], has_content: bool) -> dict[str, Any]:
        """Returns the tag of a place.

        Only an output gets a new digest: the calls of a dynamic function must not change in a replay.
        """
        from .content import digest_of

        return place_tag(place, digest_of(os.fspath(place)) if has_content and self._is_output else "")

    def new_path(self, ending: str) -> str:
        return self._new_path(f"{self._name}.{ending}")

    def write(self, ending: str, write: Callable[[str], object]) -> dict[str, Any]:
        """Returns the reference to a new file."""
        path = self.new_path(ending)
        write(path)
        return self.file(path)


def _are_plain(items: list[Any] | tuple[Any, ...]) -> bool:
    """Returns whether a long list is JSON already. This is much faster than a call for each item."""
    kinds = set(map(type, items)) if len(items) > 16 else None
    if kinds == {float}:
        return bool(-_INFINITY < sum(items) < _INFINITY)
    if kinds == {int}:
        return min(items) in _INTEGERS and max(items) in _INTEGERS
    return kinds == {str} and all(map(is_unicode, items))


def _key(key: Any) -> str | None:
    """Returns the text that JSON has for a number, a boolean or None."""
    import json

    if is_a(key, "numpy", "generic") and key.dtype.kind in "biufU":
        key = key.item()
    return key if type(key) is str else json.dumps(key) if key is None or type(key) in (bool, int, float) else None


def decode(value: Any, table: str = "", folder: str = "") -> Any:
    """Returns the value for JSON, with the content of its files. Their paths are relative to `folder`.

    `table` is the library for tables; see `tables.read`.
    """
    if isinstance(value, list):
        if len(value) > 16 and not {dict, list} & set(map(type, value)):
            return list(value)
        return [decode(item, table, folder) for item in value]
    if not isinstance(value, dict):
        return value
    if is_file(value):
        return _read_file(os.path.join(folder, value[FILE]), table, value.get(PART, ""))
    if typed.is_typed(value):
        types = decode(typed.read(value[typed.TYPES], folder), table, folder)
        return typed.applied(decode(value[typed.VALUE], table, folder), types, _as_kind)
    if len(value) == 1 and value.get(FLOAT) in ("nan", "inf", "-inf"):
        return float(value[FLOAT])
    fields = {key: decode(item, table, folder) for key, item in value.items()}
    if isinstance(fields.get(OBJECT), dict) and "type" in fields[OBJECT]:
        from .objects import restore

        return restore(fields.pop(OBJECT), fields)
    return fields


def _as_kind(value: Any, kind: dict[str, Any]) -> object:
    # The module takes time to import, and most kinds are this one.
    if kind == {"type": "tuple"}:
        return tuple(value)
    from .kinds import convert

    return convert(value, kind)


def _read_file(path: str, table: str, pointer: str) -> object:
    path = content(path)
    name = path if os.path.isfile(path) else ""
    if is_long(name):
        import json

        with open(path, encoding="utf-8") as file:
            value, types = json.load(file), os.path.join(os.path.dirname(path), TYPES_IN_FOLDER)
        if os.path.isdir(types):
            value = typed.wrap(value, {"stored": {FILE: TYPES_IN_FOLDER}, "at": ""})
        return decode(value, table, os.path.dirname(path))
    if name.endswith((f".{TABLE}", f".{ARRAY}")):
        from . import tables

        keys = [key.replace("~1", "/").replace("~0", "~") for key in pointer.split("/")[1:]]
        return tables.read(path, table, keys) if name.endswith(TABLE) else tables.read_array(path, keys)
    if name.endswith(f".{PICKLE}"):
        from .pickles import read_with_version

        return read_with_version(path)
    from pathlib import Path

    return Path(path)
