"""Finds what a block has changed in the objects that its function can reach, at any depth."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterable, Iterator, MutableMapping
from contextlib import suppress
from functools import cached_property, partial
from types import CodeType, FrameType, FunctionType, MemberDescriptorType, MethodType, ModuleType
from typing import Any, NamedTuple

from .._values.forms import is_a
from . import source
from .frames import MISSING, is_of_meson, is_of_user
from .placeholders import Placeholder

# Each block compares all objects, so large data counts only with its length.
_MAX_ITEMS = 10_000
_MAX_OBJECTS = 5_000
_SCALARS = {type(None), bool, int, float, str, bytes}
# The objects of these packages change by themselves, or when a function prints.
_NOISY = {"logging", "_io", "threading", "contextlib", "pathlib", "random", "tqdm", "ipykernel", "IPython"}
_CELL = "cell_contents"


def differ(a: object, b: object) -> bool:
    """Returns whether a variable has got another value. Equal numbers and texts are the same value."""
    return a is not b and not (type(a) is type(b) and type(a) in _SCALARS and a == b)


def nested(value: object) -> Iterator[Any]:
    """Returns a value, and those in its lists, tuples and dicts. It leaves out the items of large ones."""
    left, seen = [value], set()
    while left:
        yield (found := left.pop())
        if isinstance(found, (dict, list, tuple)) and id(found) not in seen and len(found) <= _MAX_ITEMS:
            seen.add(id(found))
            left += found.values() if isinstance(found, dict) else found


class _Global(NamedTuple):
    names: dict[str, Any]
    name: str


class Holder:
    """An object with its content at the start of a block."""

    def __init__(self, value: Any, name: str, depth: int) -> None:
        self.value = value
        # The variable through which the function reaches it, and the number of objects between them.
        self.name, self.depth = name, depth
        self.content = _content(value)
        self.inner: list[Any] = []
        # The local variables of the block's function that this function reads.
        self.shared: set[str] = set()

    def is_writable(self, key: object) -> bool:
        value = self.value
        if isinstance(value, (dict, list)):
            return len(value) <= _MAX_ITEMS and (isinstance(value, dict) or len(value) == len(self.content))
        return key == _CELL or (not isinstance(value, (type, MutableMapping)) and key in _attributes(value))

    def write(self, key: Any, item: object) -> None:
        is_container = isinstance(self.value, (dict, list))
        if item is MISSING:
            (type(self.value).__delitem__ if is_container else object.__delattr__)(self.value, key)
        else:
            (type(self.value).__setitem__ if is_container else object.__setattr__)(self.value, key, item)

    def read(self, key: object) -> Any:
        return _content(self.value).get(key, MISSING)


class Change(NamedTuple):
    holder: Holder
    key: Any
    before: Any
    after: Any


class Snapshot:
    """The objects behind the variables of a function, and behind those of the functions that it can call."""

    def __init__(self, frame: FrameType) -> None:
        self.variables = dict(frame.f_locals)
        self._cells = {*frame.f_code.co_cellvars, *frame.f_code.co_freevars}
        self._globals: dict[tuple[int, str], _Global] = {}
        self._holders: dict[int, Holder] = {}
        roots = [*self.variables.items(), *self._used_globals(frame.f_code, frame.f_globals)]
        left = deque((value, name, 0) for name, value in roots)
        while left and len(self._holders) < _MAX_OBJECTS:
            value, name, depth = left.popleft()
            if id(value) in self._holders or type(value) in _SCALARS or _is_skipped(value):
                continue
            holder = self._holders[id(value)] = Holder(value, name, depth)
            inner = [(name, it) for it in holder.content.values() if type(it) not in _SCALARS] + self._code(holder)
            holder.inner = [it for _, it in inner]
            left += [(it, name, depth + 1) for name, it in inner if type(it) is not Placeholder]

    def changes(self) -> list[Change]:
        found = []
        for holder in self._holders.values():
            before, after = holder.content, _content(holder.value)
            for key in {**before, **after}:
                old, new = before.get(key, MISSING), after.get(key, MISSING)
                if old is not new and differ(old, new):
                    found.append(Change(holder, key, old, new))
        return found

    def refresh(self) -> None:
        for holder in self._holders.values():
            holder.content = _content(holder.value)

    def reach(self, value: object) -> set[Holder]:
        """Returns the objects that code with this value could use at the start of the block."""
        found: set[Holder] = set()
        left = [value]
        while left:
            holder = self._holders.get(id(left.pop()))
            if holder and holder not in found:
                found.add(holder)
                left += holder.inner
        return found

    def global_of(self, names: dict[str, Any], name: str) -> object:
        """Returns the object that stands for a global variable."""
        return self._globals.setdefault((id(names), name), _Global(names, name))

    def _used_globals(self, code: CodeType, names: dict[str, Any]) -> list[tuple[str, Any]]:
        inner = [it for own in code.co_consts if isinstance(own, CodeType) for it in self._used_globals(own, names)]
        return [(name, self.global_of(names, name)) for name in code.co_names if name in names] + inner

    def _code(self, holder: Holder) -> list[tuple[str, Any]]:
        """Returns what the code of a function or an object can use, with names."""
        value = holder.value
        if isinstance(value, partial):
            return [(holder.name, it) for it in (value.func, value.args, value.keywords)]
        if isinstance(value, (MethodType, staticmethod, classmethod, type(len))):
            return [(holder.name, getattr(value, it, None)) for it in ("__self__", "__func__")]
        if not isinstance(value, FunctionType):
            return [(holder.name, it) for it in _own_classes(type(value))]
        found = self._used_globals(value.__code__, value.__globals__) if is_of_user(value.__globals__) else []
        for name, cell in zip(value.__code__.co_freevars, value.__closure__ or ()):
            content = _content(cell).get(_CELL, MISSING)
            if name in self._cells and content is self.variables.get(name, MISSING):
                holder.shared.update([name] if source.reads(value.__code__, name) else [])
                found.append((name, content))
            elif is_of_user(value.__globals__) or isinstance(content, FunctionType):
                found.append((name, cell))
        return [*found, (holder.name, value.__defaults__)]


def _is_skipped(value: object) -> bool:
    if isinstance(value, ModuleType):
        return not is_of_user(vars(value))
    if isinstance(value, type):
        return not _own_classes(value)
    return type(value) is not _Global and (is_of_meson(value) or type(value).__module__.partition(".")[0] in _NOISY)


def _own_classes(kind: type) -> list[type]:
    """Returns those of a class and its bases that the user has written."""
    classes = [it for it in kind.__mro__ if it.__module__ != "builtins"]
    return [it for it in classes if is_of_user(getattr(sys.modules.get(it.__module__), "__dict__", {}))]


def _content(value: Any) -> dict[Any, Any]:
    """Returns a copy of the items or attributes."""
    if type(value) is _Global:
        return {value.name: value.names.get(value.name, MISSING)}
    if isinstance(value, (dict, list, tuple, deque, bytearray, set)):
        if len(value) > _MAX_ITEMS:
            return {len: len(value)}
        if isinstance(value, set):
            return dict.fromkeys(value, True)
        return dict(dict.items(value) if isinstance(value, dict) else enumerate(value))
    # A cell can be empty, and the objects of libraries can fail in any way.
    with suppress(Exception):
        if type(value).__name__ == "cell":
            return {_CELL: value.cell_contents}
        if is_a(value, "numpy", "ndarray") or is_a(value, "pandas.core.generic", "NDFrame"):
            items = getattr(value, "values", value).tolist() if value.size <= _MAX_ITEMS else None
            return {repr: repr((value.shape, list(getattr(value, "columns", ())), items))}
        if isinstance(value, MutableMapping) and type(value).__module__.startswith(("os", "omegaconf")):
            return {repr: repr(value)}
        return _attributes(value)
    return {}


def _attributes(value: Any) -> dict[str, Any]:
    """Returns the attributes. The private ones of a library and cached properties change when they are read."""
    kind = type(value)
    classes = _own_classes(kind)
    inherited = {name: it for base in reversed(classes) for name, it in vars(base).items()}
    found = {name: it for name, it in inherited.items() if not hasattr(type(it), "__get__")}
    slots = [name for name, it in inherited.items() if isinstance(it, MemberDescriptorType)]
    found.update({name: getattr(value, name, MISSING) for name in slots})
    own: Iterable[tuple[str, Any]] = getattr(value, "__dict__", {}).items()
    found.update((name, it) for name, it in own if not isinstance(getattr(kind, name, None), cached_property))
    hidden = "__" if classes or isinstance(value, (type, ModuleType, MutableMapping)) else "_"
    return {name: it for name, it in found.items() if not name.startswith(hidden)}
