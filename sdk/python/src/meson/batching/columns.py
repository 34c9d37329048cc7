"""Fits the columns of results together. Libraries infer them from the rows, so they differ between batches."""

from __future__ import annotations

import warnings
from importlib import import_module
from typing import Any

from .. import MesonError


def other_type(label: str, reason: object) -> MesonError:
    return MesonError(
        f"cannot join the results: the types of {label} do not fit those of the others ({reason}); give each column "
        "the same type in all results"
    )


def check_names(results: list[tuple[str, list[Any]]]) -> None:
    """Refuses results whose columns cannot be matched by their names, and warns about absent columns."""
    first, expected = results[0]
    for label, names in results:
        are_unique = all(len(set(it)) == len(it) for it in (names, expected))
        if names != expected and not (are_unique and set(names) & set(expected)):
            raise MesonError(
                f"cannot join the results: {first} has the columns {str(expected)[:200]}, but {label} has "
                f"{str(names)[:200]}; return the same columns in the same order"
            )
    every = {name for _, names in results for name in names}
    for label, names in results:
        if absent := sorted(map(str, every.difference(names))):
            message = f"{label} does not have the columns {str(absent)[:200]}, so concat fills them with missing values"
            warnings.warn(message, stacklevel=1)
            return


def join_polars(results: list[tuple[str, Any]]) -> Any:
    """Joins lazy frames. polars alone would also round integers, and turn numbers into strings."""
    polars = import_module("polars")
    schemas = [frame.collect_schema() for _, frame in results]
    check_names([(label, it.names()) for (label, _), it in zip(results, schemas)])
    if all(it == schemas[0] for it in schemas):
        return polars.concat([frame for _, frame in results])
    last = {name: kind for it in schemas for name, kind in it.items()}
    varying = {name for it in schemas for name, kind in it.items() if kind != last[name]}
    frames = []
    for (_, frame), schema in zip(results, schemas):
        counts = frame.select(polars.nth(at).count() for at, name in enumerate(schema) if name in varying).collect()
        frames.append(frame.with_columns(polars.lit(None).alias(it.name) for it in counts if not it.item()))
    try:
        joined = polars.concat(frames, how="diagonal_relaxed")
        common = joined.collect_schema()
    except polars.exceptions.PolarsError as error:
        raise other_type("a result", str(error).partition("\n")[0]) from None
    for (label, _), frame in zip(results, frames):
        for at, (name, kind) in enumerate(frame.collect_schema().items()):
            if kind != common[name] and not _fits(frame.select(polars.nth(at)).collect().to_series(), common[name]):
                raise other_type(label, f"its column {name} is {kind}, not {common[name]}")
    return joined


def _fits(values: Any, wider: Any) -> bool:
    """Returns whether a series of polars keeps its values in another type."""
    polars, kind = import_module("polars"), values.dtype
    if kind == wider or not values.count():
        return True
    if kind == polars.Struct and wider == polars.Struct:
        return all(_fits(it, wider.to_schema()[it.name]) for it in values.struct.unnest())
    if kind == polars.List and wider == polars.List:
        return _fits(values.explode(), wider.inner)
    are_numbers = kind.is_numeric() and wider.is_numeric()
    return bool(are_numbers and values.cast(wider, strict=False).cast(kind, strict=False).equals(values))


def join_pandas(parts: list[Any]) -> Any:
    """Joins frames or series. pandas alone would make objects of differing categories, and of partly empty columns."""
    pandas = import_module("pandas")
    is_numbered = all(
        type(it.index) is pandas.RangeIndex and it.index.name is None and it.index.equals(pandas.RangeIndex(len(it)))
        for it in parts
    )
    if parts[0].ndim == 1:
        return pandas.concat(_with_one_type(parts), ignore_index=is_numbered)
    kinds = [dict(it.dtypes.items()) if it.columns.is_unique else {} for it in parts]
    last = {name: kind for it in kinds for name, kind in it.items()}
    parts = [it.copy(deep=False) for it in parts]
    for name in last:
        if all(name in it and it[name] == last[name] for it in kinds):
            continue
        own = [it[name] if name in it else pandas.Series(float("nan"), it.index) for it in parts]
        for part, column in zip(parts, _with_one_type(own)):
            part[name] = column
    return pandas.concat(parts, ignore_index=is_numbered, sort=False)


def _with_one_type(parts: list[Any]) -> list[Any]:
    pandas = import_module("pandas")
    filled = [it for it in parts if it.count()]
    if not filled or all(it.dtype == parts[0].dtype for it in parts):
        return parts
    kind = filled[0].dtype
    if all(it.dtype == "category" for it in filled):
        kind = _all_categories([it.dtype for it in filled])
        return parts if kind is None else [it.astype(kind) for it in parts]
    if len(filled) < len(parts):
        gap = filled[0].iloc[:0].reset_index(drop=True).reindex([0]).dtype
        parts = [it if it.count() or it.dtype == gap else pandas.Series(None, it.index, gap, it.name) for it in parts]
    integers = [it for it in filled if it.dtype.kind in "iu"]
    is_too_long_for_floats = any(max(int(it.max()), -int(it.min())) > 1 << 53 for it in integers)
    if is_too_long_for_floats and any(it.dtype.kind == "f" for it in parts):
        return [it.astype(object) for it in parts]
    return parts


def _all_categories(kinds: list[Any]) -> Any:
    """Returns a type with the categories of all these types. `None`: their order is not known."""
    lists = [it.categories for it in kinds]
    longest = max(kinds, key=lambda it: len(it.categories))
    if len({it.ordered for it in kinds}) > 1:
        return None
    if all(longest.categories[longest.categories.isin(it)].equals(it) for it in lists):
        return longest
    if longest.ordered:
        return None
    every = lists[0].append(lists[1:]).unique()
    are_sorted = all(it.is_monotonic_increasing and it.inferred_type == lists[0].inferred_type for it in lists)
    return type(longest)(every.sort_values() if are_sorted else every)
