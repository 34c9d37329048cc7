"""Divides and joins Parquet files, with the note that `tables` has added.

pandas describes its index in the metadata: https://pandas.pydata.org/docs/development/developer.html
"""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from itertools import groupby
from typing import Any, NamedTuple

from .. import MesonError
from .._values import tables
from ..pickles import Pickler
from .kinds import Content

# The number of rows that are read or written at once.
_BLOCK_ROWS = 1 << 16
# The differences that have an entry for each row.
_OF_ROWS = {"index", "values"}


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

    @property
    def pandas(self) -> dict[str, Any]:
        return dict(self.schema.pandas_metadata or {})

    @property
    def index_columns(self) -> list[Any]:
        """The names of the columns with the index of pandas, or a dict for a range."""
        return list(self.pandas.get("index_columns", []))


def _name(source: Content) -> str:
    return f"the result of {source.label}" if source.label else source.name


def _note(source: Content) -> tuple[dict[str, Any], bytes]:
    name = _name(source)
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


def _open(path: str) -> Any:
    # By default, pyarrow keeps all bytes that it has read.
    options = {"pre_buffer": False, "buffer_size": 1 << 20, "page_checksum_verification": True}
    return import_module("pyarrow.parquet").ParquetFile(path, **options)


def _describe(source: Content, with_polars: bool) -> _File:
    name = _name(source)
    header, pickled = _note(source)
    with _reading(name):
        if with_polars:
            scan = _scan(source.path)
            rows, schema = scan.select(import_module("polars").len()).collect().item(), scan.collect_schema()
        else:
            with _open(source.path) as file:
                rows, schema = file.metadata.num_rows, file.schema_arrow
    return _File(source.path, name, source.label, header, pickled, rows, schema)


def _options(path: str) -> dict[str, bool]:
    """Keeps the timestamps of Spark and Hive, which cannot read the default ones."""
    with _open(path) as file:
        return {"use_deprecated_int96_timestamps": any(it.physical_type == "INT96" for it in file.schema)}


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
    file = _describe(source, with_polars)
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
    levels, options = _ranges(file), _options(file.path)
    for number, groups in groupby(_row_groups(file, size), key=lambda it: it[0]):
        own = [it[number * size : (number + 1) * size] for it in levels]
        schema = _with_index(file.schema, own) if own else file.schema
        path, rows = new_file(), 0
        with import_module("pyarrow.parquet").ParquetWriter(path, schema, **options) as writer:
            for _, group in groups:
                # Equal rows must give equal bytes, wherever the blocks of the source end.
                writer.write_table(group.combine_chunks())
                rows += len(group)
        yield path, rows


def _row_groups(file: _File, size: int) -> Iterator[tuple[int, Any]]:
    """Returns tables of at most `_BLOCK_ROWS` rows, each with the number of its batch."""
    to_table = import_module("pyarrow").Table.from_batches
    blocks, start, end = [], 0, 0
    with _open(file.path) as opened:
        for block in opened.iter_batches(_BLOCK_ROWS, use_threads=False):
            while len(block):
                limit = start + min(_BLOCK_ROWS, size - start % size)
                blocks.append(block.slice(0, min(len(block), limit - end)))
                block, end = block.slice(len(blocks[-1])), end + len(blocks[-1])
                if end == limit:
                    yield start // size, to_table(blocks, file.schema)
                    blocks, start = [], end
    if blocks:
        yield start // size, to_table(blocks, file.schema)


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


def check_columns(results: list[tuple[str, list[Any]]]) -> None:
    """Compares the columns of each result with those of the first one."""
    first, expected = results[0]
    for label, names in results:
        if names != expected:
            raise MesonError(
                f"cannot join the results: {first} has the columns {str(expected)[:200]}, but {label} has "
                f"{str(names)[:200]}; return the same columns in the same order"
            )


def _other_type(label: str, reason: object) -> MesonError:
    return MesonError(
        f"cannot join the results: the types of {label} do not fit those of the others ({reason}); give each column "
        "the same type in all results"
    )


def join(results: list[Content], path: str) -> bool:
    """Writes the rows of all files. Returns False if only pandas can join them, in its memory."""
    with_polars = _uses_polars(results[0])
    described = [_describe(result, with_polars) for result in results]
    # An empty table often has no columns, or other types.
    files = [it for it in described if it.rows] or [max(described, key=lambda it: len(it.schema))]
    first = files[0]
    for file in files:
        if file.header.get("library") != first.header.get("library"):
            raise _other_type(file.label, "another library has written it")
    if with_polars:
        _join_with_polars(files, path)
    else:
        schema = _common_schema(files)
        is_of_pandas = any(it.pandas for it in files)
        if is_of_pandas and (schema := _schema_for_pandas(files)) is None:
            return False
        if not is_of_pandas and any(it.pickled != first.pickled for it in files):
            raise _other_type(next(it.label for it in files if it.pickled != first.pickled), "its schema differs")
        _join_with_pyarrow(files, schema, path)
    if first.header:
        tables.add_note(path, first.header, first.pickled)
    return True


def _join_with_polars(files: list[_File], path: str) -> None:
    polars = import_module("polars")
    check_columns([(it.label, it.schema.names()) for it in files])
    types: dict[str, Any] = {}
    for file in files:
        for name, kind in file.schema.items():
            if kind != polars.Null and types.setdefault(name, kind) != kind:
                raise _other_type(file.label, f"its column {name} is {kind}, not {types[name]}")
    with _reading("a result"):
        polars.concat([_scan(it.path).cast(types) for it in files]).sink_parquet(path, maintain_order=True)


def _common_schema(files: list[_File]) -> Any:
    """Returns types that can contain the columns of all files. Leaves out the index of pandas."""
    pyarrow = import_module("pyarrow")
    schemas = [pyarrow.schema([field for field in it.schema if field.name not in it.index_columns]) for it in files]
    check_columns([(file.label, schema.names) for file, schema in zip(files, schemas)])
    if files[0].pandas:
        kinds = (pyarrow.string(), pyarrow.large_string())
        texts = {it.name: it for schema in schemas for it in schema if it.type in kinds}
        schemas = [_with_empty_texts(file, schema, texts) for file, schema in zip(files, schemas)]
    common = schemas[0]
    for file, schema in zip(files, schemas):
        try:
            if not schema.equals(common):
                common = pyarrow.unify_schemas([common, schema], promote_options="permissive")
        except pyarrow.ArrowException as error:
            raise _other_type(file.label, error) from None
    for file, schema in zip(files, schemas):
        if files[0].pandas and not schema.equals(common):
            # pandas would round large integers without an error.
            floats = [it for it in common if pyarrow.types.is_floating(it.type)]
            _read(file, pyarrow.schema(floats))
    return common.with_metadata(files[0].schema.metadata or {})


def _with_empty_texts(file: _File, schema: Any, texts: dict[str, Any]) -> Any:
    """Corrects the type of columns without values, which pandas reads as numbers. Other batches have `texts` there."""
    pyarrow = import_module("pyarrow")
    suspects = [it for it in schema if it.name in texts and pyarrow.types.is_floating(it.type)]
    if not suspects:
        return schema
    table = _read(file, pyarrow.schema(suspects))
    empty = {it.name for it in suspects if table[it.name].null_count == file.rows}
    return pyarrow.schema([texts[it.name] if it.name in empty else it for it in schema])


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
    if all(it == range(len(it)) for it in ranges):
        return _with_index(first.schema, [range(rows)])
    if all(it.step == step for it in ranges) and all(a[-1] + step == b.start for a, b in zip(ranges, ranges[1:])):
        return _with_index(first.schema, [range(start, start + rows * step, step)])
    return None


def _read(file: _File, schema: Any) -> Any:
    with _reading(file.name), _open(file.path) as opened:
        table = opened.read(None if file.schema.names == schema.names else schema.names, use_threads=False)
    try:
        table = table if table.schema.names == schema.names else table.select(schema.names)
        return table if table.schema.equals(schema) else table.cast(schema)
    except import_module("pyarrow").ArrowException as error:
        raise _other_type(file.label, error) from None


def _join_with_pyarrow(files: list[_File], schema: Any, path: str) -> None:
    waiting, rows = [], 0
    with import_module("pyarrow.parquet").ParquetWriter(path, schema, **_options(files[0].path)) as writer:
        for file in files:
            waiting.append(_read(file, schema))
            rows += file.rows
            if rows >= _BLOCK_ROWS or file is files[-1]:
                writer.write_table(import_module("pyarrow").concat_tables(waiting))
                waiting, rows = [], 0
