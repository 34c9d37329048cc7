"""Keeps the values of Parquet columns whose types Arrow does not have, or refuses their file.

The INT96 timestamps of Spark and Hive have nanoseconds in any year. A timestamp of Arrow has either nanoseconds in the
years 1678 to 2261, or microseconds in any year. The libraries change other values without an error.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from importlib import import_module
from typing import Any, NamedTuple

from .. import MesonError

# The microseconds around 1970 that 64 bits can hold as nanoseconds.
_NEAR = (1 << 63) // 1000 - 1
# 1900-01-01 in microseconds. Before it, the two calendars of Spark differ.
_MODERN = -2_208_988_800_000_000
SPARK_CALENDARS = (b"org.apache.spark.legacyDateTime", b"org.apache.spark.legacyINT96")
# pyarrow would write these as plain bytes.
_LOST = ("Geometry", "Geography", "BSON")


class Times(NamedTuple):
    """The timestamps of a file. Each string names one column with such INT96 values, or is empty."""

    # The file, for errors.
    name: str
    has_int96: bool = False
    has_int64: bool = False
    before_1970: str = ""
    nanoseconds: str = ""
    distant: str = ""
    # Spark would read them in another calendar if they were INT64.
    rebased: str = ""


def times(name: str, fine: Any, in_microseconds: Callable[[], Any]) -> Times:
    """Reads the INT96 columns of an open `ParquetFile` in both units. `in_microseconds` opens it again."""
    has_int96 = any(it.physical_type == "INT96" for it in fine.schema)
    found = Times(name, has_int96, any(it.logical_type.type == "TIMESTAMP" for it in fine.schema))
    if not has_int96:
        return found
    has_two_calendars = len({it in (fine.metadata.metadata or {}) for it in SPARK_CALENDARS}) > 1
    is_of_arrow = (fine.metadata.created_by or "").startswith("parquet-cpp")
    with in_microseconds() as wide:
        for column in [one.name for one, other in zip(fine.schema_arrow, wide.schema_arrow) if one.type != other.type]:
            for blocks in zip(*(it.iter_batches(columns=[column], use_threads=False) for it in (fine, wide))):
                for nanos, micros in zip(*(_timestamps(it.to_struct_array()) for it in blocks)):
                    if nanos.type == micros.type or micros.null_count == len(micros):
                        continue
                    first, last, needs_nanoseconds = _compare(nanos.cast("int64"), micros.cast("int64"), is_of_arrow)
                    facts = {
                        "before_1970": first < 0,
                        "nanoseconds": needs_nanoseconds,
                        "distant": max(-first, last) > _NEAR,
                        "rebased": first < _MODERN and has_two_calendars,
                    }
                    named: dict[str, Any] = {fact: column for fact, holds in facts.items() if holds}
                    found = found._replace(**named)
    return found


def _compare(nanos: Any, micros: Any, is_of_arrow: bool) -> tuple[int, int, bool]:
    """Returns the first and the last time in microseconds, and whether only nanoseconds give the right values."""
    compute = import_module("pyarrow.compute")
    # For a distant time, both sides overflow in the same way.
    differs = compute.not_equal(compute.multiply(micros, 1000), nanos)
    if is_of_arrow:
        # Before version 23, pyarrow wrote a negative time of day before 1970. In microseconds, it is 584 years late.
        is_late = compute.and_(compute.greater(micros, 0), compute.less(micros, (1 << 64) // 1000 + 1))
        is_late = compute.and_(is_late, compute.and_(differs, compute.less(nanos, 0)))
        micros = compute.if_else(is_late, compute.divide(nanos, 1000), micros)
    first, last = compute.min_max(micros).as_py().values()
    return first, last, compute.any(differs).as_py()


def has_early_times(block: Any) -> bool:
    """Returns whether a record batch has a date or timestamp that depends on the calendar of Spark."""
    compute = import_module("pyarrow.compute")
    arrays = _timestamps(block.to_struct_array(), with_dates=True)
    # Without its zone, a timestamp is in UTC.
    micros = (it.cast(import_module("pyarrow").timestamp("us"), safe=False).cast("int64") for it in arrays)
    return any((compute.min(it).as_py() or 0) < _MODERN for it in micros)


def _timestamps(array: Any, with_dates: bool = False) -> Iterator[Any]:
    """Returns the arrays of timestamps in an array of any depth."""
    types = import_module("pyarrow").types
    if types.is_timestamp(array.type) or (with_dates and types.is_date(array.type)):
        yield array
    elif types.is_nested(array.type):
        for inner in array.flatten() if types.is_struct(array.type) else [array.values]:
            yield from _timestamps(inner, with_dates)


def writes_int96(files: list[Times]) -> bool:
    """pyarrow writes either all timestamps of a file as INT96, or none. Before version 23, it damages early ones."""
    if not any(it.has_int96 for it in files) or any(it.has_int64 for it in files):
        return False
    return int(import_module("pyarrow").__version__.partition(".")[0]) >= 23 or not any(it.before_1970 for it in files)


def unit(files: list[Times]) -> str:
    """Returns a unit that holds the INT96 values of all files."""
    fine = next((it for it in files if it.nanoseconds), None)
    for file in files:
        if fine:
            other = f"the column {fine.nanoseconds} of {fine.name} has nanoseconds"
            refuse_distant(file, f"pyarrow cannot hold both, and {other}; round the times to microseconds")
        if file.rebased and not writes_int96(files):
            raise MesonError(
                f"cannot read {file.name}: its column {file.rebased} has INT96 timestamps before 1900 in another "
                "calendar than the other timestamps; write it with the same rebase mode of Spark for all types"
            )
    # Spark cannot read INT64 with nanoseconds.
    return "ns" if fine or (writes_int96(files) and not any(it.distant for it in files)) else "us"


def refuse_distant(file: Times, remedy: str) -> None:
    if file.distant:
        problem = f"its column {file.distant} has INT96 timestamps outside the years 1678 to 2261"
        raise MesonError(f"cannot read {file.name}: {problem}; {remedy}")


def check_for_polars(name: str, scan: Any, is_of_arrow: bool) -> None:
    """Refuses times that polars would change. It does not tell which columns are INT96, and reads them as nanoseconds.

    Since version 2, a distant time becomes the first or last one. Before, it overflows, unless the file has the schema
    of Arrow with its unit.
    """
    polars, remedy = import_module("polars"), "add pyarrow to the `requirements` of the step"
    is_old = int(polars.__version__.partition(".")[0]) < 2
    for column in [column for column, kind in scan.collect_schema().items() if "time_unit='ns'" in repr(kind)]:
        if is_old and not is_of_arrow:
            raise MesonError(f"cannot read {name}: polars 1 may change the timestamps in its column {column}; {remedy}")
        if _has_limit(scan.select(polars.nth(scan.collect_schema().names().index(column))).collect().to_series()):
            refuse_distant(Times(name, distant=column), remedy)


def _has_limit(values: Any) -> bool:
    """Returns whether a series of polars has the first or last integer, at any depth."""
    polars, values = import_module("polars"), values.to_physical()
    if values.dtype == polars.Struct:
        return any(map(_has_limit, values.struct.unnest()))
    if values.dtype.is_nested():
        return _has_limit(values.explode())
    return bool(values.dtype == polars.Int64 and values.is_in([-(1 << 63), (1 << 63) - 1]).any())


def schema_of(name: str, file: Any) -> Any:
    """Returns the schema of an open `ParquetFile`, with enums as strings. pyarrow reads them as bytes."""
    for column in file.schema:
        if (kind := str(column.logical_type)).startswith(_LOST):
            raise MesonError(
                f"cannot read {name}: pyarrow would drop the type {kind.partition('(')[0]} of its column "
                f"{column.path}; write that column as plain bytes, or pass a folder with several files"
            )
    are_enums = [str(it.logical_type) == "Enum" for it in file.schema]
    if not any(are_enums):
        return file.schema_arrow
    leaves = iter(are_enums)
    return import_module("pyarrow").schema(
        [_as_text(it, leaves) for it in file.schema_arrow], file.schema_arrow.metadata
    )


def _as_text(field: Any, are_enums: Iterator[bool]) -> Any:
    """`are_enums` has an item for each leaf, depth first."""
    pyarrow, kind = import_module("pyarrow"), field.type
    if pyarrow.types.is_struct(kind):
        kind = pyarrow.struct([_as_text(it, are_enums) for it in kind])
    elif pyarrow.types.is_map(kind):
        kind = pyarrow.map_(_as_text(kind.key_field, are_enums), _as_text(kind.item_field, are_enums))
    elif pyarrow.types.is_nested(kind):
        kind = pyarrow.list_(_as_text(kind.value_field, are_enums))
    elif next(are_enums):
        kind = pyarrow.string()
    return field.with_type(kind)
