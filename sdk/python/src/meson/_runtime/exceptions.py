"""Carries the exception of a step to the function of a dynamic workflow."""

from __future__ import annotations

import io
import json
import os
import re
from contextlib import suppress
from types import MemberDescriptorType
from typing import Any, AnyStr, NoReturn

from .._values import pickles
from .._values.forms import is_a

# All lines together must fit into `EXCEPTION_BYTES` in crates/core/src/run/limits.rs.
_PICKLE_BYTES, _PARTS_BYTES, _TEXT_BYTES = 60 << 10, 45 << 10, 8 << 10
_CUT = "[... shortened by Meson ...]"


def write(error: Exception) -> None:
    """Writes an exception for the executor, which commits the first line that contains no secret."""
    whole: dict[str, Any] = {}
    with suppress(Exception):
        pickled = _pickled(_parts(error))
        whole.update({"pickle": pickled} if len(json.dumps(pickled)) <= _PICKLE_BYTES else {})
    whole.update(_describe(error, _PARTS_BYTES))
    plain = {"classes": whole["classes"], "parts": {}}
    with suppress(OSError), open(os.path.join(os.environ["MESON_SANDBOX"], "exception"), "w") as file:
        file.writelines(f"{json.dumps(it)}\n" for it in (whole, {**plain, "text": whole["text"]}, plain))


def _pickled(value: object) -> str:
    pickled = io.BytesIO()
    pickles.Pickler(pickled).dump(value)
    # In this encoding, the executor can still find a secret.
    return pickled.getvalue().decode("latin-1")


def _unpickled(text: str) -> Any:
    return pickles.Unpickler(io.BytesIO(text.encode("latin-1"))).load()


def _text(error: BaseException) -> str:
    with suppress(Exception):
        return _shortened(str(error), _TEXT_BYTES)
    return ""


def _shortened(text: AnyStr, room: int) -> AnyStr:
    """Keeps the start and the end of a long string, so that its JSON fits."""
    mark: Any = _CUT if isinstance(text, str) else _CUT.encode()
    short, kept = text, room // 2
    while kept and (len(short) > room or len(json.dumps(_pickled(short))) > room):
        kept = min(kept, len(text) // 2) * 3 // 4
        short = text[:kept] + mark + text[len(text) - kept :]
    return short


def _attributes(error: BaseException) -> dict[str, Any]:
    """Returns its attributes, also those in slots, like `errno`."""
    fields = [
        name for kind in type(error).__mro__ for name, it in vars(kind).items() if isinstance(it, MemberDescriptorType)
    ]
    found = {name: getattr(error, name, None) for name in fields if not name.startswith("__")}
    return {**{name: it for name, it in found.items() if it is not None}, **vars(error)}


def _describe(error: BaseException, room: int) -> dict[str, Any]:
    """Returns its class, its text and each part that can travel. The arguments have their numbers as names."""
    values, parts = {**_attributes(error), **{str(at): it for at, it in enumerate(error.args)}}, {}
    values.update({"__cause__": error.__cause__} if isinstance(error.__cause__, Exception) else {})
    if is_a(error, "urllib.error", "HTTPError"):
        with suppress(Exception):
            # Without a length, the read might never end.
            if int(values["hdrs"]["Content-Length"]) < room:
                values["fp"] = values["file"] = io.BytesIO(values["fp"].read())
    for name, value in values.items():
        with suppress(Exception):
            parts[name] = _part(value, room // 3)
    kept: dict[str, Any] = {}
    for size, name in sorted((len(json.dumps([name, it])), name) for name, it in parts.items()):
        room -= size
        kept.update({name: parts[name]} if room >= 0 else {})
    classes = [pickles.name_of(it) for it in type(error).__mro__ if issubclass(it, Exception)]
    return {"classes": classes, "text": _text(error), "arguments": min(len(error.args), 100), "parts": kept}


def _part(value: Any, room: int) -> object:
    if room > 500 and isinstance(value, Exception):
        return _describe(value, room)
    if room > 500 and isinstance(value, (list, tuple)) and value and all(isinstance(it, Exception) for it in value):
        return [_describe(it, room // len(value)) for it in value]
    return _pickled(_shortened(value, room) if type(value) in (str, bytes) else value)


def _parts(error: Exception) -> object:
    """Returns the state of an exception. `pickle` would pass `args` to a constructor that may expect other ones."""
    kind = type(error)
    if hasattr(kind.__reduce__, "__code__") or not hasattr(kind.__init__, "__code__"):
        return error
    return kind, error.args, vars(error)


def _create(kind: Any, arguments: tuple[object, ...], attributes: dict[str, object]) -> Exception:
    error: Exception = kind.__new__(kind, *arguments)
    next(it for it in kind.__mro__ if it.__module__ == "builtins").__init__(error, *arguments)
    vars(error).update(attributes)
    return error


def read(line: str) -> Exception | None:
    """Returns the exception of `write`. If that is impossible here, it has the nearest class and the same text."""
    return _restore(json.loads(line))


def _restore(form: dict[str, Any]) -> Exception | None:
    text, values = form.get("text", "the message contains a secret"), {}
    for name, part in form.get("parts", {}).items():
        with suppress(Exception):
            values[name] = (
                _unpickled(part)
                if isinstance(part, str)
                else _restore(part)
                if isinstance(part, dict)
                else [*map(_restore, part)]
            )
    count = form.get("arguments")
    arguments = (text,) if count is None else tuple(values.pop(str(at), None) for at in range(count))
    with suppress(Exception):
        parts = _unpickled(form["pickle"])
        error = parts if isinstance(parts, Exception) else _create(*parts)
        # A failure that release 0.4 has stored has no parts.
        if "parts" not in form or _is_sound(_with(error, values), text):
            return error
    for module, name in form["classes"][: None if "parts" in form and not form["classes"][1:] else -1]:
        with suppress(Exception):
            kind = pickles.find(module, name)
            if "parts" not in form:
                return _create(kind, arguments, {})
            error = _assemble(kind, arguments, values)
            return error if _is_sound(error, text) else _assemble(_with_text(kind, text), arguments, values)
    return None


def _assemble(kind: Any, arguments: tuple[object, ...], attributes: dict[str, object]) -> Exception:
    """Creates an exception without its constructor, which may need the lost parts."""
    base: Any = next(it for it in kind.__mro__ if it.__module__ == "builtins")
    is_group = hasattr(base, "exceptions")
    error: Exception = (
        base.__new__(kind, attributes["message"], attributes["exceptions"]) if is_group else base.__new__(kind)
    )
    object.__setattr__(error, "args", arguments)
    return _with(error, attributes)


def _with(error: Exception, attributes: dict[str, object]) -> Exception:
    known = _attributes(error)
    for name, value in attributes.items():
        with suppress(Exception):
            if name not in known or type(known[name]) is int:
                object.__setattr__(error, name, value)
    return error


def _is_sound(error: Exception, text: str) -> bool:
    """Returns whether it has its text, apart from addresses, and a traceback can show it."""
    with suppress(Exception):
        getattr(error, "__notes__", repr(error))
        return len({re.sub("0x[0-9a-f]+", "", it) for it in (_shortened(str(error), _TEXT_BYTES), text)}) == 1
    return False


def _with_text(kind: type, text: str) -> type:
    """Returns a subclass that needs no attributes to print itself."""

    def lost(_: object, name: str) -> NoReturn:
        raise AttributeError(
            f"this {kind.__name__} has no attribute {name!r}; a step sends only those that it can pickle"
        )

    names = {"__module__": kind.__module__, "__qualname__": kind.__qualname__, "__getattr__": lost}
    texts = {"__str__": lambda _: text, "__repr__": lambda _: f"{kind.__name__}({text!r})"}
    own = {"__reduce__": lambda it: (_again, (kind, text, it.args, _attributes(it)))}
    return type(kind.__name__, (kind,), {**names, **texts, **own})


def _again(kind: type, text: str, arguments: tuple[object, ...], attributes: dict[str, object]) -> Exception:
    return _assemble(_with_text(kind, text), arguments, attributes)
