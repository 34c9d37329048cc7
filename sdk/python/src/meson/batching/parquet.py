"""Divides and joins Parquet files, with the note that `tables` has added.

pandas describes its index in the metadata: https://pandas.pydata.org/docs/development/developer.html
"""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from itertools import groupby
from typing import Any, NamedTuple

from .. import MesonError
from .._values import tables
from .._values.pickles import Pickler
from . import columns, parquet_types
from .columns import other_type
from .kinds import Content

# The number of rows that are read or written at once.
_BLOCK_ROWS = 1 << 16
# The differences that have an entry for each row.
_OF_ROWS = {"index", "values"}
# Spark prefers this copy of the schema to that of Parquet.
_SPARK_SCHEMA = b"org.apache.spark.sql.parquet.row.metadata"


@contextmanager
def _reading(name: str) -> Iterator[None]:
    """Explains the errors of the libraries. Those of the system have a number, and another attempt may succeed."""
    try:
        yield
    except (MesonError, MemoryError):
        raise
    except ImportError as error:
        raise tables.not_installed(name, error) from None
    except Exception as error:
        if getattr(error, "errno", None):
            raise
        raise _damaged(name, " ".join(str(error).split())[:200]) from None


def _damaged(name: str, reason: str) -> MesonError:
    return MesonError(f"cannot read {name}: it is damaged, or not a Parquet file ({reason}); write it again")


class _File(NamedTuple):
    path: str
    name: str
    # Names a result in errors.
    label: str
    header: dict[str, Any]
    pickled: bytes
    rows: int
    # Of polars or pyarrow.
    schema: Any
    times: parquet_types.Times
    # The unit in which `schema` has the INT96 timestamps.
    unit: str = "ns"

    @property
    def pandas(self) -> dict[str, Any]:
        return dict(self.schema.pandas_metadata or {})

    @property
    def index_columns(self) -> list[Any]:
        """The names of the columns with the index of pandas, or a dict for a range."""
        return list(self.pandas.get("index_columns", []))


def _note(source: Content) -> tuple[dict[str, Any], bytes]:
    name = source.subject
    with open(source.path, "rb") as file:
        file.seek(max(0, file.seek(0, 2) - 12))
        if len(end := file.read()) < 12 or not end.endswith(b"PAR1"):
            raise _damaged(name, "its footer is missing")
    with _reading(name):
        return tables.read_note(source.path)


def has_columns(source: Content) -> bool:
    return "rows" not in _note(source)[0]


def _uses_polars(source: Content) -> bool:
    """Only polars keeps all of its own types."""
    writer = _note(source)[0].get("library")
    return bool((writer == "polars" if writer else not find_spec("pyarrow")) and find_spec("polars"))


def _scan(path: str) -> Any:
    return import_module("polars").scan_parquet(path, glob=False, hive_partitioning=False)


def _open(path: str, unit: str = "ns") -> Any:
    # By default, pyarrow keeps all bytes that it has read.
    options = {"pre_buffer": False, "buffer_size": 1 << 20}
    if int(import_module("pyarrow").__version__.partition(".")[0]) >= 15:
        options["page_checksum_verification"] = True
    return import_module("pyarrow.parquet").ParquetFile(path, coerce_int96_timestamp_unit=unit, **options)


def _describe(source: Content, with_polars: bool) -> _File:
    name = source.subject
    header, pickled = _note(source)
    times = parquet_types.Times(name)
    with _reading(name):
        if with_polars:
            scan = _scan(source.path)
            if not header:
                parquet_types.check_for_polars(name, scan, tables.has_arrow_schema(source.path))
            rows, schema = scan.select(import_module("polars").len()).collect().item(), scan.collect_schema()
        else:
            with _open(source.path) as file:
                # Some writers leave the total at 0.
                groups = map(file.metadata.row_group, range(file.num_row_groups))
                rows = file.metadata.num_rows or sum(it.num_rows for it in groups)
                schema = parquet_types.schema_of(name, file)
                times = parquet_types.times(name, file, partial(_open, source.path, "us"))
    return _File(source.path, name, source.label, header, pickled, rows, schema, times)


def _in_one_unit(files: list[_File]) -> list[_File]:
    """Returns the files with a unit that holds all their INT96 timestamps."""
    unit = parquet_types.unit([it.times for it in files])

    def converted(file: _File) -> _File:
        with _reading(file.name), _open(file.path, unit) as opened:
            return file._replace(schema=parquet_types.schema_of(file.name, opened), unit=unit)

    return [converted(it) if it.times.has_int96 and unit != it.unit else it for it in files]


def _writer(path: str, schema: Any, files: list[_File]) -> Any:
    as_int96 = parquet_types.writes_int96([it.times for it in files])
    return import_module("pyarrow.parquet").ParquetWriter(path, schema, use_deprecated_int96_timestamps=as_int96)


def _with_all_categories(files: list[_File], schema: Any) -> Any:
    """Widens the codes of a column that has too many categories for them, when those of all row groups are together."""
    pyarrow = import_module("pyarrow")
    for position, field in enumerate(schema):
        if pyarrow.types.is_dictionary(kind := field.type) and kind.bit_width < 32:
            found: set[object] = set()
            for file in files:
                with _reading(file.name), _open(file.path) as opened:
                    for group in range(opened.num_row_groups):
                        parts = [it for column in opened.read_row_group(group, [field.name]) for it in column.chunks]
                        found.update(*(getattr(it, "dictionary", it).to_pylist() for it in parts))
            if len(found) >= 1 << (kind.bit_width - 1):
                schema = schema.set(
                    position, field.with_type(pyarrow.dictionary("int32", kind.value_type, kind.ordered))
                )
    return schema


def _with_index(schema: Any, levels: list[range]) -> Any:
    """Returns a schema with other ranges in the index of pandas."""
    pandas = schema.pandas_metadata
    for described, labels in zip([it for it in pandas["index_columns"] if isinstance(it, dict)], levels):
        described.update(start=labels.start, stop=labels.stop, step=labels.step)
    return schema.with_metadata({**schema.metadata, b"pandas": json.dumps(pandas)})


def _ranges(file: _File) -> list[range]:
    """Returns the levels of the index that have no column."""
    levels = [range(it["start"], it["stop"], it["step"]) for it in file.index_columns if isinstance(it, dict)]
    # Other programs keep the metadata when they change the rows.
    return [it if len(it) == file.rows else range(file.rows) for it in levels]


def divide(source: Content, size: int, new_file: Callable[[], str], expect: Callable[[int], None]) -> Iterator[str]:
    """Returns the paths of the batches. `expect` gets the number of rows first."""
    with_polars = _uses_polars(source)
    [file] = _in_one_unit([_describe(source, with_polars)])
    expect(file.rows)
    is_of_pandas = file.header.get("library") == "pandas"
    differences = tables.read_differences("pandas", file.pickled) if is_of_pandas else {}
    start = 0
    with _reading(file.name):
        for path, rows in (_with_polars if with_polars else _with_pyarrow)(file, size, new_file):
            if file.header:
                is_sliced = differences.keys() & _OF_ROWS
                tables.add_note(path, file.header, _sliced(differences, start, size) if is_sliced else file.pickled)
            start += rows
            yield path
    if start != file.rows:
        raise _damaged(file.name, f"it has {start} of its {file.rows} rows")


def _with_polars(file: _File, size: int, new_file: Callable[[], str]) -> Iterator[tuple[str, int]]:
    for start in range(0, file.rows, size):
        batch, path = _scan(file.path).slice(start, min(size, file.rows)).collect(), new_file()
        batch.write_parquet(path)
        yield path, len(batch)


def _with_pyarrow(file: _File, size: int, new_file: Callable[[], str]) -> Iterator[tuple[str, int]]:
    levels = _ranges(file)
    common = file.schema if file.header else _with_all_categories([file], file.schema)
    for number, groups in groupby(_row_groups(file, size), key=lambda it: it[0]):
        own = [it[number * size : (number + 1) * size] for it in levels]
        schema = _with_index(common, own) if own else common
        path, rows = new_file(), 0
        with _writer(path, schema, [file]) as writer:
            for _, group in groups:
                # Equal rows must give equal bytes, wherever the blocks of the source end.
                writer.write_table((group if common is file.schema else group.cast(common)).combine_chunks())
                rows += len(group)
        yield path, rows


def _row_groups(file: _File, size: int) -> Iterator[tuple[int, Any]]:
    """Returns tables of at most `_BLOCK_ROWS` rows, each with the number of its batch."""

    def to_table(blocks: list[Any]) -> Any:
        pyarrow = import_module("pyarrow")
        if blocks[0].schema.equals(file.schema):
            return pyarrow.Table.from_batches(blocks, file.schema)
        return pyarrow.Table.from_batches(blocks).cast(file.schema)

    blocks, start, end = [], 0, 0
    with _open(file.path, file.unit) as opened:
        for block in opened.iter_batches(_BLOCK_ROWS, use_threads=False):
            while len(block):
                limit = start + min(_BLOCK_ROWS, size - start % size)
                blocks.append(block.slice(0, min(len(block), limit - end)))
                block, end = block.slice(len(blocks[-1])), end + len(blocks[-1])
                if end == limit:
                    yield start // size, to_table(blocks)
                    blocks, start = [], end
    if blocks:
        yield start // size, to_table(blocks)


def _sliced(differences: dict[str, Any], start: int, size: int) -> bytes:
    rows, own = slice(start, start + size), dict(differences)
    if "index" in own:
        index = own["index"][rows]
        own["index"] = index.remove_unused_levels() if index.nlevels > 1 else index
    if "values" in own:
        own["values"] = {position: values[rows] for position, values in own["values"].items()}
    pickled = io.BytesIO()
    Pickler(pickled).dump(own)
    return pickled.getvalue()


def join(results: list[Content], path: str) -> bool:
    """Writes the rows of all files. Returns False if only pandas can join them, in its memory."""
    with_polars = _uses_polars(results[0])
    described = [_describe(result, with_polars) for result in results]
    # An empty table often has no columns, or other types.
    files = [it for it in described if it.rows] or [max(described, key=lambda it: len(it.schema))]
    first = files[0]
    for file in files:
        if file.header.get("library") != first.header.get("library"):
            raise other_type(file.label, "another library has written it")
    if with_polars:
        with _reading("a result"):
            columns.join_polars([(it.label, _scan(it.path)) for it in files]).sink_parquet(path, maintain_order=True)
    else:
        files = _in_one_unit(files)
        schema = _common_schema(files)
        is_of_pandas = any(it.pandas for it in files)
        if is_of_pandas and (schema := _schema_for_pandas(files)) is None:
            for file in files:
                parquet_types.refuse_distant(file.times, "write all results with the same types, and without an index")
            return False
        if not is_of_pandas and any(it.pickled != first.pickled for it in files):
            raise other_type(next(it.label for it in files if it.pickled != first.pickled), "its schema differs")
        _join_with_pyarrow(files, schema, path)
    if first.header:
        tables.add_note(path, first.header, first.pickled)
    return True


def _common_schema(files: list[_File]) -> Any:
    """Returns types that can contain the columns of all files. Leaves out the index of pandas."""
    pyarrow = import_module("pyarrow")
    schemas = [pyarrow.schema([field for field in it.schema if field.name not in it.index_columns]) for it in files]
    columns.check_names([(file.label, schema.names) for file, schema in zip(files, schemas)])
    last = {it.name: it.type for schema in schemas for it in schema}
    if any(not it.equals(schemas[0]) for it in schemas):
        varying = {it.name for schema in schemas for it in schema if it.type != last[it.name]}
        schemas = [_with_gaps(file, schema, varying, list(last)) for file, schema in zip(files, schemas)]
    common = schemas[0]
    for file, schema in zip(files, schemas):
        try:
            if not schema.equals(common):
                common = pyarrow.unify_schemas([common, schema], promote_options="permissive")
        except pyarrow.ArrowException as error:
            raise other_type(file.label, error) from None
    for file, schema in zip(files, schemas):
        if files[0].pandas and not schema.equals(common):
            # pandas would round large integers without an error.
            floats = [it for it in common if pyarrow.types.is_floating(it.type)]
            if floats:
                _read(file, pyarrow.schema(floats))
    return common.with_metadata(_common_metadata(files))


def _common_metadata(files: list[_File]) -> dict[bytes, bytes]:
    common = dict(files[0].schema.metadata or {})
    for file in files:
        own = file.schema.metadata or {}
        if not file.schema.equals(files[0].schema):
            common.pop(_SPARK_SCHEMA, None)
        differs = any((it in own) != (it in common) for it in parquet_types.SPARK_CALENDARS)
        if differs and _has_early_times(file):
            raise MesonError(
                f"cannot join the results: {file.label} has times before 1900 in another calendar of Spark than "
                f"{files[0].label}; write all results with the same rebase mode"
            )
    return common


def _has_early_times(file: _File) -> bool:
    with _reading(file.name), _open(file.path, file.unit) as opened:
        return any(map(parquet_types.has_early_times, opened.iter_batches(_BLOCK_ROWS, use_threads=False)))


def _with_gaps(file: _File, schema: Any, varying: set[str], names: list[str]) -> Any:
    """Gives the type null to absent `names`, and to `varying` columns without values, whose type is a guess."""
    pyarrow = import_module("pyarrow")
    suspects = [it for it in schema if it.name in varying]
    table = _read(file, pyarrow.schema(suspects)) if suspects else {}
    empty = {it.name for it in suspects if table[it.name].null_count == file.rows}
    absent = [pyarrow.field(it, pyarrow.null()) for it in names if not schema.get_all_field_indices(it)]
    return pyarrow.schema(
        [pyarrow.field(it.name, pyarrow.null()) if it.name in empty else it for it in schema] + absent
    )


def _schema_for_pandas(files: list[_File]) -> Any:
    """Returns the schema of the joined file. `None`: the files differ in more than their rows."""

    def shape(file: _File) -> object:
        index = [it["name"] if isinstance(it, dict) else it for it in file.index_columns]
        return file.pickled, index, file.pandas.get("columns"), file.pandas.get("column_indexes")

    first = files[0]
    if any(not it.schema.equals(first.schema) or shape(it) != shape(first) for it in files):
        return None
    if tables.read_differences("pandas", first.pickled).keys() & _OF_ROWS:
        return None
    ranges = [labels for it in files for labels in _ranges(it)]
    if not ranges:
        return first.schema
    if len(first.index_columns) > 1:
        return None
    start, step, rows = ranges[0].start, ranges[0].step, sum(map(len, ranges))
    if first.index_columns[0]["name"] is None and all(it == range(len(it)) for it in ranges):
        return _with_index(first.schema, [range(rows)])
    if all(it.step == step for it in ranges) and all(a[-1] + step == b.start for a, b in zip(ranges, ranges[1:])):
        return _with_index(first.schema, [range(start, start + rows * step, step)])
    return None


def _read(file: _File, schema: Any) -> Any:
    with _reading(file.name), _open(file.path, file.unit) as opened:
        table = opened.read(None if file.schema.names == schema.names else schema.names, use_threads=False)
    if table.schema.equals(schema):
        return table
    pyarrow = import_module("pyarrow")
    named = dict(zip(table.schema.names, table.columns))
    found = table.columns if table.schema.names == schema.names else map(named.get, schema.names)
    try:
        fitted = [
            pyarrow.nulls(file.rows, field.type) if it is None or it.null_count == len(it) else it.cast(field.type)
            for it, field in zip(found, schema)
        ]
        return pyarrow.Table.from_arrays(fitted, schema=schema)
    except pyarrow.ArrowException as error:
        raise other_type(file.label, error) from None


def _join_with_pyarrow(files: list[_File], schema: Any, path: str) -> None:
    waiting, rows = [], 0
    schema = _with_all_categories(files, schema)
    with _writer(path, schema, files) as writer:
        for file in files:
            waiting.append(_read(file, schema))
            rows += file.rows
            if rows >= _BLOCK_ROWS or file is files[-1]:
                writer.write_table(import_module("pyarrow").concat_tables(waiting))
                waiting, rows = [], 0
