"""Refuses a call whose step would miss global state, because on a cluster it starts with that after the import."""

from __future__ import annotations

import os
import sys
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any

from .._graph import frames
from .._graph.checks.sides import Side, Use
from .._graph.flow import Call
from .._runtime.mutation import Snapshot
from .._shipping.project import is_script
from .._values.forms import is_a

# Each call compares them.
_MAX_ITEMS, _MAX_DEPTH = 1_000, 5
# A step is checked at its first calls, and then ever more rarely.
_ALWAYS = 16
_PLAIN = (type(None), bool, int, float, complex, str, bytes)
_RECORDS = [("types", "SimpleNamespace"), ("argparse", "Namespace")]
# Other objects of libraries, like connections, change by themselves when they are used.
_DATA = [
    *((library, name) for library in ("pandas", "polars") for name in ("DataFrame", "Series")),
    *(("numpy.random", name) for name in ("Generator", "RandomState")),
    *[("numpy", "ndarray"), ("torch", "Tensor"), ("torch.nn", "Module"), ("random", "Random")],
]
# The state of the global random generators, and the settings of libraries that change results.
_GENERATORS: dict[str, Callable[[Any], object]] = {
    "random": lambda it: it.getstate(),
    "numpy.random": lambda it: it.get_state()[1].tobytes(),
    "torch": lambda it: it.initial_seed(),
}
_SETTINGS: dict[str, Callable[[Any], object]] = {
    "decimal": lambda it: (it.getcontext().prec, it.getcontext().rounding),
    "numpy": lambda it: tuple(action == "raise" for action in it.geterr().values()),
    "sklearn": lambda it: it.get_config()["transform_output"],
    "torch": lambda it: it.get_default_dtype(),
}
_SETTERS = {"prec", "rounding", "setcontext", "localcontext", "seterr", "errstate", "set_config", "set_default_dtype"}
_ARGUMENT = "pass the value as an argument"


class _Copy:
    """The content of a value at one time."""

    def __init__(self, value: object, lazy: set[str] | None) -> None:
        """It leaves out the `lazy` attributes. `None`: the source shows a change, so all objects count."""
        self._lazy, self._left = lazy, _MAX_ITEMS
        self._snapshots: dict[int, tuple[object, Snapshot | None]] = {}
        self._content = self._read(value, _MAX_DEPTH)

    def again(self, value: object) -> _Copy:
        return _Copy(value, self._lazy)

    def differs_from(self, value: object) -> bool:
        self._left = _MAX_ITEMS
        if [self._read(value, _MAX_DEPTH)] != [self._content]:
            return True
        return any(it and it.changed() for _, it in self._snapshots.values())

    def _read(self, value: Any, depth: int) -> object:
        # Lazy objects of libraries can raise anything.
        with suppress(Exception):
            if type(value) in _PLAIN:
                return value
            if isinstance(value, ContextVar):
                return self._read(value.get(None), depth)
            is_container = isinstance(value, (dict, list, tuple, set, frozenset, deque))
            if is_container and depth and len(value) <= self._left:
                self._left -= len(value)
                return [self._read(it, depth - 1) for it in (value.items() if isinstance(value, dict) else value)]
            if not is_container and depth and _is_record(value):
                return {
                    name: self._read(it, depth - 1) for name, it in vars(value).items() if self._counts(value, name)
                }
            if id(value) not in self._snapshots:
                is_data = is_container or self._lazy is None or any(is_a(value, *it) for it in _DATA)
                self._snapshots[id(value)] = value, Snapshot(value, items=max(0, self._left)) if is_data else None
        return (id(value),)

    def _counts(self, value: object, name: str) -> bool:
        return name not in (self._lazy or ()) and not hasattr(getattr(type(value), name, None), "__get__")


def _is_record(value: object) -> bool:
    names = getattr(sys.modules.get(type(value).__module__), "__dict__", {})
    return hasattr(value, "__dict__") and (frames.is_of_user(names) or any(is_a(value, *it) for it in _RECORDS))


def _of_libraries(readers: dict[str, Callable[[Any], object]]) -> dict[str, object]:
    found = {}
    for name in readers.keys() & sys.modules.keys():
        with suppress(Exception):
            found[name] = readers[name](sys.modules[name])
    return found


def _changed(readers: dict[str, Callable[[Any], object]], before: dict[str, object]) -> list[str]:
    return sorted(name for name, it in _of_libraries(readers).items() if before.setdefault(name, it) != it)


class State:
    """The global state at the start of a dynamic function."""

    def __init__(self, function: Any) -> None:
        self._own = Side(function, False)
        self._sides = {id(it.__wrapped__): Side(it.__wrapped__, True) for it in self._own.steps}
        self._calls: Counter[tuple[int, str]] = Counter()
        # The names of the steps that have been called.
        self._called: dict[Side, str] = {}
        self._variables = dict(os.environ)
        self._generators, self._settings = _of_libraries(_GENERATORS), _of_libraries(_SETTINGS)
        self._copies = {side: self._copy(side) for side in self._sides.values()}

    def _copy(self, side: Side) -> dict[Use, _Copy]:
        lazy = {name for name, methods in side.lazy.items() if methods & side.words}
        return {
            use: _Copy(_value(side, use), None if places else lazy)
            for use in side.reads
            if side.misses(use, places := self._own.places(use)) and (places or use.part not in lazy)
        }

    def problem(self, call: Call, is_loop: bool) -> str:
        """Returns why a call cannot give the result of plain Python, with the remedy. Empty: it can."""
        step, function = call.step, id(getattr(call.step, "__wrapped__", None))
        count = self._calls[function, call.place] = self._calls[function, call.place] + 1
        if count > _ALWAYS and count & (count - 1):
            return ""
        side = self._sides.get(function)
        runs_code = side or is_script(call.fields)
        found = [*self._missed_variables(side, call.fields.get("env") or {})] if runs_code else []
        if side:
            found += [*self._missed_values(side), *self._missed_settings(side), *self._lost_changes(side, is_loop)]
            self._called[side] = step.__name__
        return next(iter(found), "")

    def _missed_values(self, side: Side) -> Iterator[str]:
        for use, copy in self._copies[side].items():
            places, value = self._own.places(use), _value(side, use)
            if copy.differs_from(value) or (places and hasattr(type(value), "cache_info")):
                yield (
                    f"the workflow function has changed `{use.name}`{min(places, default='')}, but a step on a cluster "
                    f"has its own copy; {_ARGUMENT}"
                )

    def _missed_variables(self, side: Side | None, env: Mapping[str, object]) -> Iterator[str]:
        own, words = self._own.variables, side.words if side else set()
        # A library sets variables for itself. So the function must assign the name, or the step must have it.
        named = set() if "load_dotenv" in words else words.intersection([*self._variables, *os.environ])
        for name in sorted({*named, *own, *(os.environ if "" in own else ())} - {*env}):
            is_set = side and {name, ""} & side.variables.keys()
            if not is_set and os.environ.get(name) != self._variables.get(name):
                yield (
                    f"the workflow function has changed the variable {name}{own.get(name, own.get('', ''))}, but a "
                    f"step on a cluster does not get that; {_ARGUMENT}, or use with_options(env=...)"
                )

    def _missed_settings(self, side: Side) -> Iterator[str]:
        if self._own.seed and side.needs_seed and _changed(_GENERATORS, self._generators):
            yield (
                f"the workflow function has set a seed{self._own.seed}, but a step on a cluster has its own random "
                "generators; pass the seed as an argument, and set it in the step"
            )
        for library in _changed(_SETTINGS, self._settings):
            if library in side.words and not side.words & _SETTERS:
                yield (
                    f"the workflow function has changed a setting of {library}, but a step on a cluster does not get "
                    "that; set it in the step, or at the top of the file"
                )

    def _lost_changes(self, side: Side, is_loop: bool) -> Iterator[str]:
        """Finds the changes of this step that the function reads, and those of earlier steps that this one reads."""
        pairs = [(side, "it", self._own), *((it, f"{name}()", side) for it, name in self._called.items())]
        for writer, name, reader in pairs:
            for use, place in reader.reads.items():
                places = writer.places(use)
                if places and writer is not reader and reader.misses(use, places):
                    yield (
                        f"{name} changes `{use.name}`{min(places)}, but on a cluster that is its own copy, and the "
                        f"value is read{place}; return the value"
                    )
        for use, place in side.iterators.items() if is_loop or side in self._called else ():
            yield f"it takes an item of `{use.name}`{place}, but on a cluster each call gets the first one; {_ARGUMENT}"

    @contextmanager
    def unwatched(self, step: Any) -> Iterator[None]:
        """Accepts the changes of a step that runs in this process, like those of a cache or a mock."""
        variables, settings = dict(os.environ), _of_libraries(_SETTINGS)
        try:
            yield
        finally:
            for name in {name for name, _ in os.environ.items() ^ variables.items()}:
                self._variables.pop(name, None)
                self._variables.update({name: os.environ[name]} if name in os.environ else {})
            self._settings.update(_of_libraries(_SETTINGS).items() - settings.items())
            if side := self._sides.get(id(getattr(step, "__wrapped__", None))):
                names = {use[:2] for use in [*side.reads, *side.changes]}
                for other, copies in self._copies.items():
                    copies.update({use: it.again(_value(other, use)) for use, it in copies.items() if use[:2] in names})


def _value(side: Side, use: Use) -> object:
    whole = side.spaces[use.owner].get(use.name)
    if use.part is None or not (isinstance(whole, dict) or _is_record(whole)):
        return whole
    return dict.get(whole if isinstance(whole, dict) else vars(whole), use.part, frames.MISSING)
