"""Finds the arguments that a step has changed in place. Each step has its own copy, so such a change is lost."""

from __future__ import annotations

import filecmp
import os
from pathlib import Path
from typing import Any

from .._runtime.functions import Function
from .._values.forms import FILE, is_a
from .._values.long import files_in

# The comparison reads the arguments again, so it leaves out steps with more data.
_MAX_BYTES = 16 << 20


def changed(function: Function, given: dict[str, Any], positional: list[object], named: dict[str, object]) -> list[str]:
    """Returns the names of the arguments that differ from their JSON after the call."""
    try:
        if sum(os.path.getsize(it[FILE]) for it in files_in(given)) > _MAX_BYTES:
            return []
        first, others = function.read(given)
        names = [*function.arguments, *[function.stars[0]] * len(first)]
        pairs = [*zip(names, first, positional), *((name, others[name], it) for name, it in named.items())]
        return [name for name, before, after in pairs if _differs(before, after, set())]
    except Exception:
        # The classes of the user can raise anything, and a warning must not fail the step.
        return []


def _differs(a: Any, b: Any, seen: set[int]) -> bool:
    """Returns False for values that it cannot compare."""
    if isinstance(a, os.PathLike):
        return bool(a != b and (_sizes(a) != _sizes(b) if os.path.isdir(a) else not filecmp.cmp(a, b, shallow=False)))
    if a is b:
        return False
    if type(a) is not type(b):
        return True
    if isinstance(a, (int, float, str, bytes, bytearray)):
        return a != b and repr(a) != repr(b)
    if id(a) in seen:
        return False
    seen.add(id(a))
    if isinstance(a, set):
        return len(a) != len(b)
    if isinstance(a, (list, tuple)):
        return len(a) != len(b) or any(_differs(*pair, seen) for pair in zip(a, b))
    if isinstance(a, dict):
        return len(a) != len(b) or any(_differs(*pair, seen) for pair in zip([*a, *a.values()], [*b, *b.values()]))
    if is_a(a, "numpy", "ndarray"):
        return not a.dtype.hasobject and (a.shape, a.tobytes()) != (b.shape, b.tobytes())
    if any(is_a(a, library, name) for library in ("pandas", "polars") for name in ("DataFrame", "Series")):
        return not a.equals(b)
    before, after = getattr(a, "__dict__", {}), getattr(b, "__dict__", {})
    # Private attributes and properties can be caches.
    names = [it for it in {*before, *after} if it[0] != "_" and not hasattr(getattr(type(a), it, None), "__get__")]
    return any(_differs(before.get(name), after.get(name), seen) for name in names)


def _sizes(folder: os.PathLike[str]) -> dict[Path, int]:
    return {it.relative_to(folder): it.stat().st_size for it in Path(folder).rglob("*") if it.is_file()}
