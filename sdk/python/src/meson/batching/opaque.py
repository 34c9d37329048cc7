"""Copies the columns of Parquet whose types Arrow does not have, as plain bytes.

The INT96 timestamps of Spark and Hive have nanoseconds in any year, so no timestamp of Arrow can hold them all. But
their pages equal those of strings with 12 bytes. So the reader gets a footer with that type, and the footer of the
written file gets the original type again. Geometries, enums and BSON only need the second part.

The numbers of the fields: https://github.com/apache/parquet-format/blob/master/src/main/thrift/parquet.thrift
"""

from __future__ import annotations

import base64
import io
import os
import shutil
import tempfile
from collections.abc import Iterator
from importlib import import_module
from typing import Any, NamedTuple

from . import footers
from .footers import BINARY, I32, Struct, items

# Of FileMetaData, RowGroup, ColumnChunk and KeyValue.
_SCHEMA, _ROW_GROUPS, _PAIRS, _CHUNKS, _CHUNK_METADATA, _KEY, _VALUE = 2, 4, 5, 1, 3, 1, 2
# Of SchemaElement. ColumnMetaData has its type in the same field.
_TYPE, _LENGTH, _NAME, _CHILDREN, _CONVERTED, _LOGICAL = 1, 2, 4, 5, 6, 10
_INT96, _FIXED = (I32, 3), (I32, 7)
_ANNOTATIONS = ("Geometry", "Geography", "Enum", "BSON")
# The Julian days from 1677-09-22 to 2262-04-10, which nanoseconds in 64 bits can hold.
_NANOSECOND_DAYS = range(2_440_588 - 106_751, 2_440_588 + 106_751)


class Column(NamedTuple):
    # As pyarrow reads it from the original file.
    field: Any
    # The element of each leaf. `None`: pyarrow keeps its type.
    leaves: list[Struct | None]

    @property
    def types(self) -> list[object]:
        return [it and (it[_TYPE], it.get(_LOGICAL)) for it in self.leaves]


def find(path: str, file: Any) -> dict[str, Column]:
    """Returns these columns of an open `ParquetFile`."""
    chosen = [it.physical_type == "INT96" or str(it.logical_type).startswith(_ANNOTATIONS) for it in file.schema]
    if not any(chosen):
        return {}
    columns = {it.name: Column(it, []) for it in file.schema_arrow}
    for (name, element), is_chosen in zip(_leaves(footers.read(path)), chosen):
        columns[name].leaves.append(element if is_chosen else None)
    return {name: it for name, it in columns.items() if any(it.leaves)}


def metadata_with_bytes(path: str) -> Any:
    """Returns the metadata with which pyarrow reads INT96 as bytes."""
    footer = footers.read(path)
    _hide_times(footer)
    return import_module("pyarrow.parquet").read_metadata(io.BytesIO(b"PAR1" + footers.encode(footer)))


def restore(path: str, schema: Any, columns: dict[str, Column]) -> None:
    """Gives the columns their original types in a file that pyarrow has written with `schema`."""
    footer = footers.read(path)
    originals = {name: iter(it.leaves) for name, it in columns.items()}
    for position, (name, element) in enumerate(_leaves(footer)):
        if name in originals and (original := next(originals[name])):
            element.pop(_LENGTH, None)
            element.update({it: original[it] for it in (_TYPE, _CONVERTED, _LOGICAL) if it in original})
            _set_chunks(footer, position, original[_TYPE])
    fields = [it.with_type(columns[it.name].field.type) if it.name in columns else it for it in schema]
    for pair in items(footer, _PAIRS):
        if pair[_KEY][1] == b"ARROW:schema":
            encoded = import_module("pyarrow").schema(fields, schema.metadata).serialize()
            pair[_VALUE] = BINARY, base64.b64encode(encoded)
    footers.replace(path, footer)


def distant_column(path: str, with_polars: bool) -> str | None:
    """Returns a column with an INT96 time that the library would change if it read the file in its usual way."""
    footer = footers.read(path)
    if not (names := _hide_times(footer)):
        return None
    footer.pop(_PAIRS, None)
    # polars takes no other footer than that of the file.
    with tempfile.TemporaryDirectory() as folder:
        copy = shutil.copyfile(path, os.path.join(folder, "times.parquet"))
        footers.replace(copy, footer)
        read = import_module("polars").read_parquet if with_polars else import_module("pyarrow.parquet").read_table
        for name in names:
            column = read(copy, columns=[name])[name]
            parts = (column.slice(start, 1 << 16) for start in range(0, len(column), 1 << 16))
            if any(_is_distant(it.to_list() if with_polars else it.to_pylist()) for it in parts):
                return name
    return None


def _is_distant(value: object) -> bool:
    if isinstance(value, (dict, list, tuple)):
        return any(map(_is_distant, value.values() if isinstance(value, dict) else value))
    return isinstance(value, bytes) and len(value) == 12 and int.from_bytes(value[8:], "little") not in _NANOSECOND_DAYS


def _hide_times(footer: Struct) -> list[str]:
    """Declares each INT96 as 12 bytes. Returns the names of these columns."""
    names = []
    for position, (name, element) in enumerate(_leaves(footer)):
        if element[_TYPE] == _INT96:
            element.update({_TYPE: _FIXED, _LENGTH: (I32, 12)})
            _set_chunks(footer, position, _FIXED)
            names.append(name)
    return names


def _set_chunks(footer: Struct, position: int, kind: tuple[int, int]) -> None:
    for group in items(footer, _ROW_GROUPS):
        items(group, _CHUNKS)[position][_CHUNK_METADATA][1][_TYPE] = kind


def _leaves(footer: Struct) -> Iterator[tuple[str, Struct]]:
    """Returns each leaf with the name of its column. The schema lists its tree depth first."""
    name, waiting = "", 0
    for element in items(footer, _SCHEMA)[1:]:
        if not waiting:
            name, waiting = element[_NAME][1].decode(), 1
        children = element.get(_CHILDREN, (I32, 0))[1]
        waiting += children - 1
        if not children and _TYPE in element:
            yield name, element
