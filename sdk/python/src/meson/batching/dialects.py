r"""Finds the separator of a CSV file, and where its rows end.

A quoted field can contain line breaks, and its quotes are doubled: https://www.rfc-editor.org/rfc/rfc4180#section-2
Spark writes \" instead. In many files with tabs, a quote is an ordinary character.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import dropwhile

from .. import MesonError

# Excel reads the separator from such a first line.
SEPARATOR_LINE = re.compile(r'"?sep=(.)"?[,;\s]*$', re.IGNORECASE)
_BETWEEN_QUOTES = {"doubled": r'[^"]*(?:""[^"]*)*', "backslash": r'[^"\\]*(?:\\[\s\S][^"\\]*)*', "none": "(?!)"}
_REMEDY = 'set quotes = "doubled" for "" in a field, "backslash" for \\", or "none" if the fields are not quoted'


class Dialect:
    """One way to read a file. With `is_spaced`, a quoted field can follow spaces."""

    def __init__(self, separator: str, quotes: str, is_spaced: bool = False) -> None:
        self.separator, self._quotes = separator, quotes
        mark, start = re.escape(separator), ' *"' if is_spaced else '"'
        rest = _BETWEEN_QUOTES[quotes] + ('"(?!")' if quotes == "doubled" else '"')
        self._opening = re.compile(f"(?:^|{mark}){start}")
        self._closing = re.compile(rest)
        self._field = re.compile(f"{mark}((?:{start}{rest})?[^{mark}]*)")
        regular = f'(?:{start}{rest}|[^"{mark}\r\n]*)'
        self._is_regular = re.compile(f"{regular}(?:{mark}{regular})*[\r\n]*").fullmatch

    def cells(self, row: str) -> list[str]:
        """Returns the fields without the spaces and quotes around them."""
        fields = self._field.findall(self.separator + row) if '"' in row else row.split(self.separator)
        return [it.strip().strip('"') for it in fields]

    def rows(self, lines: Iterable[str], name: str | None = None) -> Iterator[str]:
        """Joins the lines of each row. Without the `name` of a file, they are a sample that can end within a row."""
        begun: list[str] = []
        for line in lines:
            if self._scan(line, bool(begun))[0] if '"' in line else begun:
                begun.append(line)
            elif begun:
                yield "".join(begun) + line
                begun = []
            else:
                yield line
        if begun and name:
            raise MesonError(
                f"cannot read {name}: a quote in the row {begun[0][:60]!r} is never closed; correct the file, "
                f"or {_REMEDY}"
            )

    def survey(self, lines: Iterable[str]) -> tuple[float, int]:
        """Returns the number of misplaced quotes, and a hash of the line numbers at which a row continues."""
        is_open, total, continued = False, 0, 0
        for number, line in enumerate(lines):
            if '"' in line:
                is_open, misplaced = self._scan(line, is_open)
                total += misplaced
            if is_open:
                continued = hash((continued, number))
        return math.inf if is_open else total, continued

    def _scan(self, line: str, is_open: bool) -> tuple[bool, int]:
        """Returns whether a field is open after the line, and the number of misplaced quotes."""
        if not is_open and (self._quotes == "none" or self._is_regular(line)):
            return False, 0
        at = misplaced = 0
        while True:
            if is_open:
                if not (closed := self._closing.match(line, at)):
                    return True, misplaced
                at = closed.end()
                misplaced += line[at : at + 1] not in f"{self.separator}\r\n"
            if not (opened := self._opening.search(line, at)):
                return False, misplaced + line.count('"', at)
            misplaced += line.count('"', at, opened.start())
            is_open, at = True, opened.end()


def find_separator(sample: list[str], name: str) -> str:
    """Returns the separator that gives the largest share of rows the same number of fields."""
    if sample and (stated := SEPARATOR_LINE.match(sample[0])):
        return stated[1]
    if re.search(r"\.tsv(\.\w+)?$", name.lower()):
        return "\t"
    lines = [it for it in sample if it.strip() and not it.startswith("#")] or sample

    def score(separator: str) -> tuple[bool, float, float]:
        if not any(separator in it for it in lines):
            return False, 0, 0
        dialect = choose(separator, None, lines, lambda: lines, None)
        widths = [len(dialect.cells(it)) for it in list(dialect.rows(lines)) or lines]
        counts = Counter(it for it in widths if it > 1)
        is_usual = 2 * sum(counts.values()) > len(widths) or widths[0] > 1
        return is_usual, max(counts.values(), default=0) / len(widths), -dialect.survey(lines)[0]

    # Commas are also in numbers, so a semicolon wins a tie.
    best = max("\t;,|", key=score)
    return best if score(best)[0] else ","


def choose(
    separator: str, quotes: str | None, blocks: Iterable[str], lines: Callable[[], Iterable[str]], name: str | None
) -> Dialect:
    """Returns the dialect with the fewest misplaced quotes. `blocks` and `lines` have the same text.

    Raises:
        MesonError: Two dialects fit equally and give other rows. A sample has no `name`, and gets the first one.
    """
    usual = Dialect(separator, quotes or "doubled")
    signs = {it for block in blocks if '"' in block for it in ('"', '\\"', f'{separator} "') if it in block}
    others = [Dialect(separator, "backslash")] if '\\"' in signs and not quotes else []
    if f'{separator} "' in signs:
        others.append(Dialect(separator, quotes or "doubled", is_spaced=True))
    may_be_unquoted = signs and separator == "\t" and not quotes
    if not (others or may_be_unquoted) or not (first := usual.survey(lines()))[0]:
        return usual
    surveys = {usual: first, **{it: it.survey(lines()) for it in others}}
    fewest = min(misplaced for misplaced, _ in surveys.values())
    if fewest and may_be_unquoted:
        table = dropwhile(lambda it: "\t" not in it, lines())
        if len({it.count("\t") for it in table if it.strip()}) == 1:
            return Dialect(separator, "none")
    best = [it for it in surveys if surveys[it][0] == fewest]
    if name and not quotes and fewest < math.inf and len({surveys[it] for it in best}) > 1:
        raise MesonError(f"cannot read {name}: its quotes have two readings with different rows; {_REMEDY}")
    return best[0]
