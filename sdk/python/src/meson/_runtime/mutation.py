"""Finds the objects that code has changed in place. Another process has its own copies, so such a change is lost.

Many steps import this module, so it imports almost nothing.
"""

from __future__ import annotations

import json
import os
import sys
from itertools import islice
from types import CodeType, ModuleType

from .. import MesonError
from .._values.forms import is_a, is_file, is_place

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from typing import Any

_PLAIN = frozenset({type(None), bool, int, float, complex, str, bytes})
_MAX_OBJECTS = 2_000
# Of a larger container, table or array, a snapshot has the size and a sample.
_MAX_ITEMS, _FEW_ITEMS = 100_000, 61
# For some later uses, only these changes count: those of files, or those of iterators and random generators.
FILES, STREAMS = "files", "streams"
# The kind of the entry without an argument. Definitions from release 0.6 lack it, and their steps only warn.
RESULT_USED, RESULT_IGNORED = "result used", "result ignored"
# The end of the path of a value that the workflow only prints.
TEXT = "(text)"
# The user of a value that all passes of a loop get.
NEXT_ITERATION = "the next iteration"
_ABSENT = object()


class LostChangeError(MesonError):
    """A change that fails its step. `work` has the changed arguments and the result."""

    work: dict[str, object]


class Snapshot:
    """The state of a value, and of the nearest objects in it. Paths count only if they are `copies`."""

    def __init__(self, value: object, copies: bool = False, items: int = _MAX_ITEMS) -> None:
        self._items = items
        # Each object, a function for its state, and that state.
        self._objects: dict[int, tuple[object, Callable[[], Any], object]] = {}
        queue = [value]
        for it in queue:
            is_shared = hasattr(type(it), "__fspath__") and (not copies or is_place(it))
            if type(it) in _PLAIN or id(it) in self._objects or is_shared:
                continue
            try:
                read, inner = self._reader(it)
                self._objects[id(it)] = it, read, read()
                queue += islice((part for part in inner if type(part) not in _PLAIN), _MAX_OBJECTS - len(queue))
            except Exception:
                # The classes of the user can raise anything, and a check must not fail the step for that.
                continue

    def changed(self) -> list[object]:
        found = []
        for value, read, before in self._objects.values():
            try:
                found += [] if read() == before else [value]
            except Exception:
                found.append(value)
        return found

    def has(self, value: object) -> bool:
        """Returns whether the value is in it. A folder also counts if a file of it is."""
        return id(value) in self._objects or (
            isinstance(value, os.PathLike) and any(it.startswith(os.fspath(value)) for it in self.paths())
        )

    def may_be_cache(self, value: object) -> bool:
        """Returns whether the object of an installed library has only got new attributes, as an image in `save`."""
        _, read, before = self._objects.get(id(value), (None, dict, None))
        return isinstance(before, dict) and "-packages" in _file(type(value)) and before.items() <= read().items()

    def paths(self) -> list[str]:
        return [os.fspath(it) for it, _, _ in self._objects.values() if isinstance(it, os.PathLike)]

    def learned(self) -> list[object]:
        """Returns the present weights and fitted attributes of its objects."""
        return [part for it, _, _ in self._objects.values() for part in _learned(it)]

    def _stride(self, size: int) -> int:
        """Returns the distance between the compared items. All objects together have a limit."""
        # A wide sample would load all pages of a mapped file.
        stride = 1 + size // (max(self._items, _FEW_ITEMS) if size < 20 * _MAX_ITEMS else _FEW_ITEMS)
        self._items -= size // stride // 2
        return stride

    def _reader(self, it: Any) -> tuple[Callable[[], object], Iterable[object]]:
        """Returns a function for the state of one object, and the objects in it."""
        if isinstance(it, (list, tuple, set, dict, bytearray)) or is_a(it, "collections", "deque"):
            stride, parts = self._stride(len(it)), [it, it.values()] if isinstance(it, dict) else [it]
            inner = [*islice(parts[-1], _MAX_OBJECTS)]
            return lambda: (len(it), [_marks([*islice(part, 0, None, stride)]) for part in parts]), inner
        if isinstance(it, os.PathLike):
            return lambda: _files(os.fspath(it)), ()
        if is_a(it, "numpy", "ndarray"):
            stride = self._stride(it.size)
            return lambda: (it.shape, it.flat[::stride].tobytes()), ()
        if is_a(it, "torch", "Tensor"):
            stride = self._stride(it.numel())
            return lambda: repr(it.detach().reshape(-1)[::stride].cpu().double().sum().item()), ()
        if is_a(it, "torch.nn", "Module"):
            return tuple, it.parameters()
        if any(is_a(it, library, name) for library in ("pandas", "polars") for name in ("DataFrame", "Series")):
            stride = self._stride(len(it) * (it.shape[1:] or [1])[0])
            sample = it.iloc[::stride].copy() if is_a(it, "pandas.core.generic", "NDFrame") else it[::stride].clone()
            return lambda: (it.shape, sample.equals(getattr(it, "iloc", it)[::stride])), ()
        if type(it).__module__.startswith("scipy.sparse") and it.format in ("csr", "csc", "coo"):
            # Reading can sort the items in place, and this sum does not depend on their order.
            return lambda: (it.shape, int(it.data.view(f"u{min(it.data.itemsize, 8)}").sum())), ()
        if hasattr(type(it), "__length_hint__"):
            return it.__length_hint__, ()
        if is_a(it, "random", "Random"):
            return it.getstate, ()
        if is_a(it, "numpy.random", "Generator") or is_a(it, "numpy.random", "RandomState"):
            return lambda: repr(it.bit_generator.state if hasattr(it, "bit_generator") else it.get_state()), ()
        if is_a(it, "matplotlib.axes", "Axes") or is_a(it, "matplotlib.figure", "Figure"):
            # Saving a figure changes its attributes, but adds nothing to it.
            return lambda: len(it.get_children()), it.axes if isinstance(it.axes, list) else ()
        if (
            isinstance(it, (type, ModuleType))
            or is_a(it, "logging", "Logger")
            or is_a(it, "matplotlib.artist", "Artist")
        ):
            return tuple, ()
        return _attributes(it)


def _marks(items: list[object]) -> list[object]:
    """Returns plain values as they are, and the addresses of the others."""
    return items if _PLAIN.issuperset(map(type, items)) else [it if type(it) in _PLAIN else (id(it),) for it in items]


def _attributes(value: object) -> tuple[Callable[[], object], Iterable[object]]:
    kind = type(value)
    slots = [name for name in getattr(kind, "__slots__", ()) if not name.startswith("__")]
    is_own = _is_own(kind)

    def every() -> dict[str, object]:
        fields = {
            name: it
            for name, it in getattr(value, "__dict__", {}).items()
            if not hasattr(getattr(kind, name, None), "__get__")
        }
        return {**fields, **{name: getattr(value, name, None) for name in slots}}

    # Properties, the private attributes of libraries, and empty private ones can be caches.
    private = {name for name, it in every().items() if is_own and it is not None and not (type(it) is dict and not it)}

    def fields() -> dict[str, object]:
        found = {name: it for name, it in every().items() if name[0] != "_" or name in private}
        # `eval()` and `train()` of a model only switch its mode.
        return {name: it for name, it in found.items() if name != "training" or type(it) is not bool}

    return lambda: dict(zip(found := fields(), _marks([*found.values()]))), fields().values()


def _file(kind: type) -> str:
    return getattr(sys.modules.get(kind.__module__), "__file__", None) or ""


def _is_own(kind: type) -> bool:
    return "-packages" not in _file(kind) and not _file(kind).startswith(os.path.dirname(os.__file__))


def _learned(value: Any) -> list[object]:
    """Returns the parameters of PyTorch, `weights`, names like `coef_`, and the state of an own class with `fit`."""
    if is_a(value, "torch.nn", "Module"):
        return [*value.parameters()]
    if isinstance(value, dict):
        return [dict.get(value, "weights")]
    if isinstance(value, (type, ModuleType)):
        return []
    is_model = hasattr(type(value), "fit") and _is_own(type(value))
    fields = [(name, it) for name, it in getattr(value, "__dict__", {}).items() if name[0] != "_"]
    return [
        it
        for name, it in fields
        if name.endswith("_")
        or name in ("weight", "weights")
        or (is_model and name != "training" and not _is_stream(it))
    ]


def _files(path: str) -> list[tuple[str, int, int]]:
    below = (os.path.join(folder, it) for folder, _, names in os.walk(path) for it in names if not it.endswith(".pyc"))
    found = [(it, os.lstat(it)) for it in (islice(below, _MAX_OBJECTS) if os.path.isdir(path) else [path])]
    return [(name, it.st_size, it.st_mtime_ns) for name, it in found]


def _has_file(value: Any) -> bool:
    parts = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return is_file(value) or any(map(_has_file, islice(parts, 16)))


def _part(value: Any, path: list[Any]) -> object:
    """Returns a part of a value, or the last object on the path whose parts are unknown, like a table."""
    for key in path[: path.index(None) if None in path else None]:
        items = value if isinstance(value, (dict, list, tuple)) else getattr(value, "__dict__", {})
        if isinstance(items, dict) and key in items:
            value = dict.get(items, key)
        elif isinstance(items, (list, tuple)) and type(key) is int and -len(items) <= key < len(items):
            value = items[key]
        elif isinstance(value, dict) and not hasattr(value, str(key)):
            return _ABSENT
        else:
            break
    return value


def _text(value: object) -> tuple[str, str] | None:
    try:
        return str(value), repr(value)
    except Exception:
        # The classes of the user can raise anything.
        return None


def _is_stream(value: object) -> bool:
    kinds = [("random", "Random"), ("numpy.random", "Generator"), ("numpy.random", "RandomState")]
    return hasattr(type(value), "__next__") or any(is_a(value, *it) for it in kinds)


class _Watched:
    """A part of an argument that the workflow uses again."""

    def __init__(self, arguments: dict[str, object], entry: list[Any], copies: bool) -> None:
        self._arguments = arguments
        self.name, self._path, self.kind, self.user = entry
        is_printed = self._path[-1:] == [TEXT]
        self._path = self._path[: -1 if is_printed else None]
        self._part = _part(arguments.get(self.name), self._path)
        self._text = _text(self._part) if is_printed else None
        self.snapshot = Snapshot(self._part, copies)
        self._learned = [] if self.kind else self._now_learned()
        self._weights = Snapshot([*self._learned])

    def changed(self) -> list[object]:
        found = self.snapshot.changed()
        if self.kind:
            return [it for it in found if (isinstance(it, os.PathLike) if self.kind == FILES else _is_stream(it))]
        is_replaced = _marks([_part(self._arguments.get(self.name), self._path)]) != _marks([self._part])
        if is_replaced:
            return [self._arguments[self.name]]
        return [] if found and self._text and self._text == _text(self._part) else found

    def repeats_values(self, changed: list[object]) -> bool:
        """Returns whether its later user would get the values that this step has taken from a generator or iterator.

        Another step may not draw from a part of its argument. A model is also right with the same random state.
        """
        is_model = hasattr(type(self._part), "fit") or is_a(self._part, "torch.nn", "Module")
        is_drawn_again = _is_stream(self._part) or (self.user == NEXT_ITERATION and not is_model)
        return is_drawn_again and any(map(_is_stream, changed))

    def has_learned(self) -> bool:
        return not self.kind and (_marks(self._now_learned()) != _marks(self._learned) or bool(self._weights.changed()))

    def _now_learned(self) -> list[object]:
        whole = self._arguments.get(self.name)
        # The workflow may read only `model.coef_`, which its first training creates.
        is_named = [self.name, *self._path][-1] == "weights" or any(str(it).endswith("_") for it in self._path)
        return [*([_part(whole, self._path)] if is_named else []), *self.snapshot.learned()]


def watch_arguments(
    function: str, code: CodeType | None, given: dict[str, Any], arguments: dict[str, object], used_again: str
) -> Callable[[object, bool], str]:
    """See `Function.watch`. `given` has the JSON of the arguments."""
    entries = json.loads(used_again)
    use = next((kind for name, _, kind, _ in entries if not name), "")
    watched = [_Watched(arguments, it, _has_file(given.get(it[0], given))) for it in entries if it[0]]

    def check(result: object, is_nothing: bool) -> str:
        hints: list[str] = []
        errors: dict[str, str] = {}
        for it in watched:
            changed = it.changed()
            is_returned = bool(changed) and all(map(Snapshot(result, True).has, changed[:8]))
            if not changed or (is_returned and it.kind == FILES):
                continue
            place = f" in {os.path.basename(code.co_filename)}:{code.co_firstlineno}" if code else ""
            change = f"changes its argument `{it.name}`{'' if is_returned else ' and does not return it'}"
            user = f", but {it.user} uses the value again" if it.user else ""
            remedy = "pass its result on" if is_returned else "return the value and pass that on"
            remedy += ", or change a copy" if it.kind != FILES else ", or pass its absolute path as a string"
            problem = f"{change}{user}; a step has its own copy, so the change is lost; {remedy}"
            if repeats := it.repeats_values(changed):
                problem = (
                    f"draws from its argument `{it.name}`, but the change is lost, so {it.user} would get the same "
                    "values; pass each call its own seed, generator or list"
                )
            hints.append(f"{function}(){place} {problem}")
            is_purpose = (use == RESULT_IGNORED or is_nothing) and not all(map(it.snapshot.may_be_cache, changed))
            if use and (is_purpose or repeats or it.kind == FILES or it.has_learned()):
                errors.setdefault(it.name, hints[-1])
        if errors:
            error = LostChangeError(next(iter(errors.values())))
            error.work = {"result": result, **{name: arguments[name] for name in errors}}
            raise error
        return hints[0] if hints else ""

    return check
