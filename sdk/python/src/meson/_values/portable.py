"""Pickles the objects of pandas as calls of its public functions. Its own pickles have internals of one version."""

from __future__ import annotations

import operator
import sys
from functools import partial
from typing import Any


class _Call:
    """Becomes the result of a call when it is unpickled. The pickle does not refer to this module."""

    def __init__(self, function: Any, /, *arguments: object, **named: object) -> None:
        self._reduced = partial(function, **named) if named else function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced

    def then(self, method: str, *arguments: object, **named: object) -> _Call:
        return _Call(operator.methodcaller(method, *arguments, **named), self)

    def get(self, attribute: str) -> _Call:
        return _Call(getattr, self, attribute)


def reduce(value: Any) -> Any:
    """Returns the result of `reducer_override` for a value whose class belongs to pandas."""
    for convert in (_table, _index, _array, _type):
        if call := convert(sys.modules["pandas"], value):
            return call.__reduce__()
    return NotImplemented


def _is_plain(dtype: Any) -> bool:
    return isinstance(dtype, sys.modules["numpy"].dtype) and dtype.kind not in "mM"


def _with_values(kind: type, values: Any, **named: object) -> _Call:
    if _is_plain(values.dtype):
        # With its type, pandas does not convert objects.
        return _Call(kind, values.to_numpy(copy=True), dtype=values.dtype, **named)
    return _Call(kind, values.array, **named)


def _table(pandas: Any, table: Any) -> _Call | None:
    if isinstance(table, pandas.Series) and not _is_plain(table.dtype):
        call = _with_values(pandas.Series, table, index=table.index, name=table.name)
    elif isinstance(table, pandas.DataFrame) and not all(map(_is_plain, table.dtypes)):
        columns = {it: _with_values(pandas.Series, table.iloc[:, it]) for it in range(table.shape[1])}
        call = _Call(pandas.DataFrame, columns).then("set_axis", table.index).then("set_axis", table.columns, axis=1)
    else:
        return None
    if not table.flags.allows_duplicate_labels:
        call = call.then("set_flags", allows_duplicate_labels=False)
    return _Call(operator.getitem, (call, _Call(setattr, call, "attrs", table.attrs)), 0) if table.attrs else call


def _index(pandas: Any, index: Any) -> _Call | None:
    if not isinstance(index, pandas.Index) or isinstance(index, (pandas.RangeIndex, pandas.MultiIndex)):
        return None
    if isinstance(index, (pandas.DatetimeIndex, pandas.TimedeltaIndex)):
        return _Call(type(index), _times(pandas, index), freq=index.freq, name=index.name)
    return _with_values(pandas.Index, index, name=index.name, tupleize_cols=False)


def _array(pandas: Any, array: Any) -> _Call | None:
    arrays = pandas.arrays
    if not isinstance(array, pandas.api.extensions.ExtensionArray) or array.ndim != 1:
        return None
    if isinstance(array, pandas.Categorical):
        return _Call(pandas.Categorical.from_codes, array.codes.copy(), dtype=array.dtype)
    if isinstance(array.dtype, pandas.StringDtype):
        return _Call(pandas.Series, array.to_numpy(dtype=object, copy=True), dtype=array.dtype).get("values")
    if isinstance(array, (arrays.DatetimeArray, arrays.TimedeltaArray)):
        return _times(pandas, pandas.Index(array)).get("array").then("copy")
    if isinstance(array, arrays.PeriodArray):
        return _Call(arrays.PeriodArray, array.asi8.copy(), dtype=array.dtype)
    if isinstance(array, arrays.IntervalArray):
        return _Call(arrays.IntervalArray.from_arrays, array.left, array.right, array.closed, copy=True)
    return None


def _times(pandas: Any, index: Any) -> _Call:
    zone = getattr(index, "tz", None)
    call = _Call(type(index), (index if zone is None else index.tz_convert(None)).to_numpy(copy=True))
    if zone is None:
        return call
    # A name lets the reader use its own library for time zones. pandas 3 does not install pytz.
    name = getattr(zone, "zone", None) or getattr(zone, "key", None)
    is_default = name and type(pandas.DatetimeTZDtype(tz=name).tz) is type(zone)
    return call.then("tz_localize", "UTC").then("tz_convert", name if is_default else zone)


def _type(pandas: Any, dtype: Any) -> _Call | None:
    if isinstance(dtype, pandas.CategoricalDtype):
        return _Call(pandas.CategoricalDtype, dtype.categories, dtype.ordered)
    if isinstance(dtype, pandas.PeriodDtype):
        return _Call(pandas.PeriodDtype, dtype.freq)
    if not isinstance(dtype, pandas.StringDtype):
        return None
    if dtype.na_value is pandas.NA:
        return _Call(pandas.StringDtype, dtype.storage)
    # Before pandas 3, this gives the type `object`.
    return _Call(pandas.Series, [], dtype="str").get("dtype") if dtype == pandas.Series([], dtype="str").dtype else None
