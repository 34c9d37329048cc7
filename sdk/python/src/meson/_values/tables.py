"""Writes tables as Parquet and arrays as NPY, which other languages can read.

Parquet does not keep everything of a table of pandas, such as the frequency of its index. So the file has a note
between its data and its footer, where other readers do not look: https://parquet.apache.org/docs/file-format/

    data | JSON with the library | newline | pickle with the differences, if any | length | MESON1 | footer
"""

from __future__ import annotations

import io
import itertools
import json
import os
import sys
import warnings
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

from .. import MesonError, _imported_early
from .forms import ARRAY, OUTLINE, TABLE
from .pickles import Pickler, Unpickler, missing

if TYPE_CHECKING:
    from .encoding import Encoder

TYPES = {"pandas": "DataFrame", "polars": "DataFrame", "pyarrow": "Table"}
# For `read`: any library that the process has imported.
IMPORTED = "imported"

_MARK = b"MESON1"
_MAPPED_FROM_BYTES = 1 << 20
# Each mapped array keeps a file open.
_MAX_MAPPED = 128
_mapped = itertools.count()


def _is_exactly(value: object, module: str, name: str) -> bool:
    return type(value) is getattr(sys.modules.get(module), name, None)


def write(encoder: Encoder, value: Any) -> dict[str, Any] | None:
    """Returns the reference to a file with the value. `None`: these formats cannot contain it."""
    if _is_exactly(value, "numpy", "ndarray") or _is_exactly(value, "numpy", "memmap"):
        if value.dtype.hasobject or value.dtype.isbuiltin == 2 or value.dtype.metadata:
            return None
        # The format loses the alignment, and numpy refuses to read a long header.
        if value.dtype.isalignedstruct or (value.dtype.names and len(str(value.dtype.descr)) > 9000):
            return None
        file = encoder.write(ARRAY, lambda path: sys.modules["numpy"].save(path, value, allow_pickle=False))
        if value.ndim:
            file[OUTLINE] = {"length": len(value)}
        return file
    is_series = _is_exactly(value, "pandas", "Series")
    library = "pandas" if is_series else next((it for it in TYPES if _is_exactly(value, it, TYPES[it])), None)
    if library is None:
        return None
    path = encoder.new_path(TABLE)
    pickled = io.BytesIO()
    try:
        differences = _write_table(library, value, path)
        if differences:
            pickler = Pickler(pickled)
            pickler.dump(differences)
            encoder.code |= pickler.code
    except OSError:
        raise  # Another attempt may succeed.
    except Exception:
        # Such as columns with several types, or a missing pyarrow.
        return None
    # Parquet counts the rows in the columns.
    rows = {"rows": len(value)} if value.shape[1:] == (0,) else {}
    add_note(path, {"library": library, **rows}, pickled.getvalue())
    return encoder.file(path)


def _write_table(library: str, table: Any, path: str) -> dict[str, Any]:
    """Returns what the file does not keep.

    A sample is read from `path` first. A thread of Arrow would release a `BytesIO` later, and abort an ending process.
    """
    if library == "polars":
        table.write_parquet(path)
        return {}
    if library == "pyarrow":
        parquet = import_module("pyarrow.parquet")
        parquet.write_table(table.slice(0, 1), path)
        # Raises for a table that the next step could not read.
        parquet.read_table(path).cast(table.schema)
        parquet.write_table(table, path)
        return {} if parquet.read_schema(path).equals(table.schema) else {"schema": table.schema}
    with warnings.catch_warnings():
        # They describe the losses that the note repairs.
        warnings.simplefilter("ignore")
        frame = table.to_frame(str(table.name)) if table.ndim == 1 else table
        found = _differences(frame, path)
        frame.to_parquet(path)
        if not table.flags.allows_duplicate_labels:
            found["unique"] = True
        return {**found, **({"series": table.name} if table.ndim == 1 else {})}


def _differences(table: Any, path: str) -> dict[str, Any]:
    """Finds the losses with the first row. `_depends_on_rows` names the columns for which this is not enough."""
    pandas = sys.modules["pandas"]
    sample = table.iloc[:1]
    sample.to_parquet(path)
    read = pandas.read_parquet(path)
    found: dict[str, Any] = {}
    if not _is_same(read.columns, table.columns):
        found["columns"] = table.columns
    levels = getattr(table.index, "levels", [table.index])
    if not _is_same(read.index, sample.index) or any(map(_depends_on_rows, levels)):
        found["index"] = table.index
    if table.attrs:
        found["attrs"] = table.attrs
    for position, kind in enumerate(table.dtypes):
        column = table.iloc[:, position]
        if kind == "object" and pandas.api.types.infer_dtype(column) == "string":
            gaps = column[column.isna()]
            if len(set(map(type, gaps))) <= 1:
                if len(gaps) or read.dtypes.iloc[position] != kind:
                    found.setdefault("texts", {})[position] = gaps.iloc[0] if len(gaps) else None
                continue
        if _depends_on_rows(column) or not _is_same_type(read.dtypes.iloc[position], kind):
            found.setdefault("values", {})[position] = _values(column)
    return found


def _depends_on_rows(values: Any) -> bool:
    if str(values.dtype) in ("Float32", "Float64"):
        # pandas reads NaN in these columns as NA.
        return bool(sys.modules["numpy"].isnan(values.to_numpy(dtype=float, na_value=0.0)).any())
    return str(values.dtype) in ("object", "category")


def _is_same_type(a: Any, b: Any) -> bool:
    return bool(a == b and type(getattr(a, "tz", None)) is type(getattr(b, "tz", None)))


def _is_same(a: Any, b: Any) -> bool:
    return bool(type(a) is type(b) and a.identical(b) and _is_same_type(a.dtype, b.dtype))


def _footer_start(file: Any) -> int:
    end = file.seek(-8, os.SEEK_END)
    return int(end - int.from_bytes(file.read(4), "little"))


def has_arrow_schema(path: str) -> bool:
    """Returns whether a library that is based on Arrow has written a Parquet file."""
    with open(path, "rb") as file:
        file.seek(_footer_start(file))
        return b"ARROW:schema" in file.read()


def add_note(path: str, header: dict[str, Any], pickled: bytes) -> None:
    note = json.dumps(header).encode() + b"\n" + pickled
    with open(path, "r+b") as file:
        start = file.seek(_footer_start(file))
        footer = file.read()
        file.seek(start)
        file.writelines([note, len(note).to_bytes(8, "little"), _MARK, footer])


def read_note(path: str) -> tuple[dict[str, Any], bytes]:
    """Returns the JSON and the pickle in the note of a table. Both are empty if another program wrote it."""
    with open(path, "rb") as file:
        end = file.seek(max(0, _footer_start(file) - 8 - len(_MARK)))
        length = int.from_bytes(file.read(8), "little")
        if file.read(len(_MARK)) != _MARK or length > end:
            return {}, b""
        file.seek(end - length)
        header, _, pickled = file.read(length).partition(b"\n")
    return json.loads(header), pickled


def read_differences(library: str, pickled: bytes) -> dict[str, Any]:
    try:
        return dict(Unpickler(io.BytesIO(pickled)).load()) if pickled else {}
    except (ImportError, AttributeError) as error:
        raise missing(TYPES[library], error) from None
    except (TypeError, ValueError, NotImplementedError) as error:
        raise MesonError(
            f"cannot read a table with {library} {import_module(library).__version__}: {error}; use the version that "
            "wrote it, for example with `same_packages=True`"
        ) from error


def read(path: str, library: str, keys: list[str]) -> Any:
    """Returns a table of `library`, or its column in `keys`. Without a library, uses the one that wrote it."""
    header, pickled = read_note(path)
    writer = header.get("library", "")
    if library not in TYPES:
        order = sorted(TYPES, key=lambda name: name != writer)
        imported = [name for name in order if name in sys.modules and name not in _imported_early]
        imported = imported if library == IMPORTED or not writer else []
        library = next(iter(imported or filter(find_spec, order)), writer or "pandas")
    _imported_early.difference_update([library, "pyarrow"] if library == "pandas" else [library])
    try:
        if library == "pyarrow":
            table = import_module("pyarrow.parquet").read_table(path)
        else:
            table = import_module(library).read_parquet(path)
    except ImportError as error:
        raise not_installed(path, error) from None
    if pickled and library == writer:
        differences = read_differences(library, pickled)
        table = table.cast(differences["schema"]) if library == "pyarrow" else _repaired(table, differences)
    if len(table) < header.get("rows", 0):
        table = without_columns(library, table, header["rows"])
    for key in keys:
        table = table[int(key) if key.isdigit() and key not in getattr(table, "columns", ()) else key]
    return table


def without_columns(library: str, empty: Any, rows: int) -> Any:
    module = sys.modules[library]
    if library == "pyarrow":
        return module.table({"": module.nulls(rows)}, metadata=empty.schema.metadata).select([])
    if library == "polars":
        return module.select(module.repeat(None, rows).alias("row")).drop("row")
    return empty.reindex(module.RangeIndex(rows))


def _repaired(table: Any, differences: dict[str, Any]) -> Any:
    pandas = sys.modules["pandas"]
    index = differences.get("index", table.index)
    names = differences.get("columns", table.columns)
    columns = {position: _values(table.iloc[:, position]) for position in range(table.shape[1])}
    for position, gap in differences.get("texts", {}).items():
        column = table.iloc[:, position]
        columns[position] = column.to_numpy(dtype=object, copy=True)
        columns[position][column.isna().to_numpy()] = gap
    columns.update(differences.get("values", {}))
    # With its type, pandas does not convert a column of objects.
    series = {position: pandas.Series(values, dtype=values.dtype) for position, values in columns.items()}
    table = pandas.DataFrame(series, index=pandas.RangeIndex(len(index)))
    table.index, table.columns, table.attrs = index, names, differences.get("attrs", {})
    if "series" in differences:
        table = table.iloc[:, 0]
        table.name = differences["series"]
    table.flags.allows_duplicate_labels = "unique" not in differences
    return table


def _values(column: Any) -> Any:
    """Returns a column without its index."""
    return column.to_numpy() if isinstance(column.dtype, sys.modules["numpy"].dtype) else column.array


def read_array(path: str, keys: list[str]) -> Any:
    """Returns an array, or the part with these indices."""
    try:
        numpy = import_module("numpy")
    except ImportError as error:
        raise not_installed(path, error) from None
    if not keys:
        return _whole_array(numpy, path)
    part = numpy.load(path, mmap_mode="r")
    for key in keys:
        part = part[int(key) if key.isdigit() else key]
    return numpy.array(part) if part.shape else part.item() if part.dtype.kind in "biufU" else part


def _whole_array(numpy: Any, path: str) -> Any:
    """Maps a large input of a step. Changes of the array stay in the memory of this process."""
    file = os.stat(path)
    # Only the inputs of a step are read-only. Other files may change.
    if file.st_size < _MAPPED_FROM_BYTES or file.st_mode & 0o222 or next(_mapped) >= _MAX_MAPPED:
        return numpy.load(path)
    mapped = numpy.load(path, mmap_mode="c")
    # joblib must not find the map in `base`: its workers would open the file, and miss the changes of the step.
    data = numpy.frombuffer(memoryview(mapped.base)[-mapped.nbytes :], numpy.uint8)
    return numpy.ndarray(mapped.shape, mapped.dtype, data, strides=mapped.strides)


def not_installed(path: str, error: ImportError) -> MesonError:
    package = "pyarrow" if "pyarrow" in str(error) else (error.name or "it")
    return MesonError(
        f"cannot use {os.path.basename(path)}: Python has no package {package}; add {package} to the `requirements` of "
        "the step"
    )
