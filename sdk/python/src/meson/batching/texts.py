"""Divides and joins CSV files and files with lines. The bytes of each row stay as they are."""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable, Iterator
from itertools import islice

from .. import MesonError
from . import dialects, headers
from .headers import Header
from .kinds import CSV, Content, Reading
from .streams import Text

_BLANK = ("\n", "\r\n", "\r")
_SAMPLE_LINES = 200
_SAMPLE_CHARS = 4 << 20


class _Start:
    """The first lines of a file, and what they show."""

    def __init__(self, text: Text, reading: Reading) -> None:
        self.lines: list[str] = []
        stated, rows, chars = reading.header_lines, 0, 0
        for line in text.lines():
            self.lines.append(line)
            rows, chars = rows + (not line.startswith("#")), chars + len(line)
            if len(self.lines) > (stated or 0) + 2 and (rows > _SAMPLE_LINES or chars > _SAMPLE_CHARS):
                break
        separator = dialects.find_separator(self.lines[max(0, (stated or 0) - 1) :], text.source.name)
        self.dialect = dialects.choose(separator, reading.quotes, self.lines, lambda: self.lines, None)
        if stated is None:
            self.header = headers.find(self.lines, self.dialect)
        else:
            # Titles and comments can differ between results.
            above = [self.dialect.cells(it) for it in self.lines[:stated] if it.strip()]
            above = [it for it in above if not it[0].startswith("#") and any(it[1:])] or above[-1:]
            self.header = Header(stated, [cell for it in above for cell in it])

    def rows(self, lines: Iterator[str], name: str | None) -> Iterator[str]:
        """With several columns, an empty line is not a row."""
        first = self.header.names or self.dialect.cells(next(filter(str.strip, self.lines), ""))
        rows = self.dialect.rows(lines, name)
        return (it for it in rows if it not in _BLANK) if len(first) > 1 else rows


def check(source: Content, size: int, reading: Reading) -> None:
    """Reports an ambiguous header of a CSV file before a run starts."""
    try:
        text = Text(source)
        start = _Start(text, reading)
    except MesonError:
        # The step may have the package for this compression.
        return
    _header_lines(text, start, size)


def _header_lines(text: Text, start: _Start, size: int) -> int:
    header = start.header
    if not header.doubt:
        return header.lines
    # An only batch is the whole file, whatever its header is.
    rows = start.rows(islice(text.lines(), header.lines, None), None)
    if next(islice(rows, size, None), None) is None:
        has_rows = any(map(str.strip, start.lines[header.lines :]))
        return header.lines if has_rows or header.rival is None else header.rival
    if header.rival is not None:
        raise MesonError(f"cannot divide {text.source.name}: {header.doubt}")
    _warn(f"each batch of {text.source.name} repeats the file down to line {header.lines}", header)
    return header.lines


def _warn(action: str, header: Header) -> None:
    warnings.warn(f"{action}, but {header.doubt}", stacklevel=2)


def divide(source: Content, size: int, reading: Reading, new_file: Callable[[], str]) -> Iterator[str]:
    """Returns the paths of the batches. Each one gets the header."""
    text = Text(source)
    rows = text.lines()
    if source.kind == CSV:
        start = _Start(text, reading)
        above = start.header.lines if start.header.rival is None else min(start.header.lines, start.header.rival)
        start.dialect = dialects.choose(
            start.dialect.separator,
            reading.quotes,
            text.blocks(above),
            lambda: islice(text.lines(), above, None),
            source.name,
        )
        header = "".join(islice(rows, _header_lines(text, start, size)))
        rows = start.rows(rows, source.name)
    else:
        header = "".join(islice(rows, reading.header_lines or 0))
    mark = text.mark
    for first in rows:
        path = new_file()
        with text.create(path) as batch:
            batch.write(mark + header + first)
            batch.writelines(islice(rows, size - 1))
        yield path
        # Many readers of UTF-8 would take the mark for a part of the row.
        mark = mark if header or text.encoding != "utf-8" else ""


def join(results: list[Content], reading: Reading, new_path: Callable[[str], str]) -> str:
    """Returns a file with the rows of all files. It has the name, header and compression of the first one."""
    is_csv = results[0].kind == CSV
    has_header = is_csv if reading.header_lines is None else reading.header_lines > 0
    texts = list(map(Text, results))
    texts = [it for it in texts if any(map(str.strip, it.lines()) if has_header else it.lines())] or texts[:1]
    first = texts[0]
    skipped = _repeated_lines(texts, reading) if has_header and texts[1:] else [0] * len(texts)
    path = new_path(first.source.name)
    with first.create(path) as joined:
        joined.write(first.mark)
        for text, lines in zip(texts, [0, *skipped[1:]]):
            if text.encoding != first.encoding:
                raise MesonError(
                    f"cannot join the results: {first.source.label} has a file in {first.encoding}, but "
                    f"{text.source.label} has one in {text.encoding}; write each file in the same encoding"
                )
            block = "\n"
            for block in text.blocks(lines):
                joined.write(block)
            if not block.endswith(_BLANK if is_csv else "\n"):
                joined.write("\n")
    return path


def _repeated_lines(texts: list[Text], reading: Reading) -> list[int]:
    """Returns the number of lines in the header of each file. The largest file has the most evidence."""
    largest = max(texts, key=lambda it: os.path.getsize(it.source.path))
    model = _Start(largest, reading)
    header = model.header

    def shares(text: Text, count: int) -> bool:
        pairs = zip(text.lines(), model.lines[:count])
        return sum(model.dialect.cells(a) == model.dialect.cells(b) for a, b in pairs) == count

    found = [header if shares(it, header.lines) else _Start(it, reading).header for it in texts]
    are_data = all(it.rival == 0 and len(it.names) == len(header.names) for it in found)
    if are_data and len({it.names[0] for it in found}) > 1:
        return [0] * len(texts)
    for text, own in zip(texts, found):
        if own.names != found[0].names:
            expected, names = (model.dialect.separator.join(it.names)[:200] for it in (found[0], own))
            raise MesonError(
                f"cannot join the results: {texts[0].source.label} has the columns {expected!r}, but "
                f"{text.source.label} has {names!r}; write the same header in each file, or set header_lines to "
                "the number of lines above the data, which can be 0"
            )
    if header.rival is not None:
        if header.rival > header.lines:
            further = list(map(str.strip, model.lines[header.lines : header.rival]))
            is_open = all(
                list(map(str.strip, islice(text.lines(), own.lines, own.lines + len(further)))) == further
                for text, own in zip(texts, found)
            )
        else:
            # A line that begins each file and occurs nowhere else is probably a header.
            below = (islice(text.lines(), own.lines, _SAMPLE_LINES) for text, own in zip(texts, found))
            is_open = not model.lines[header.lines :] or any(model.lines[header.lines - 1] in it for it in below)
            if not is_open:
                _warn(f"concat keeps line {header.lines} only once, because each result has it", header)
        if is_open:
            raise MesonError(f"cannot join the results: in {largest.source.subject}, {header.doubt}")
    return [it.lines for it in found]
