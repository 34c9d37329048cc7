"""Finds out what a value contains. Values are JSON with the paths of their files."""

from __future__ import annotations

import os
import re
import shutil
import stat
from collections.abc import Callable
from typing import Any, NamedTuple

from .. import MesonError
from .._values import long
from .._values.encoding import Encoder, decode
from .._values.forms import FILE, FLOAT, OBJECT, PART, TABLE, content, is_file, is_long

# Returns an unused path for the name of a file.
NewPath = Callable[[str], str]

# The kinds of values, as errors name them.
LIST, ROWS, ARRAY, FOLDER = "a list", "a table", "an array", "a folder"
PARQUET, CSV, LINES = "a Parquet file", "a CSV file", "a file with lines"
SPARSE, TENSOR = "a sparse matrix", "a tensor"
SINGLE, DICT, OTHER_OBJECT, OTHER_FILE = "a single value", "a dict", "an object", "another file"

FORMATS = {"csv": CSV, "lines": LINES}
_ENDINGS = {
    f".{TABLE}": ROWS,
    ".parquet": PARQUET,
    ".npy": ARRAY,
    ".csv": CSV,
    ".tsv": CSV,
    ".txt": LINES,
    ".jsonl": LINES,
    ".ndjson": LINES,
}
_COMPRESSED = re.compile(r"\.(gz|gzip|bz2|xz|zst|zstd|zip|deflate|lz4|snappy)$", re.IGNORECASE)
# Tables and arrays that their own formats cannot contain.
_PICKLED = {"DataFrame": ROWS, "Series": ROWS, "Table": ROWS, "ndarray": ARRAY, "MaskedArray": ARRAY, "Tensor": TENSOR}
_SPARSE_FORMATS = ("bsr", "coo", "csc", "csr", "dia", "dok", "lil")
_PICKLED.update({f"{format}_{kind}": SPARSE for format in _SPARSE_FORMATS for kind in ("matrix", "array")})

FILE_REMEDY = 'end its name with .csv, .tsv, .txt, .jsonl, .json, .parquet or .npy, or set format = "csv" or "lines"'


class Content(NamedTuple):
    kind: str
    value: Any
    # Empty: the value is not a file or folder.
    path: str = ""
    # Names a result in errors, like `iteration 3`.
    label: str = ""

    @property
    def name(self) -> str:
        return os.path.basename(self.path)

    @property
    def ending(self) -> str:
        """Includes the compression, like `.csv.gz`."""
        return self.name[len(os.path.splitext(_COMPRESSED.sub("", self.name))[0]) :]

    @property
    def subject(self) -> str:
        """Names a file in errors."""
        return f"the result of {self.label}" if self.label else self.name

    def describe(self) -> str:
        if self.kind == OTHER_FILE:
            return f"the file {self.name}"
        if self.kind == OTHER_OBJECT:
            tag = self.value.get(OBJECT, {})
            return f"a value of type {tag.get('class') or tag.get('type') or 'pickle'}"
        return f"the value {long.to_text(self.value)[:60]}" if self.kind == SINGLE else self.kind


class Reading(NamedTuple):
    """The arguments that describe a file. `None`: its name or content decides."""

    format: str | None = None
    header_lines: int | None = None
    quotes: str | None = None

    @classmethod
    def of(cls, inputs: dict[str, Any]) -> Reading:
        return cls(*map(inputs.get, cls._fields))

    def inputs(self) -> dict[str, Any]:
        return {name: it for name, it in zip(self._fields, self) if it is not None}

    def check(self) -> None:
        if self.format not in [None, *FORMATS]:
            raise MesonError(f'cannot use format = {self.format!r}: it must be "csv" or "lines"')
        lines = self.header_lines
        if lines is not None and not (type(lines) is int and 0 <= lines < 1 << 31):
            raise MesonError(f"cannot use header_lines = {lines!r}: it must be a number of lines, 0 or more")
        if self.quotes not in [None, "doubled", "backslash", "none"]:
            raise MesonError(f'cannot use quotes = {self.quotes!r}: it must be "doubled", "backslash" or "none"')


def check_files(value: object) -> None:
    """Refuses references to files that do not exist."""
    for file in long.files_in(value):
        if not os.path.exists(file[FILE]):
            raise MesonError(
                f'cannot read {file[FILE]}: a dict with the key "{FILE}" refers to a file, and there is no such file; '
                "correct the path, or rename the key"
            )


def inspect(value: Any, format: str | None, new_path: NewPath) -> Content:
    value = _without_parts(value, new_path)
    if is_file(value):
        path = content(value[FILE])
        kind = of_file(path, format)
        if kind == LIST and not begins(path, b"["):
            return inspect(long.load(path), format, new_path) if is_long(path) else Content(OTHER_FILE, value, path)
        return Content(kind, value, path)
    if isinstance(value, list):
        check_files(value)
        return Content(LIST, value)
    if not isinstance(value, dict) or value.keys() == {FLOAT}:
        return Content(SINGLE, value)
    return Content(_PICKLED.get(value[OBJECT].get("class"), OTHER_OBJECT) if OBJECT in value else DICT, value)


def of_file(path: str, format: str | None) -> str:
    if os.path.isdir(path):
        return FOLDER
    if not os.path.isfile(path):
        raise MesonError(f"cannot read {path}: there is no such file")
    if path.endswith(".value.pickle"):
        return OTHER_OBJECT
    if format and not is_long(path) and not path.endswith((f".{TABLE}", ".npy")):
        return FORMATS[format]
    name = _COMPRESSED.sub("", os.path.basename(path)).lower()
    if (kind := _ENDINGS.get(os.path.splitext(name)[1], "")) in (CSV, LINES):
        return kind
    # Spark writes an object on each line.
    if re.fullmatch(r"part-\d{5}.*\.json", name) and not begins(path, b"["):
        return LINES
    kinds = (kind for ending, kind in {**_ENDINGS, ".json": LIST}.items() if path.lower().endswith(ending))
    return next(kinds, "") or (PARQUET if begins(path, b"PAR1") else OTHER_FILE)


def begins(path: str, start: bytes) -> bool:
    with open(path, "rb") as file:
        return file.read(4096).removeprefix(b"\xef\xbb\xbf").lstrip().startswith(start)


def _without_parts(value: Any, new_path: NewPath) -> Any:
    """Replaces references to a column or a row by their content. A stored list cannot have such references."""
    if is_file(value):
        return Encoder("part", new_path).encode(decode(value)) if PART in value else value
    if isinstance(value, dict):
        return {key: _without_parts(item, new_path) for key, item in value.items()}
    if isinstance(value, list) and {dict, list} & set(map(type, value)):
        return [_without_parts(item, new_path) for item in value]
    return value


def is_stored_list(path: str) -> bool:
    return is_long(content(path))


def files_of(folder: str, above: tuple[str, ...] = ()) -> list[str]:
    """Returns the relative paths of all files below a folder, ordered by their names. Follows links."""
    real = os.path.realpath(folder)
    if real in above:
        raise MesonError(f"cannot read {folder}: it is a link to a folder around it; remove the link")
    found = []
    for entry in sorted(os.scandir(folder), key=lambda it: os.fsencode(it.name)):
        if entry.is_dir():
            found += [os.path.join(entry.name, it) for it in files_of(entry.path, (*above, real))]
        elif entry.is_file():
            found.append(entry.name)
        else:
            raise MesonError(f"cannot read {entry.path}: it is a broken link, or not a regular file; remove it")
    return found


def copy(source: str, target: str) -> None:
    """Copies a file or folder. The copy is writable, although the inputs of both steps are not."""
    if os.path.isdir(source):
        long.copy(source, target)
        paths = [os.path.join(target, name) for name, link in long.entries(target) if not link]
    else:
        os.makedirs(os.path.dirname(target), exist_ok=True)
        paths = [shutil.copy(source, target)]
    for path in paths:
        os.chmod(path, os.stat(path).st_mode | stat.S_IWUSR)
