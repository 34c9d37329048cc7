"""Stores values that are too long for an output or a parameter.

Coordinators do not read the file. They get an outline, with which they select parts and loop over lists. See
crates/core/src/expression/long.rs.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable, Iterator
from typing import Any

from .forms import FILE, IN_FOLDER, JSON, OBJECT, OUTLINE, content, is_file

# The size of an outline. A step after a loop gets those of all iterations.
_OUTLINE_BYTES = 4 << 10
# The outline is a part of an output, and needs two levels for each of these.
_OUTLINE_LEVELS = 30
# Longer parts are not in the outline.
_PART_BYTES = 256
# Long texts are written in parts of this length. To encode such a text at once, Python copies all of it.
_BLOCK = 1 << 20


def to_text(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def files_in(value: object) -> Iterator[dict[str, Any]]:
    """Returns the references to files in JSON."""
    if isinstance(value, dict) and is_file(value):
        yield value
    elif isinstance(value, (dict, list)):
        for item in value.values() if isinstance(value, dict) else value:
            if isinstance(item, (dict, list)):
                yield from files_in(item)


def store(name: str, value: object, new_path: Callable[[str], str]) -> dict[str, Any]:
    """Writes JSON to a file, or with its files to a folder. Returns the reference."""
    return {FILE: write_with_files(name, value, new_path), OUTLINE: _outline(value, _OUTLINE_BYTES)}


def write_with_files(name: str, value: object, new_path: Callable[[str], str]) -> str:
    """Returns the path of the new file or folder."""
    if next(files_in(value), None):
        path = new_path(f"{name}.value")
        write_folder(value, path)
    else:
        path = new_path(f"{name}.{JSON}")
        write(value, path)
    return path


def load(path: str) -> Any:
    """Returns the JSON that `store` has written, with the full paths of its files."""
    path = content(path)
    with open(path, encoding="utf-8") as opened:
        value = json.load(opened)
    for file in files_in(value):
        file[FILE] = os.path.join(os.path.dirname(path), file[FILE])
    return value


def write(value: object, path: str) -> None:
    text = to_text(value)
    with open(path, "wb") as file:
        for start in range(0, len(text), _BLOCK):
            file.write(text[start : start + _BLOCK].encode())


def write_folder(value: object, folder: str) -> None:
    """Writes JSON with copies of its files."""
    numbers: dict[str, str] = {}

    def moved(part: Any) -> object:
        if is_file(part):
            source = part[FILE]
            if source not in numbers:
                numbers[source] = f"{len(numbers)}/{os.path.basename(source)}"
                copy(source, os.path.join(folder, numbers[source]))
            return {FILE: numbers[source]}
        if isinstance(part, dict):
            return {key: moved(item) for key, item in part.items()}
        return [moved(item) for item in part] if isinstance(part, list) else part

    os.makedirs(folder, exist_ok=True)
    write(moved(value), os.path.join(folder, IN_FOLDER))


def copy(source: str, target: str) -> None:
    """Copies a file or folder with its permissions. Links become their content, unless they stay inside."""
    if source == target:
        return
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if not os.path.isdir(source):
        shutil.copy(source, target)
        return
    folders = []
    for entry, link in entries(source):
        path, copied = os.path.join(source, entry), os.path.join(target, entry)
        if link:
            os.symlink(link, copied)
        elif os.path.isdir(path):
            os.makedirs(copied, exist_ok=True)
            folders.append(entry)
        else:
            shutil.copy2(path, copied)
    for entry in folders:
        status = os.stat(os.path.join(source, entry))
        os.utime(os.path.join(target, entry), ns=(status.st_atime_ns, status.st_mtime_ns))


def entries(
    top: str, folder: str = "", is_linked: bool = False, is_left_out: Callable[[str], bool] = lambda _: False
) -> Iterator[tuple[str, str]]:
    """Returns the paths in a folder, itself first, each with its target if it stays a link.

    The executor has the same rules: `Links::FollowOutside` in crates/artifacts/src/archive.rs.
    """
    names = sorted(os.listdir(os.path.join(top, folder)))
    yield folder, ""
    for name in names:
        entry = os.path.join(folder, name)
        if is_left_out(entry):
            continue
        path = os.path.join(top, entry)
        link = os.readlink(path) if os.path.islink(path) else ""
        leaves = os.path.isabs(link) or os.path.normpath(os.path.join(folder, link)).split(os.sep)[0] == os.pardir
        if link and not (is_linked or leaves or link != os.path.normpath(link)):
            yield entry, link
        elif os.path.isdir(path):
            yield from entries(top, entry, is_linked or bool(link), is_left_out)
        else:
            yield entry, ""


def _outline(value: object, room: int, levels: int = _OUTLINE_LEVELS) -> dict[str, Any]:
    """Returns the length of a list, the short parts, and the outlines of other lists and dicts."""
    if isinstance(value, list):
        outline: dict[str, Any] = {"length": len(value)}
        # The parts of a tuple, or the lists of an inner loop.
        is_useful = len(value) <= 32 or isinstance(value[0], list)
        parts = [(str(index), item) for index, item in enumerate(value[:_OUTLINE_BYTES] if is_useful else [])]
    elif isinstance(value, dict):
        outline, parts = {}, [(key, item) for key, item in value.items() if key != OBJECT]
    else:
        return {}
    nested: list[tuple[str, Any]] = []
    for key, part in parts:
        text = to_text(part) if _weight(part, _PART_BYTES) < _PART_BYTES else ""
        if text and len(key) + len(text) < room:
            outline.setdefault("values", {})[key] = part
            room -= len(key) + len(text) + 4
        elif isinstance(part, (list, dict)):
            nested.append((key, part))
    for number, (key, part) in enumerate(nested):
        if room <= len(key) or not levels:
            break
        share = room // (len(nested) - number) - 32
        inner = part.get(OUTLINE, {}) if is_file(part) else _outline(part, share, levels - 1)
        if inner:
            outline.setdefault("outlines", {})[key] = inner
            room -= len(key) + len(to_text(inner)) + 4
    return outline


def _weight(value: object, limit: int) -> int:
    """Estimates the length of JSON, up to `limit`. A file has the limit, because only the folder contains it."""
    if is_file(value) or (isinstance(value, (list, dict)) and len(value) >= limit):
        return limit
    if not isinstance(value, (list, dict)):
        return len(value) + 3 if isinstance(value, str) else 8
    weight = 8
    for item in [*value, *value.values()] if isinstance(value, dict) else value:
        if weight < limit:
            weight += _weight(item, limit - weight)
    return weight


def depth(value: object) -> int:
    """Returns the levels of lists and objects in JSON."""
    if not isinstance(value, (list, dict)):
        return 0
    return 1 + max(map(depth, value.values() if isinstance(value, dict) else value), default=0)
