"""What is known about a placeholder before the run."""

from __future__ import annotations

from contextlib import suppress
from datetime import date
from typing import Any

from .._runtime.functions import unwrapped
from . import flow, returns
from .flow import Call, Carried, LoopVariable, Parameter, Round
from .placeholders import Computed, Placeholder, Scheduled, Source, has_placeholder, source_of
from .state import nested

_KINDS = {"string": str, "int": int, "float": float, "bool": bool, "list": list}
_DATES = {"date", "datetime", "timedelta", "fromisoformat", "strptime"}


def values_of(value: object) -> list[Any]:
    """Returns values that it has in this run. Empty: they are unknown."""
    if not isinstance(value, Placeholder):
        return [value]
    source = source_of(value)
    with suppress(LookupError, TypeError):
        found: list[Any] = source.values if isinstance(source, (Parameter, LoopVariable)) else []
        for key in value._keys:
            found = [it[key] for it in found]
        return [] if has_placeholder(found) else found
    return []


def is_complete(value: Placeholder) -> bool:
    """Returns whether no run of this definition has other values than `values_of`."""
    source = source_of(value)
    is_fixed = isinstance(source, LoopVariable) or (isinstance(source, Parameter) and source.is_given)
    return is_fixed and bool(values_of(value))


def type_of(value: Placeholder) -> type | None:
    source = source_of(value)
    if value._keys:
        return None
    if isinstance(source, Parameter):
        return None if source.is_null else _KINDS.get(source.kind, source.annotation)
    if isinstance(source, Call):
        ended = [it for it in source.blocks if it not in flow.recording().blocks]
        if any(isinstance(it, (flow.When, flow.Otherwise)) or getattr(it, "join", "") == "any" for it in ended):
            return None
        if source.ended_loops():
            return list
        return returns.annotated(source.step.__wrapped__) if source.is_plain_result() else None
    return bool if isinstance(source, Computed) else int if isinstance(source, Round) else None


def may_be_date(value: Placeholder) -> bool:
    """Returns whether it is a date, or comes from a step that gets or names one."""
    kind = type_of(value)
    if kind is not None:
        return issubclass(kind, date)
    left: list[object] = [value]
    seen: set[Source] = set()
    while left and len(seen) < 100:
        found = left.pop()
        if isinstance(found, date):
            return True
        if isinstance(found, Placeholder) and (source := source_of(found)) not in seen:
            seen.add(source)
            if isinstance(source, Scheduled) or (isinstance(source, Call) and _names_dates(source.step.__wrapped__)):
                return True
            left += nested(source.given if isinstance(source, (Call, Carried)) else values_of(found))
    return False


def _names_dates(function: Any) -> bool:
    names = getattr(getattr(unwrapped(function)[-1], "__code__", None), "co_names", ())
    return issubclass(returns.annotated(function) or object, date) or not _DATES.isdisjoint(names)
