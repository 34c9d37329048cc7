"""The values that JSON does not have: `{"$python": {"type": "date", "value": "2026-12-01"}}`.

Common types have a form that people and other languages can read. Dataclasses, models of pydantic and subclasses of
dict have their fields beside the key, so that expressions can select them. All other objects are pickled.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any

from .. import MesonError
from . import pickles
from .forms import IS_PLACE, OBJECT, is_a, is_place, is_unicode, read_place

if TYPE_CHECKING:
    from .encoding import Encoder

# The argument of a function that must have its default.
DEFAULT = {OBJECT: {"type": "default"}}
NO_VALUE = object()


def _tagged(kind: str, value: object) -> dict[str, Any]:
    return {OBJECT: {"type": kind, "value": value}}


def encode(encoder: Encoder, value: Any, exact: bool) -> Any:
    """Returns JSON for a value that is none of its types."""
    if is_a(value, "enum", "Enum") and pickles.is_global(type(value)):
        return {OBJECT: {"type": "enum", **class_of(encoder, value), "value": encoder.encode(value.value, True)}}
    for convert in (_built_in, _path, _data, _with_fields):
        converted = convert(encoder, value, exact)
        if converted is not NO_VALUE:
            return converted
    return pickled(encoder, value)


def pickled(encoder: Encoder, value: object) -> dict[str, Any]:
    return {OBJECT: {"type": "pickle", "class": type(value).__name__, **pickles.dump(encoder, value, _travels)}}


def _built_in(encoder: Encoder, value: Any, exact: bool) -> Any:
    kind = type(value)
    name = f"{kind.__module__}.{kind.__name__}"
    if kind is int:
        # Python refuses to convert long decimal numbers.
        return _tagged("int", str(value) if value.bit_length() < 2048 else hex(value))
    if kind is dict or (not exact and isinstance(value, dict) and kind.__module__ == "collections"):
        pairs = _tagged("dict", [[encoder.encode(key, True), encoder.encode(it, exact)] for key, it in value.items()])
        return pairs if kind is dict else encoder.with_kind(pairs, value)
    if kind in (tuple, set, frozenset):
        items = [encoder.encode(item, True) for item in value]
        # Equal sets must give equal JSON, so that cached steps are reused.
        return _tagged(kind.__name__, items if kind is tuple else sorted(items, key=repr))
    if kind is bytes and len(value) <= pickles.INLINE_BYTES:
        return _tagged("bytes", pickles.to_text(value))
    if name in ("decimal.Decimal", "uuid.UUID"):
        return _tagged(kind.__name__.lower(), str(value))
    if name in ("datetime.date", "datetime.datetime", "datetime.time") and _has_plain_zone(value):
        return _tagged(kind.__name__, value.isoformat())
    return NO_VALUE


def _has_plain_zone(time: Any) -> bool:
    """Returns whether the form of ISO 8601 has everything about a time."""
    zone = getattr(time, "tzinfo", None)
    return not getattr(time, "fold", 0) and (zone is None or zone is sys.modules["datetime"].timezone.utc)


def _path(encoder: Encoder, value: Any, exact: bool) -> Any:
    if not isinstance(value, os.PathLike):
        return NO_VALUE
    path = os.fsdecode(value)
    has_content = _travels(path) if exact else os.path.exists(path)
    if is_place(value):
        return {OBJECT: encoder.place(value, has_content)}
    if has_content:
        return encoder.file(path)
    if type(value).__name__ in ("PosixPath", "WindowsPath") and is_unicode(path):
        return _tagged("path", path.replace(os.sep, "/"))
    return NO_VALUE


def _travels(path: str) -> bool:
    """Returns whether Meson stores the content of a path in an object. It may also name shared storage."""
    import tempfile

    full = os.path.realpath(path)
    own = [os.getcwd(), tempfile.gettempdir(), os.environ.get("MESON_SANDBOX") or os.getcwd()]
    # A container has another TMPDIR.
    own += ["/tmp"] if "MESON_SCRATCH" in os.environ else []
    is_own = any(full.startswith(os.path.join(os.path.realpath(folder), "")) for folder in own)
    return is_own and os.path.exists(full) and not os.path.join(os.getcwd(), "").startswith(os.path.join(full, ""))


def _data(encoder: Encoder, value: Any, exact: bool) -> Any:
    """Converts tables, arrays and their single numbers."""
    if not hasattr(type(value), "shape"):
        return NO_VALUE
    is_time = getattr(getattr(value, "dtype", None), "kind", "") in ("M", "m", "V")
    # An array without dimensions is not a number: it has a type of its own, and may be masked.
    is_array = is_a(value, "numpy", "ndarray")
    if not (exact or is_time or is_array) and hasattr(type(value), "item") and value.shape == ():
        item = value.item()
        return encoder.with_kind(encoder.encode(item), value) if type(item) is not type(value) else NO_VALUE
    from . import tables

    return tables.write(encoder, value) or NO_VALUE


def _with_fields(encoder: Encoder, value: Any, exact: bool) -> Any:
    kind = type(value)
    if not exact and isinstance(value, (int, float, str)) and kind not in (int, float, str):
        base = next(base for base in (int, float, str) if isinstance(value, base))
        return encoder.with_kind(encoder.encode(str.__str__(value) if base is str else base(value)), value)
    is_model = is_a(value, "pydantic.main", "BaseModel") or is_a(value, "pydantic.v1.main", "BaseModel")
    fields: Any
    state: dict[str, Any] = {}
    if is_model:
        state = dict(value.__getstate__())
        form, fields = "model", state.pop("__dict__")
    elif isinstance(value, dict) and not exact and _is_plain_dict(value):
        form, fields = "mapping", value
    elif hasattr(kind, "__dataclass_fields__") and _is_plain_dataclass(kind):
        slots = {name: getattr(value, name) for name in kind.__dataclass_fields__ if _is_slot(kind, name, value)}
        form, fields = "dataclass", {**slots, **getattr(value, "__dict__", {})}
    else:
        return NO_VALUE
    if not pickles.is_global(kind):
        return encoder.encode(dict(value)) if form == "mapping" else NO_VALUE
    encoded = encoder.fields(fields, form != "mapping")
    if encoded is None:
        return NO_VALUE
    if form == "mapping" and set(map(type, value)) - {str}:
        return encoder.with_kind(encoded, value)
    tag = {"type": form, **class_of(encoder, value)}
    return {**encoded, OBJECT: {**tag, "state": encoder.encode(state, True)} if state else tag}


def _is_plain_dict(value: dict[Any, Any]) -> bool:
    """Returns whether a subclass of dict has no state apart from its items."""
    try:
        state = object.__getattribute__(value, "__dict__")
    except AttributeError:
        state = {}
    return not is_a(value, "collections", "defaultdict") and not any(state.values())


def _is_plain_dataclass(kind: type) -> bool:
    """Returns whether the attributes are the whole state."""
    bases = kind.__mro__[:-1]
    is_special = any(name in vars(base) for base in bases for name in ("__reduce__", "__reduce_ex__", "__new__"))
    state = getattr(kind, "__setstate__", None)
    return not is_special and getattr(state, "__module__", "dataclasses") == "dataclasses"


def _is_slot(kind: type, name: str, value: object) -> bool:
    return type(getattr(kind, name, None)).__name__ == "member_descriptor" and hasattr(value, name)


def class_of(encoder: Encoder, value: object) -> dict[str, Any]:
    """Returns the fields of a tag by which a reader finds the class of a value."""
    if brought := pickles.in_version(type(value)):
        archive = brought[0]
        if archive not in encoder.archives:
            encoder.archives[archive] = encoder.new_path("code.zip")
            with open(encoder.archives[archive], "wb") as file:
                file.write(archive)
        return {"class": ":".join(brought[1:]), "code": encoder.file(encoder.archives[archive])}
    name = pickles.name_of(type(value))
    encoder.code.add(name)
    return {"class": ":".join(name)}


def _from_text(module: str, name: str, parse: str = "") -> Callable[[str], object]:
    def read(text: str) -> object:
        kind = pickles.find(module, name)
        # Python 3.10 does not know Z, with which the times of coordinators end.
        return getattr(kind, parse)(text.replace("Z", "+00:00")) if parse else kind(text)

    return read


_READERS: dict[str, Callable[[Any], object]] = {
    "bytes": pickles.from_text,
    "date": _from_text("datetime", "date", "fromisoformat"),
    "datetime": _from_text("datetime", "datetime", "fromisoformat"),
    "decimal": _from_text("decimal", "Decimal"),
    "dict": dict,
    "frozenset": frozenset,
    "int": lambda text: int(text, 0),
    "path": _from_text("pathlib", "Path"),
    "set": set,
    "time": _from_text("datetime", "time", "fromisoformat"),
    "tuple": tuple,
    "uuid": _from_text("uuid", "UUID"),
}


def find_class(tag: dict[str, Any]) -> Any:
    """Returns the class for the decoded result of `class_of`."""
    with pickles.with_code(tag["code"].read_bytes()) if "code" in tag else nullcontext():
        return pickles.find(*tag["class"].split(":"))


def restore(tag: dict[str, Any], fields: dict[str, Any]) -> object:
    """Returns the object for a tag and the fields beside it. Their own values are restored already."""
    if "code" in tag:
        with pickles.with_code(tag.pop("code").read_bytes()):
            return restore(tag, fields)
    form = tag["type"]
    if form == "versioned_pickle":
        return pickles.read_with_version(tag["value"])
    if tag.get(IS_PLACE):
        return read_place(tag)
    if form in _READERS:
        return _READERS[form](tag["value"])
    if form == "pickle":
        return pickles.load(tag)
    if form not in ("enum", "mapping", "model", "dataclass"):
        raise MesonError(f"cannot read a value of the type {form}: a later release wrote it; update Meson")
    try:
        kind = pickles.find(*tag["class"].split(":"))
    except (ImportError, AttributeError) as error:
        if form == "mapping":
            return fields
        raise pickles.missing(tag["class"], error) from None
    if form == "enum":
        return kind(tag["value"])
    value = kind.__new__(kind)
    if form == "model":
        value.__setstate__({**tag["state"], "__dict__": fields})
    for name, field in fields.items():
        if form == "mapping":
            value[name] = field
        elif form == "dataclass":
            object.__setattr__(value, name, field)
    return value
