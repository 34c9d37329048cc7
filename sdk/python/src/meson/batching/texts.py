"""Divides and joins CSV files and files with lines. The bytes of each row stay as they are.

A quoted field of CSV can contain line breaks: https://www.rfc-editor.org/rfc/rfc4180#section-2
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Iterator
from itertools import islice
from typing import IO

from .. import MesonError
from .kinds import CSV, Content

_BYTE_ORDER_MARK = "\xef\xbb\xbf"
_BLANK = ("\n", "\r\n", "\r")
# The rest of a quoted field, with its closing quote.
_TO_QUOTE = re.compile(r'[^"]*(?:""[^"]*)*"(?!")')


def _open(path: str, mode: str, kind: str) -> IO[str]:
    """Latin-1 has a character for each byte. Only in CSV, a single carriage return ends a line."""
    return open(path, mode, encoding="latin-1", newline="" if kind == CSV else "\n")


def _check_encoding(source: Content) -> None:
    with open(source.path, "rb") as file:
        if b"\0" in file.read(4096):
            raise MesonError(
                f"cannot read {source.name}: it is compressed, in UTF-16, or not a text; write it as plain UTF-8"
            )


class _Csv:
    """The header of a CSV file, and an iterator over its rows. The file stands after the last returned line."""

    def __init__(self, file: IO[str], name: str) -> None:
        self._file, self._name = file, name
        first = next((line for line in file if line.removeprefix(_BYTE_ORDER_MARK) not in _BLANK), "")
        names = first.removeprefix(_BYTE_ORDER_MARK)
        self._separators = ",;\t|"
        self.header = first[: len(first) - len(names)] + self._row(names)
        unquoted = re.sub(r'"[^"]*"', "", self.header)
        self._separators = "\t" if name.lower().endswith(".tsv") else max(self._separators, key=unquoted.count)

    def columns(self) -> str:
        """Returns the header without the differences that readers ignore."""
        text = self.header.removeprefix(_BYTE_ORDER_MARK).rstrip("\r\n").replace('"', "")
        return text.encode("latin-1").decode(errors="replace")

    def __iter__(self) -> Iterator[str]:
        # With several columns, an empty line is not a row.
        has_several = self._separators in self.header
        for line in self._file:
            if '"' in line:
                yield self._row(line)
            elif not (has_several and line in _BLANK):
                yield line

    def _row(self, line: str) -> str:
        """Returns the row that begins with this line. A quote counts only at the start of a field."""
        lines, at = [line], 0
        while (at := line.find('"', at)) >= 0:
            at += 1
            if at > 1 and line[at - 2] not in self._separators:
                continue
            while not (closed := _TO_QUOTE.match(line, at)):
                line, at = self._file.readline(), 0
                if not line:
                    raise MesonError(
                        f"cannot read {self._name}: a quote in the row {lines[0][:60]!r} is never closed; correct "
                        "the file"
                    )
                lines.append(line)
            at = closed.end()
        return "".join(lines)


def divide(source: Content, size: int, new_file: Callable[[], str]) -> Iterator[str]:
    """Returns the paths of the batches. Each CSV file gets the header."""
    _check_encoding(source)
    with _open(source.path, "r", source.kind) as file:
        table = _Csv(file, source.name) if source.kind == CSV else None
        rows = iter(table or file)
        for first in rows:
            path = new_file()
            with _open(path, "w", source.kind) as batch:
                batch.write((table.header if table else "") + first)
                batch.writelines(islice(rows, size - 1))
            yield path


def join(results: list[Content], path: str) -> None:
    """Writes the rows of all files, with the header of the first one."""
    first: tuple[str, str] | None = None
    with _open(path, "w", results[0].kind) as joined:
        for result in results:
            _check_encoding(result)
            with _open(result.path, "r", result.kind) as file:
                if result.kind == CSV:
                    table = _Csv(file, f"the result of {result.label}")
                    if not table.columns():
                        continue
                    if first is None:
                        first = result.label, table.columns()
                        joined.write(table.header if table.header.endswith(_BLANK) else f"{table.header}\n")
                    if table.columns() != first[1]:
                        raise MesonError(
                            f"cannot join the results: {first[0]} has the columns {first[1][:200]!r}, but "
                            f"{result.label} has {table.columns()[:200]!r}; write the same header in each file"
                        )
                rest = file.read(1)
                joined.write(rest)
                shutil.copyfileobj(file, joined)
            if rest and not _ends_with_break(result):
                joined.write("\n")


def _ends_with_break(result: Content) -> bool:
    with open(result.path, "rb") as file:
        file.seek(-1, 2)
        return file.read() in (b"\r\n" if result.kind == CSV else b"\n")
