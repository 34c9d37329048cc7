"""Divides items into batches. A batch has the same kind as the whole."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator
from importlib import import_module
from typing import Any

from .. import MesonError
from .._values import tables
from .._values.encoding import Encoder, decode
from .._values.forms import FILE, LISTS, OUTLINE, TABLE, is_file, place_as_file
from .._values.long import to_text
from . import folders, kinds, lists, parquet, texts
from .kinds import Content, NewPath, Reading

# The lists of a loop have at most 16 MiB, and a reference to a batch has about 200 bytes.
MAX_BATCHES = 50_000
# The output of the step has the references to so many files at most, each with a name of at most so many bytes.
_MAX_FILES = 200
_MAX_NAME_BYTES = 100
_NAME = "batch"
_MAX_SIZE = 1 << 62


def check_size(size: object) -> int:
    if isinstance(size, bool) or not isinstance(size, int) or size < 1:
        raise MesonError(f"cannot use size = {size!r}: it must be an integer, 1 or more")
    return size


def check_file(path: str, size: int, reading: Reading) -> None:
    """Reports an ambiguous header before a run starts. The step reports all other problems."""
    if kinds.of_file(path, reading.format) == kinds.CSV:
        texts.check(Content(kinds.CSV, None, path), min(size, _MAX_SIZE), reading)


def divide(items: Any, size: Any, reading: Reading, new_path: NewPath) -> Iterator[Any]:
    """Returns each batch as JSON with files."""
    # R and expressions have whole numbers like 1000.0.
    size = check_size(int(size) if isinstance(size, float) and size.is_integer() else size)
    reading.check()
    source = kinds.inspect(place_as_file(items), reading.format, new_path)
    for number, batch in enumerate(_batches(source, min(size, _MAX_SIZE), reading, new_path)):
        _expect(number * size + 1, size)
        yield batch


def _expect(count: int, size: int) -> None:
    if count > MAX_BATCHES * size:
        raise MesonError(f"cannot use size = {size}: it gives more than {MAX_BATCHES:,} batches; use a larger size")


def _batches(source: Content, size: int, reading: Reading, new_path: NewPath) -> Iterator[Any]:
    def new_file() -> str:
        ending = f".{TABLE}" if source.kind == kinds.ROWS else source.ending[:16]
        is_short = len(to_text(source.name).encode(errors="replace")) <= _MAX_NAME_BYTES
        return new_path(source.name if is_short else _NAME + ending)

    if source.kind == kinds.LIST:
        return _of_list(lists.read(source.path) if source.path else [source.value], size)
    if source.kind == kinds.FOLDER:
        return (_folder(source.path, names, new_file()) for names in _of_list([folders.items(source)], size))
    if source.kind in (kinds.CSV, kinds.LINES):
        return ({FILE: path} for path in texts.divide(source, size, reading, new_file))
    if source.kind in (kinds.ROWS, kinds.PARQUET) and source.path and parquet.has_columns(source):
        return ({FILE: path} for path in parquet.divide(source, size, new_file, lambda rows: _expect(rows, size)))
    if source.kind == kinds.ARRAY and source.path:
        return (_array(source, start, size, new_file()) for start in range(0, _length(map_array(source), size), size))
    if source.kind == kinds.SPARSE:
        matrix = decode(source.value)
        # Some formats have no slices.
        parts = _slices(matrix.tocsr() if matrix.ndim <= 2 else matrix, _length(matrix, size), size)
        return (Encoder(_NAME, new_path).encode(it.asformat(matrix.format)) for it in parts)
    if source.kind in (kinds.ROWS, kinds.ARRAY, kinds.TENSOR, kinds.OTHER_OBJECT):
        whole = decode(source.value)
        if isinstance(whole, (list, tuple, range)):
            return (Encoder(_NAME, new_path).encode(list(it)) for it in _slices(whole, _length(whole, size), size))
        if hasattr(whole, "shape") and hasattr(whole, "__getitem__"):
            return (Encoder(_NAME, new_path).encode(it) for it in _slices(whole, _length(whole, size), size))
    remedy = (
        kinds.FILE_REMEDY if source.kind == kinds.OTHER_FILE else "pass a list, a table, an array, a file or a folder"
    )
    raise MesonError(f"cannot divide {source.describe()} into batches; {remedy}")


def _of_list(parts: Iterable[list[Any]], size: int) -> Iterator[list[Any]]:
    waiting: list[Any] = []
    for part in parts:
        waiting += part
        end = len(waiting) - len(waiting) % size
        yield from (waiting[start : start + size] for start in range(0, end, size))
        del waiting[:end]
    if waiting:
        yield waiting


def _folder(source: str, names: list[str], target: str) -> dict[str, str]:
    for name in names:
        kinds.copy(os.path.join(source, name), os.path.join(target, name))
    return {FILE: target}


def map_array(source: Content) -> Any:
    """Maps an array. The process keeps the parts that it reads until the map is deleted."""
    try:
        return import_module("numpy").load(source.path, mmap_mode="r")
    except ImportError as error:
        raise tables.not_installed(source.path, error) from None
    except (ValueError, EOFError) as error:
        raise MesonError(f"cannot read {source.name}: {error}; write it with numpy.save, without objects") from None


def _array(source: Content, start: int, size: int, path: str) -> dict[str, Any]:
    batch = map_array(source)[start : start + size]
    with open(path, "wb") as file:
        import_module("numpy").save(file, batch)
    return {FILE: path, OUTLINE: {"length": len(batch)}}


def _length(whole: Any, size: int) -> int:
    if getattr(whole, "shape", None) == ():
        raise MesonError("cannot divide an array without dimensions into batches; pass an array with rows")
    length = int(whole.shape[0]) if hasattr(whole, "shape") else len(whole)
    _expect(length, size)
    return length


def _slices(whole: Any, length: int, size: int) -> Iterator[Any]:
    for start in range(0, length, size):
        batch = getattr(whole, "iloc", whole)[start : min(start + size, length)]
        # A slice of a tensor would be stored with all of its base.
        yield batch.clone() if hasattr(batch, "untyped_storage") else batch


def store(batches: Iterator[Any], new_path: NewPath) -> tuple[dict[str, Any], int]:
    """Returns the list for the loop, and its length. Its own size has a limit.

    Each batch is a file of its own, so that its digest changes only with its content. If there are too many,
    neighbors share a long list. A batch that is a list is always a part of one, so that steps get it in the same way at
    every size.
    """
    outlines: list[object] = []
    are_files = True
    with open(new_path("batches.jsonl"), "w+", encoding="utf-8", newline="\n") as spool:
        for batch in batches:
            are_files = are_files and is_file(batch)
            outlines.append({"length": len(batch)} if isinstance(batch, list) else batch.get(OUTLINE))
            spool.write(f"{to_text(batch)}\n")
        spool.seek(0)
        # With powers of two, more items at the end seldom change the earlier files.
        shared = 1
        while len(outlines) > shared * _MAX_FILES:
            shared *= 2
        if are_files and shared == 1:
            stored: list[Any] = [[_relative(json.loads(line)) for line in spool]]
        else:
            stored = []
            for start in range(0, len(outlines), shared):
                own = outlines[start : start + shared]
                writer = lists.ListWriter(_NAME, new_path, os.rename if are_files else kinds.copy)
                for _ in own:
                    writer.extend([json.loads(spool.readline())])
                stored.append(_relative({FILE: writer.close(), OUTLINE: _outline(own)}))
    os.remove(spool.name)
    return {LISTS: stored}, len(outlines)


def _outline(of_batches: list[object]) -> dict[str, Any]:
    """Only the last batch can have another length."""
    outline: dict[str, Any] = {"length": len(of_batches)}
    if of_batches[0]:
        outline["others"] = of_batches[0]
    if of_batches[-1] != of_batches[0]:
        outline["outlines"] = {str(len(of_batches) - 1): of_batches[-1] or {}}
    return outline


def _relative(file: dict[str, Any]) -> dict[str, Any]:
    """The path of the working directory can be too long to repeat it."""
    return {**file, FILE: os.path.relpath(os.path.realpath(file[FILE]))}
