"""Reads and writes long lists of JSON in parts. The files have the format of `long`."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator
from typing import IO, Any

from .. import MesonError
from .._values import long
from .._values.forms import FILE, IN_FOLDER, JSON, is_file
from .kinds import check_files

_BLOCK = 1 << 18
_SPACE = re.compile(r"[ \t\r\n]*")
_AFTER_ITEM = re.compile(r"[ \t\r\n]*([,\]])")


def read(path: str) -> Iterator[list[Any]]:
    """Returns the items of the list in a file, some at a time, with the full paths of their files."""
    try:
        with open(path, encoding="utf-8-sig") as file:
            for items in _parts(file):
                for reference in long.files_in(items) if os.path.basename(path) == IN_FOLDER else ():
                    reference[FILE] = os.path.join(os.path.dirname(path), reference[FILE])
                yield items
    except ValueError as error:
        reason = error.msg if isinstance(error, json.JSONDecodeError) else error
        raise MesonError(
            f"cannot read {os.path.basename(path)}: it is not a list in JSON ({reason}); correct the file"
        ) from None


def _parts(file: IO[str]) -> Iterator[list[Any]]:
    # Coordinators and executors do not read NaN in JSON.
    names = {"NaN": "nan", "Infinity": "inf", "-Infinity": "-inf"}
    decoder = json.JSONDecoder(parse_constant=lambda name: {"$float": names[name]})
    text, is_first = file.read(_BLOCK).lstrip()[1:], True
    while True:
        # An item may be longer than a block.
        more = file.read(max(_BLOCK, len(text)))
        if not more:
            items = decoder.decode(f"[{text}")
            if not (items or is_first):
                raise ValueError("it ends with a comma")
            yield items
            return
        items, end = _complete_items(decoder, text)
        text, is_first = text[end:] + more, is_first and not items
        yield items


def _complete_items(decoder: json.JSONDecoder, text: str) -> tuple[list[Any], int]:
    """Returns the first items of a text that a comma follows, and the position after the last of these commas."""
    end = text.rfind(",")
    try:
        # This succeeds only if the comma is between two items. It is much faster than a call for each item.
        if end > 0 and (found := decoder.decode(f"[{text[:end]}]")):
            return found, end + 1
    except ValueError:
        pass
    items: list[Any] = []
    end = 0
    while True:
        space = _SPACE.match(text, end)
        try:
            item, after = decoder.raw_decode(text, space.end() if space else end)
        except ValueError:
            return items, end
        separator = _AFTER_ITEM.match(text, after)
        if separator is None or separator[1] == "]":
            return items, end
        items.append(item)
        end = separator.end()


class ListWriter:
    """Writes a list to a file, or with its files to a folder. `place` copies or moves one of these files."""

    def __init__(self, name: str, new_path: Callable[[str], str], place: Callable[[str, str], object]) -> None:
        self._name, self._place = name, place
        self._folder = new_path(f"{name}.value")
        os.mkdir(self._folder)
        self._file = open(os.path.join(self._folder, IN_FOLDER), "w", encoding="utf-8")  # noqa: SIM115
        self._file.write("[")
        # The path in the folder for each source.
        self._placed: dict[str, str] = {}
        self.length = 0

    def extend(self, items: list[Any]) -> None:
        text = long.to_text(items)
        if f'"{FILE}"' in text:
            check_files(items)
            text = long.to_text(self._moved(items))
        self._file.write(("," if self.length and items else "") + text[1:-1])
        self.length += len(items)

    def _moved(self, part: Any) -> object:
        if is_file(part):
            source = part[FILE]
            if source not in self._placed:
                self._placed[source] = f"{len(self._placed)}/{os.path.basename(source)}"
                target = os.path.join(self._folder, self._placed[source])
                os.mkdir(os.path.dirname(target))
                self._place(source, target)
            return {FILE: self._placed[source]}
        if isinstance(part, dict):
            return {key: self._moved(item) for key, item in part.items()}
        return [self._moved(item) for item in part] if isinstance(part, list) else part

    def close(self) -> str:
        """Returns the path of the value."""
        self._file.write("]")
        self._file.close()
        if self._placed:
            return self._folder
        path = os.path.join(os.path.dirname(self._folder), f"{self._name}.{JSON}")
        os.rename(self._file.name, path)
        os.rmdir(self._folder)
        return path
