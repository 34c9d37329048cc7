"""The special keys and the kinds of files in the JSON of a value. `encoding` explains them."""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FILE, FLOAT, OBJECT = "$file", "$float", "$python"
# Beside FILE: what a coordinator must know of the content, and a pointer to a part of the content.
OUTLINE, PART = "$outline", "$part"
# The result of `batches`: lists that together are one list. See crates/core/src/expression/long.rs.
LISTS = "$lists"
# A reference to the results of a loop. See crates/core/src/run/gathered.rs.
RESULTS = "$results"

JSON, TABLE, ARRAY, PICKLE = KINDS = ("value.json", "table.parquet", "array.npy", "value.pickle")
# The JSON in the folder of a long value with files. See crates/executor/src/task/parts.rs.
IN_FOLDER = "value.meson.json"
# The folder with the types of an artifact in `produces`, beside its JSON.
TYPES_IN_FOLDER = ".meson-types"
# The names of the modules that a promoted value has brought begin with this. See `version_code`.
VERSION_PACKAGE = "_meson_version_"
# In the tag of a path that was the text of a parameter. See `Form::read` in crates/core/src/params/forms.rs.
IS_PLACE = "is_place"
# If a step has returned the path, the tag also has the digest of its content. So the key of a later step has it.
CONTENT = "content"
# The objects for such tags, by their text and digest. Meson passes them on as names, and never as copies.
_places: dict[tuple[str, str], object] = {}
# Their digests, by their addresses.
_contents: dict[int, str] = {}


class Unknown:
    """A value that is only known while the workflow runs. It stays in the JSON as it is."""

    __slots__ = ()


def is_file(value: object) -> bool:
    return isinstance(value, dict) and isinstance(value.get(FILE), str) and value.keys() <= {FILE, OUTLINE, PART}


def content(path: str) -> str:
    """Returns the file with the value, if a folder contains one. Otherwise returns the path."""
    if os.path.isfile(os.path.join(path, IN_FOLDER)):
        return os.path.join(path, IN_FOLDER)
    # An artifact in `produces` has a name without an ending, so its folder contains the file.
    names = [it for it in os.listdir(path) if it != TYPES_IN_FOLDER] if os.path.isdir(path) else []
    if len(names) == 1 and names[0] in [f"{os.path.basename(path)}.{kind}" for kind in KINDS]:
        return os.path.join(path, names[0])
    return path


def is_long(path: str) -> bool:
    """Returns whether a file has the JSON of a value."""
    return os.path.basename(path) == IN_FOLDER or path.endswith(f".{JSON}")


def is_place(value: object) -> bool:
    return id(value) in _contents


def read_place(tag: dict[str, Any]) -> object:
    from pathlib import Path

    path, content = Path(tag["value"]), tag.get(CONTENT, "")
    place = _places.setdefault((os.fspath(path), content), path)
    _contents[id(place)] = content
    return place


def place_tag(place: os.PathLike[str], content: str = "") -> dict[str, Any]:
    """Without `content`, the tag has the digest with which the place has arrived."""
    content = content or _contents[id(place)]
    return {"type": "path", "value": os.fspath(place), IS_PLACE: True, **({CONTENT: content} if content else {})}


def place_as_file(value: Any) -> Any:
    """Returns JSON with a file in place of the tag of a place, for a step that needs its content."""
    fields = value if isinstance(value, dict) else {}
    tag = fields.get(OBJECT) or {"value": fields.get("$value"), **fields.get("$types", {}).get("", {})}
    return {FILE: tag["value"]} if isinstance(tag, dict) and tag.get(IS_PLACE) else value


def is_a(value: object, module: str, name: str) -> bool:
    """Checks a type without importing its module."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def is_unicode(text: str) -> bool:
    """Returns whether JSON can contain a text. The names of files can have other characters."""
    try:
        return text.isascii() or bool(text.encode())
    except UnicodeEncodeError:
        return False
