"""Joins the results of a loop to one value of the same kind."""

from __future__ import annotations

import sys
from importlib import import_module
from typing import Any

from .. import MesonError
from .._values import long, tables
from .._values.encoding import Encoder, decode
from .._values.forms import FILE, OUTLINE, TABLE
from . import columns, folders, kinds, lists, parquet, texts
from .divide import map_array
from .kinds import Content, NewPath, Reading

NAME = "result"
# The number of iterations that an error names.
_NAMED = 10


def labeled(results: Any, first: int, skip_missing: object, new_path: NewPath) -> tuple[list[tuple[str, Any]], int]:
    """Returns the results with their names for errors, and how many are missing. `first` is their first iteration."""
    if not isinstance(skip_missing, bool):
        raise MesonError(f"cannot use skip_missing = {skip_missing!r}: it must be True or False")
    whole = kinds.inspect(results, None, new_path)
    if whole.kind != kinds.LIST:
        raise MesonError(f"cannot join {whole.describe()}; pass the results of a step in a loop, after the loop")
    results = long.load(whole.path) if whole.path else whole.value
    missing = [str(number) for number, result in enumerate(results, first) if result is None]
    if missing and not skip_missing:
        named = ", ".join(missing[:_NAMED]) + (" and others" if len(missing) > _NAMED else "")
        raise MesonError(
            f"cannot join the results: there is none for iteration {named}, which failed, was skipped or returned "
            "nothing; repeat them with `mesonctl retry RUN --where true`, or set skip_missing = True"
        )
    if missing:
        print(f"concat leaves out iteration {', '.join(missing)}: there is no result", file=sys.stderr)
    found = [(f"iteration {number}", it) for number, it in enumerate(results, first) if it is not None]
    return found, len(missing)


def join(results: list[tuple[str, Any]], reading: Reading, new_path: NewPath) -> Any:
    """Returns the joined value as JSON. A list is in a file, unless it is empty."""
    reading.check()
    found = [_inspect(label, value, reading.format, new_path) for label, value in results if value not in ([], {})]
    if not found:
        return []
    first = found[0]
    for result in found:
        if result.kind != first.kind:
            raise MesonError(
                f"cannot join the results: {first.label} has {first.kind}, but {result.label} has {result.kind}; "
                "return the same kind of value in each iteration"
            )
    if first.kind == kinds.LIST:
        return _lists(found, new_path)
    if first.kind == kinds.SPARSE:
        return Encoder(NAME, new_path).encode(_sparse(found))
    if first.kind == kinds.TENSOR:
        return Encoder(NAME, new_path).encode(_tensors(found))
    if first.kind == kinds.DICT:
        return _dicts(found, reading, new_path)
    if first.kind in (kinds.CSV, kinds.LINES):
        return {FILE: texts.join(found, reading, new_path)}
    are_files = all(result.path for result in found)
    if first.kind == kinds.ARRAY:
        return _arrays(found, new_path(first.name)) if are_files else _pickled_arrays(found, new_path)
    if first.kind == kinds.ROWS:
        path = new_path(f"{NAME}.{TABLE}")
        if are_files and all(map(parquet.has_columns, found)) and parquet.join(found, path):
            return {FILE: path}
        return Encoder(NAME, new_path).encode(_in_memory([(it.label, decode(it.value)) for it in found]))
    path = new_path(first.name)
    if first.kind == kinds.FOLDER:
        folders.join(found, path)
    elif not parquet.join(found, path):
        _in_memory([(it.label, tables.read(it.path, "pandas", [])) for it in found]).to_parquet(path)
    return {FILE: path}


def _inspect(label: str, value: Any, format: str | None, new_path: NewPath) -> Content:
    result = kinds.inspect(value, format, new_path)._replace(label=label)
    if result.kind == kinds.SINGLE:
        # R writes a vector with one item like this.
        return Content(kinds.LIST, [result.value], "", label)
    if result.kind in (kinds.OTHER_OBJECT, kinds.OTHER_FILE):
        is_file = result.kind == kinds.OTHER_FILE
        remedy = (
            kinds.FILE_REMEDY if is_file else "return a list, a table or an array, or use the results without concat"
        )
        raise MesonError(f"cannot join the results: {label} has {result.describe()}; {remedy}")
    return result


def _lists(results: list[Content], new_path: NewPath) -> Any:
    writer = lists.ListWriter(NAME, new_path, kinds.copy)
    for result in results:
        for items in lists.read(result.path) if result.path else [result.value]:
            writer.extend(items)
    path = writer.close()
    return {FILE: path, OUTLINE: {"length": writer.length}} if writer.length else []


def _dicts(results: list[Content], reading: Reading, new_path: NewPath) -> dict[str, Any]:
    """Joins the values of each key."""
    first = results[0]
    for result in results:
        if result.value.keys() != first.value.keys():
            raise MesonError(
                f"cannot join the results: {first.label} has a dict with the keys {str(list(first.value))[:200]}, but "
                f"{result.label} has {str(list(result.value))[:200]}; return the same keys in each iteration"
            )
        for key, value in result.value.items():
            if kinds.inspect(value, reading.format, new_path).kind == kinds.SINGLE:
                raise MesonError(
                    f"cannot join the results: {result.label} has a dict with a single value for {key!r}; return a "
                    "list, a table or an array for each key, or use the results without concat"
                )
    return {
        key: join([(f"{key!r} of {it.label}", it.value[key]) for it in results], reading, new_path)
        for key in first.value
    }


def _tensors(results: list[Content]) -> Any:
    tensors = [(it.label, decode(it.value)) for it in results]
    tensors = [it for it in tensors if it[1].shape[:1] != (0,)] or tensors[:1]
    first, model = tensors[0]
    if type(model).__module__ != "torch":
        raise MesonError(f"cannot join the tensors of {type(model).__module__}; return arrays of numpy")
    for label, tensor in tensors:
        if not tensor.shape or (tensor.dtype, tensor.shape[1:]) != (model.dtype, model.shape[1:]):
            raise MesonError(
                f"cannot join the results: {first} has a tensor of {model.dtype} with the shape {tuple(model.shape)}, "
                f"but {label} has one of {tensor.dtype} with {tuple(tensor.shape)}; only the number of rows may differ"
            )
    return sys.modules["torch"].cat([it.detach() for _, it in tensors])


def _check_exact(label: str, array: Any, common: Any) -> None:
    """Refuses integers that are too large for the floats of other results."""
    if array.size and array.dtype.kind in "iu" and common.kind == "f":
        values = import_module("numpy").asarray(array)
        if max(int(values.max()), -int(values.min())) > 1 << 53:
            raise MesonError(
                f"cannot join the results: {label} has integers that the common type {common} would round; give "
                "each array the same type"
            )


def _common_type(arrays: list[tuple[str, Any, tuple[int, ...]]]) -> tuple[Any, tuple[int, ...]]:
    """Returns the type and the shape for arrays with these labels, types and shapes. Empty arrays do not count."""
    for label, _, shape in arrays:
        if not shape:
            raise MesonError(f"cannot join the results: {label} has an array without dimensions; use a list")
    filled = [it for it in arrays if it[2][0]] or arrays[:1]
    first, common, expected = filled[0]
    for label, kind, shape in filled:
        # Texts differ in their length. Other conversions can change values.
        is_related = any(kind.kind in it and common.kind in it for it in ("iuf", "c", "S", "U"))
        if shape[1:] != expected[1:] or not (kind == common or is_related):
            raise MesonError(
                f"cannot join the results: {first} has an array of {filled[0][1]} with the shape {expected}, but "
                f"{label} has one of {kind} with {shape}; only the number of rows may differ"
            )
        common = common if kind == common else import_module("numpy").promote_types(common, kind)
    return common, (sum(shape[0] for _, _, shape in filled), *expected[1:])


def _arrays(results: list[Content], path: str) -> dict[str, Any]:
    kind, shape = _common_type([(it.label, (array := map_array(it)).dtype, array.shape) for it in results])
    offset = import_module("numpy.lib.format").open_memmap(path, "w+", kind, shape).offset
    with open(path, "r+b") as file:
        file.seek(offset)
        for result in results:
            if len(array := map_array(result)):
                _check_exact(result.label, array, kind)
                array.astype(kind, order="C", copy=False).tofile(file)
    return {FILE: path, OUTLINE: {"length": shape[0]}}


def _pickled_arrays(results: list[Content], new_path: NewPath) -> Any:
    numpy = import_module("numpy")
    arrays = [map_array(it) if it.path else decode(it.value) for it in results]
    kind, _ = _common_type([(result.label, it.dtype, it.shape) for result, it in zip(results, arrays)])
    for result, array in zip(results, arrays):
        _check_exact(result.label, array, kind)
    module = numpy.ma if any(map(numpy.ma.isMaskedArray, arrays)) else numpy
    return Encoder(NAME, new_path).encode(module.concatenate([it for it in arrays if len(it)] or arrays[:1]))


def _sparse(results: list[Content]) -> Any:
    """Returns the rows of all matrices, in the format of the first one."""
    matrices = [decode(it.value) for it in results]
    kind, shape = _common_type([(result.label, it.dtype, it.shape) for result, it in zip(results, matrices)])
    if len(shape) != 2:
        raise MesonError("cannot join the results: a sparse array must have two dimensions; use reshape()")
    for result, matrix in zip(results, matrices):
        if matrix.dtype != kind:
            _check_exact(result.label, matrix.tocoo().data, kind)
    filled = [it for it in matrices if it.shape[0]] or matrices[:1]
    return import_module("scipy.sparse").vstack(filled, format=filled[0].format, dtype=kind)


def _in_memory(results: list[tuple[str, Any]]) -> Any:
    """Joins tables with their own library."""
    results = [it for it in results if len(it[1])] or results[:1]
    first, kind = results[0][0], type(results[0][1])
    for label, table in results:
        if type(table) is not kind:
            raise MesonError(
                f"cannot join the results: {first} has a {kind.__module__}.{kind.__name__}, but {label} has a "
                f"{type(table).__module__}.{type(table).__name__}; return the same kind of value in each iteration"
            )
    name = kind.__module__.partition(".")[0]
    if name not in tables.TYPES:
        raise MesonError(f"cannot join the tables of {name}; return those of pandas, polars or pyarrow")
    library = sys.modules[name]
    names = "column_names" if name == "pyarrow" else "columns"
    columns.check_names([(label, list(getattr(table, names, []))) for label, table in results])
    parts = [table for _, table in results]
    if name == "pandas":
        return columns.join_pandas(parts)
    if parts[0].shape[1:] == (0,):
        return tables.without_columns(name, parts[0], sum(map(len, parts)))
    try:
        return library.concat(parts) if name == "polars" else library.concat_tables(parts)
    except MemoryError:
        raise
    except Exception as error:
        raise MesonError(f"cannot join the results: {error}; give each column the same type in all results") from None
