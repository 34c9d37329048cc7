"""Converts the values of Python to JSON with files, and back.

JSON stays as it is. Tuples become lists, and simple keys become texts. Other values become objects with a special key:

    {"$file": PATH}              a file or folder; `values` lists the kinds of files
    {"$float": "nan"}            also `inf` and `-inf`
    {"$python": {"type": ...}}   any other object; see `objects`
"""

from __future__ import annotations

import os

from .. import MesonError
from .forms import (
    ARRAY,
    FILE,
    FLOAT,
    IN_FOLDER,
    JSON,
    KINDS,
    OBJECT,
    PART,
    PICKLE,
    TABLE,
    Unknown,
    is_a,
    is_file,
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
    """Converts one value. `new_path` returns an unused path for the name of a file."""

    def __init__(self, name: str, new_path: Callable[[str], str], is_output: bool = False) -> None:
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
        self.has_warned = False
        # The addresses of the values around the current one.
        self._open: set[int] = set()

    def encode(self, value: Any, exact: bool = False) -> Any:
        """Returns JSON. With `exact`, also tuples, keys and subclasses keep their types.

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
            return list(value) if _are_plain(value) else [self.encode(item, exact) for item in value]
        if kind is dict or (not exact and isinstance(value, dict) and kind.__module__ == "collections"):
            fields = self.fields(value, exact)
            if fields is not None:
                return fields
        elif isinstance(value, Pickle):
            from ..pickles import write_with_version

            return self.write(PICKLE, lambda path: write_with_version(self, value.value, path))
        from .objects import encode

        return encode(self, value, exact)

    def fields(self, value: dict[Any, Any], exact: bool) -> dict[str, Any] | None:
        """Returns a dict as an object of JSON. `None`: its keys cannot be texts without a loss."""
        keys = [key if type(key) is str else None if exact else _key(key) for key in value]
        texts = [key for key in keys if key is not None and is_unicode(key)]
        if len(set(texts)) < len(keys) or OBJECT in texts or texts == [FLOAT]:
            return None
        if exact and {"$artifact", "$external"}.intersection(texts):
            return None
        if texts != list(value):
            self._warn_about_keys()
        fields = {key: self.encode(item, exact) for key, item in zip(texts, value.values())}
        if is_file(fields):
            return self.file(fields[FILE])
        return fields

    def _warn_about_keys(self) -> None:
        import warnings

        if not self.has_warned:
            self.has_warned = True
            warnings.warn(
                f'the keys of a dict in `{self._name}` become strings, like "0" for 0; to keep them, wrap the dict in '
                "meson.pickle(), or use @workflow(dynamic=True)",
                stacklevel=1,
            )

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

    if is_a(key, "enum", "Enum"):
        return None
    if is_a(key, "numpy", "generic") and key.dtype.kind in "biufU":
        key = key.item()
    if isinstance(key, str):
        return str(key)
    return json.dumps(key) if key is None or isinstance(key, (int, float)) else None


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
    if len(value) == 1 and value.get(FLOAT) in ("nan", "inf", "-inf"):
        return float(value[FLOAT])
    fields = {key: decode(item, table, folder) for key, item in value.items()}
    if isinstance(fields.get(OBJECT), dict) and "type" in fields[OBJECT]:
        from .objects import restore

        return restore(fields.pop(OBJECT), fields)
    return fields


def content(path: str) -> str:
    """Returns the file with the value, if a folder contains one. Otherwise returns the path."""
    if os.path.isfile(os.path.join(path, IN_FOLDER)):
        return os.path.join(path, IN_FOLDER)
    # An artifact in `produces` has a name without an ending, so its folder contains the file.
    names = os.listdir(path) if os.path.isdir(path) else []
    if len(names) == 1 and names[0] in [f"{os.path.basename(path)}.{kind}" for kind in KINDS]:
        return os.path.join(path, names[0])
    return path


def is_long(path: str) -> bool:
    """Returns whether a file has the JSON of a value."""
    return os.path.basename(path) == IN_FOLDER or path.endswith(f".{JSON}")


def _read_file(path: str, table: str, pointer: str) -> object:
    path = content(path)
    name = path if os.path.isfile(path) else ""
    if is_long(name):
        import json

        with open(path, encoding="utf-8") as file:
            return decode(json.load(file), table, os.path.dirname(path))
    if name.endswith((f".{TABLE}", f".{ARRAY}")):
        from . import tables

        keys = [key.replace("~1", "/").replace("~0", "~") for key in pointer.split("/")[1:]]
        return tables.read(path, table, keys) if name.endswith(TABLE) else tables.read_array(path, keys)
    if name.endswith(f".{PICKLE}"):
        from ..pickles import read_with_version

        return read_with_version(path)
    from pathlib import Path

    return Path(path)
