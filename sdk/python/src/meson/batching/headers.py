"""Finds the lines above the data of a CSV file. The evidence for a name is a word above a column of values."""

from __future__ import annotations

import re
from collections import Counter
from typing import NamedTuple

from .dialects import SEPARATOR_LINE, Dialect

# Numbers, amounts, dates, booleans, digests, URLs and addresses.
_VALUE = re.compile(r"[-+−<>~$€£¥.( ]{0,3}\d|(true|false|[-+]?inf(inity)?|[\da-f-]{16,})$|\w+://|[\w.+-]+@\w+\.", re.I)
_MISSING = re.compile(r"([-–—*.:?]*|n\.?/?a\.?|<na>|na[nt]|null|none|unknown|missing|\\N|#N/A|#\S+[!?])$", re.I)
_UNIT = re.compile(r".{,3}$|.*[(\[/%°]")
# The number of columns that are examined at each side of a wide table.
_COLUMNS = 30


class Header(NamedTuple):
    """The lines down to the names of the columns."""

    lines: int
    names: list[str]
    # Why the number may be wrong, with the remedy.
    doubt: str = ""
    # Another number of lines that is at least as probable. Then the user must choose.
    rival: int | None = None


def _count_lines(text: str) -> int:
    return len(re.findall(r"[^\r\n]*(?:\r\n?|\n)|[^\r\n]+", text))


def find(sample: list[str], dialect: Dialect) -> Header:
    """Returns the header for the first lines of a file."""
    # A quote in a comment opens no field.
    comments = next((at for at, it in enumerate(sample) if not it.startswith("# ")), 0)
    texts = [*sample[:comments], *dialect.rows(sample[comments:])]
    if not any(map(str.strip, texts)):
        return Header(len(texts), [])
    return _Sample(texts, dialect).header()


def _is_word(cell: str) -> bool:
    return not (_VALUE.match(cell) or _MISSING.match(cell))


def _pattern(cell: str) -> str:
    return re.sub(r"\d+", "0", cell)


def _length(row: list[str]) -> int:
    """Spreadsheets fill each line with empty cells, which do not count."""
    return next((at for at in range(len(row), 0, -1) if row[at - 1]), 0)


def _is_series(row: list[str]) -> bool:
    """Returns whether the values ascend like years, days, or the default names of pandas."""
    values = [it for it in row if _VALUE.match(it)]
    if len(values) > 1 and all(re.fullmatch(r"\d{1,9}", it) for it in values):
        steps = {int(b) - int(a) for a, b in zip(values, values[1:])}
        are_years = all(1800 <= int(it) <= 2200 for it in values)
        return min(steps) > 0 and (are_years or (len(steps) == 1 and len(values) > 3))
    return len(values) > 4 and len(set(map(_pattern, values))) == 1 and values == sorted(set(values))


def _ascends(values: list[str]) -> bool:
    try:
        return all(float(a) < float(b) for a, b in zip(values, values[1:]))
    except ValueError:
        return False


class _Sample:
    """The first rows of a file. `at` is the position of one of them."""

    def __init__(self, texts: list[str], dialect: Dialect) -> None:
        self._texts = texts
        self._rows = [dialect.cells(it) for it in texts]
        self._filled = [at for at, it in enumerate(self._rows) if any(it)] or [0]
        plain = [at for at in self._filled if not texts[at].startswith("#")]
        # Colors and tags also begin with this sign.
        self._has_comments = len(plain) > 1 or self._filled[-1] in plain
        table = plain if self._has_comments else self._filled
        data = [self._rows[at] for at in table[len(table) // 2 :]]
        self._width, count = Counter(map(len, reversed(data))).most_common(1)[0]
        self._is_ragged = count < len(data)
        self._length = min(self._width, max(map(_length, data)))
        self._columns = [it for it in range(self._width) if not _COLUMNS <= it < self._width - _COLUMNS]
        # The columns with values.
        self._typed = []
        for column in self._columns:
            cells = [row[column] for row in data if column < len(row)]
            if sum(1 for it in cells if _VALUE.match(it)) >= max(1, sum(map(_is_word, cells))):
                self._typed.append(column)

    def header(self) -> Header:
        at = next((it for it in self._filled if not self._is_note(it)), self._filled[0])
        notes = [it for it in self._filled if it < at and not SEPARATOR_LINE.match(self._texts[it])]
        if notes and not self._are_names(at) and not self._are_labels(at):
            last = notes[-1]
            if self._is_comment(last):
                # NumPy writes the names as a comment.
                at = last if len(self._rows[last]) == self._width > 1 else at
            elif self._is_ragged or self._is_data(at):
                at = notes[0]
            elif last + 1 == at:
                return self._either(at, "can be the header or the first row", is_open=True)
        if self._words(at) or self._are_labels(at):
            return self._with_further_rows(at)
        if self._is_data(at) and not self._stands_out(at):
            return self._either(at, "looks like data, not like a header", is_open=True)
        return self._either(at, "can be the header or the first row")

    def _with_further_rows(self, at: int) -> Header:
        """Looks for units and a second row of names, or for the real table below details and an empty line."""
        below = [it for it in self._filled[:-1] if it > at]
        while below and self._is_comment(below[0]) and not self._values(below[0]) and self._words(below[0]):
            below.pop(0)
        last = at
        for previous, row in zip([at, *below], below[:50]):
            if (previous == last or previous + 1 < row) and self._are_names(row) and not self._is_comment(row):
                last = row
        if last == at or not (words := self._words(last, is_strict=True)):
            is_sure = self._are_names(at) or (self._words(at) and self._are_labels(at))
            return self._down_to(at) if is_sure else self._either(at, "can be the header or the first row")
        header, rival = self._down_to(at), self._down_to(last).lines
        doubt = (
            f"{self._quote(last)} looks like units or more names; set header_lines = {rival} if it is the end of "
            f"the header, or header_lines = {header.lines} if it is data"
        )
        # Such as `Anna,absent` above rows with marks.
        is_row = len(words) == 1 and last == at + 1 and not _UNIT.match(words[0])
        is_row = is_row and self._width > 1 and all(map(_is_word, self._rows[at] + self._rows[last]))
        return header._replace(doubt=doubt, rival=None if is_row else rival)

    def _down_to(self, at: int) -> Header:
        return Header(_count_lines("".join(self._texts[: at + 1])), self._rows[at])

    def _either(self, at: int, problem: str, is_open: bool = False) -> Header:
        header, above = self._down_to(at), self._down_to(at - 1).lines
        doubt = (
            f"{self._quote(at)} {problem}; set header_lines = {above} if it is data, or header_lines = "
            f"{header.lines} if it has the names of the columns"
        )
        return header._replace(doubt=doubt, rival=above if is_open else None)

    def _quote(self, at: int) -> str:
        return f"line {self._down_to(at - 1).lines + 1} ({self._texts[at].strip()[:60]!r})"

    def _is_comment(self, at: int) -> bool:
        return self._has_comments and self._texts[at].startswith("#")

    def _is_note(self, at: int) -> bool:
        length = _length(self._rows[at])
        is_title = 2 * length <= self._length and (length == 1 or (length == 2 and _is_word(self._rows[at][0])))
        return is_title or self._is_comment(at) or bool(SEPARATOR_LINE.match(self._texts[at]))

    def _below(self, at: int, column: int) -> list[str]:
        """Leaves out copies of the row: a file that `cat` has joined repeats its header."""
        rows = (self._rows[it] for it in self._filled if it > at and not self._is_comment(it))
        return [row[column] for row in rows if column < len(row) and row != self._rows[at]]

    def _cells(self, at: int, columns: list[int]) -> list[tuple[int, str]]:
        return [(it, self._rows[at][it]) for it in columns if it < len(self._rows[at])]

    def _values(self, at: int) -> list[str]:
        return [cell for _, cell in self._cells(at, self._typed) if _VALUE.match(cell)]

    def _words(self, at: int, is_strict: bool = False) -> list[str]:
        """Returns the words above values. With `is_strict`, the column has hardly any other word."""
        found = [(cell, self._below(at, it)) for it, cell in self._cells(at, self._typed) if _is_word(cell)]
        return [
            cell
            for cell, below in found
            if cell not in below and not (is_strict and 20 * sum(map(_is_word, below[:-1])) > len(below))
        ]

    def _are_names(self, at: int) -> bool:
        return len(self._words(at)) > len(self._values(at))

    def _are_labels(self, at: int) -> bool:
        """Returns whether the values of a row are names: they differ from those of the other rows."""
        row, others = self._rows[at], [self._rows[it] for it in self._filled if it > at][:20]
        if not others or not any(map(_VALUE.match, row)):
            return False
        # The default names of pandas, which are also usual integers.
        if row == ["0", "1", "2"][: len(row)]:
            return any(
                not any(it[column].lstrip("-").isdigit() for it in others if it[column:]) for column in range(len(row))
            )
        # pandas and R do not name the index.
        has_index = not row[0] and all(row[1:]) and all(it[0] for it in others)
        if has_index and (row[1] == "0" or [it[0] for it in others[:2]] in (["0", "1"], row[1:3])):
            return True
        if _is_series(row) and not any(map(_is_series, others)):
            return True
        # Such as days above amounts.
        values = [(it, cell) for it, cell in self._cells(at, self._columns) if _VALUE.match(cell)]
        return all(
            not re.fullmatch(r"[-+]?(?!(19|20)\d\d$)[\d.,]+(e[-+]?\d+)?", cell, re.I)
            and (below := self._below(at, it))
            and all(re.fullmatch(r"-?(?!(19|20)\d\d$)\d*[.,]?\d*", other) for other in below)
            for it, cell in values
        )

    def _stands_out(self, at: int) -> bool:
        """Returns whether a row of different numbers is unlike all below it, as hours, ids or quantiles are."""
        values, others = self._values(at), [self._values(it) for it in self._filled if it > at]
        if len(values) < 2 or len(set(values)) < len(values) or len(others) < 3:
            return False
        if all(map(str.isdigit, values)) and not any(it.lstrip("-").isdigit() for row in others for it in row):
            return True
        return len(values) > 2 and len(others) >= 20 and _ascends(values) and not any(map(_ascends, others))

    def _is_data(self, at: int) -> bool:
        if self._words(at):
            return False
        if self._values(at):
            return True
        # A column can have a name like `missing`, and an index has none.
        gaps = [cell for column, cell in self._cells(at, self._typed) if cell or column]
        if gaps and not all(it.lower() in ("missing", "unknown") or it == "Na" for it in gaps):
            return True
        columns = [(cell, self._below(at, it)) for it, cell in self._cells(at, self._columns) if cell]
        if any(cell.isidentifier() and below and all(" " in it for it in below) for cell, below in columns):
            return False
        # A label occurs again, and names like `img_7.png` differ only in their numbers.
        return any(20 * list(map(_pattern, below)).count(_pattern(cell)) > len(below) for cell, below in columns)
