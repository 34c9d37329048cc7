"""The types that JSON lacks, beside the JSON of a value: `{"$value": [28, 28], "$types": {"": {"type": "tuple"}}}`.

Expressions and other languages get only `$value`.
crates/core/src/expression/typed.rs has the format, and `kinds` the types.
"""

from __future__ import annotations

import json
import os

from .forms import FILE, OBJECT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    # The kinds of the parts of a value, by their JSON pointers.
    Types = dict[str, Any]

VALUE, TYPES = "$value", "$types"
# The step of a pointer that stands for all items.
ALL = "~"
# The JSON of more types is a file.
_INLINE_BYTES = 1 << 10


def is_typed(value: object) -> bool:
    return isinstance(value, dict) and len(value) == 2 and VALUE in value and TYPES in value


def wrap(value: Any, types: Types) -> Any:
    return {VALUE: value, TYPES: types} if types else value


def opened(value: Any) -> tuple[Any, Types]:
    """Returns a value without the types at its top, and these types."""
    return (value[VALUE], value[TYPES]) if is_typed(value) else (value, {})


def _is_flat(value: object) -> bool:
    return not isinstance(value, (list, dict)) or (isinstance(value, list) and not {list, dict} & set(map(type, value)))


def plain(value: Any) -> Any:
    """Returns JSON without types."""
    if _is_flat(value):
        return value
    if is_typed(value):
        return plain(value[VALUE])
    return [*map(plain, value)] if isinstance(value, list) else {key: plain(it) for key, it in value.items()}


def for_batches(inputs: dict[str, Any]) -> dict[str, Any]:
    """Returns inputs without types. Only a path from a parameter stays one, because `batches` reads its content."""
    value, types = opened(inputs.get("items"))
    kind = types.get("", {})
    return {**plain(inputs), **({"items": {OBJECT: {"value": value, **kind}}} if kind.get("type") == "path" else {})}


def escaped(key: object) -> str:
    return str(key).replace("~", "~0").replace("/", "~1")


def part(value: Any, types: Types, key: object) -> Any:
    """Gives the part with this key or index its share of the types of the whole."""
    step = f"/{escaped(key)}"
    return wrap(value, {**types, "at": types["at"] + step} if "at" in types else _below(types, step))


def _below(types: Types, pointer: str) -> Types:
    for step in pointer.split("/")[1:]:
        paths = ((path.split("/"), kind) for path, kind in types.items())
        types = {"/".join(["", *path[2:]]): kind for path, kind in paths if path[1:2] in ([step], [ALL])}
    return types


def items(value: Any) -> Any:
    """Returns a list whose items have their own types. Any other value stays as it is."""
    inner, types = opened(value)
    if not types or not isinstance(inner, list):
        return inner
    types = read(types)
    by_step: dict[str, Types] = {}
    for path, kind in types.items():
        step, slash, rest = path[1:].partition("/")
        by_step.setdefault(step if path else "/", {})[slash + rest] = kind
    return [wrap(it, by_step.get(str(index)) or by_step.get(ALL, {})) for index, it in enumerate(inner)]


def read(types: Types, folder: str = "") -> Types:
    """Returns the types themselves, if they are in a file."""
    if "at" not in types:
        return types
    from .long import load

    return _below(load(os.path.join(folder, types["stored"][FILE])), types["at"])


def at_top(value: Any) -> tuple[Any, Types]:
    """Returns JSON without types, and all its types. Those inside the tag of an object stay there."""
    if _is_flat(value):
        return value, {}
    if is_typed(value):
        inner, types = at_top(value[VALUE])
        return inner, {**types, **read(value[TYPES])}
    pairs = value.items() if isinstance(value, dict) else enumerate(value)
    parts = {key: (it, {}) if key == OBJECT else at_top(it) for key, it in pairs}
    each = [it[1] for it in parts.values()]
    if len(each) > 1 and all(it == each[0] for it in each):
        types = {f"/{ALL}{path}": kind for path, kind in each[0].items()}
    else:
        types = {f"/{escaped(key)}{path}": kind for key, it in parts.items() for path, kind in it[1].items()}
    found = {key: it[0] for key, it in parts.items()}
    return found if isinstance(value, dict) else [*found.values()], types


def shortened(types: Types, new_path: Callable[[str], str], limit: int = _INLINE_BYTES) -> Types:
    """Returns types that fit beside a value, or else a reference to a new file with them."""
    if "at" in types or (len(types) < limit and len(json.dumps(types)) <= limit):
        return types
    from .long import write_with_files

    return {"stored": {FILE: write_with_files("types", types, new_path)}, "at": ""}


def store(name: str, value: object, new_path: Callable[[str], str]) -> dict[str, Any]:
    """Writes a long value to a file. Returns the reference, with the types beside it."""
    from . import long

    value, types = opened(value)
    value, inner = at_top(value)
    types = shortened({**inner, **read(types)} if inner else types, new_path)
    return dict(wrap(long.store(name, value, new_path), types))


def applied(value: Any, types: Types, convert: Callable[[Any, Any], object]) -> Any:
    """Converts the parts of a decoded value to their kinds, the innermost first."""
    # A node has the nodes of its parts by their steps, and its own kind for the key None.
    tree: dict[str | None, Any] = {}
    for path, kind in types.items():
        node = tree
        for step in path.split("/")[1:]:
            node = node.setdefault(step, {})
        node[None] = kind
    return _applied(value, tree, convert)


def _applied(value: Any, node: dict[str | None, Any], convert: Callable[[Any, Any], object]) -> Any:
    for step, inner in node.items():
        if step is None:
            continue
        is_list = isinstance(value, list)
        if step == ALL:
            keys: Any = range(len(value)) if is_list else [*value]
        else:
            keys = [int(step) if is_list else step.replace("~1", "/").replace("~0", "~")]
        for key in keys:
            value[key] = _applied(value[key], inner, convert)
    return convert(value, node[None]) if None in node else value
