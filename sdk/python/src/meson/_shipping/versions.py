"""Makes one file or folder of a promoted value, with the project code that its objects need.

It creates no object and imports no module, so it needs none of their packages. `_values.version_code` reads the code.
"""

from __future__ import annotations

import io
import json
import os
import pickletools
import zipfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any

from .._values import long, pickles
from .._values.forms import FILE, OBJECT, PICKLE, content, is_file
from .._values.typed import plain
from .._values.version_code import NEEDED
from .modules import Finder, is_code, package_files, small_data
from .reach import Reach

# The module and the name of a class or function.
Name = tuple[str, str]
_OPCODES = {it.code.encode("latin-1"): it for it in pickletools.opcodes}
# The opcodes with long data, and the size of its length.
_SKIPPED = {"BINBYTES": 4, "BINUNICODE": 4, "BINBYTES8": 8, "BINUNICODE8": 8, "BYTEARRAY8": 8}


def store(name: str, value: Any, root: str, new_path: Callable[[str], str], more: Sequence[str] = ()) -> dict[str, Any]:
    """Returns the file for the JSON of a value, which it changes.

    `root` has the unpacked bundle of its run. `more` has folders in it from which single steps import.
    """
    objects = list(_objects(value))
    # Modules with one name in several folders need an archive for each folder.
    first = min((_folder(names) for _, names in objects if _folder(names)), default="")
    for folder in sorted({_folder(names) or first for _, names in objects}):
        own = [(part, names) for part, names in objects if (_folder(names) or first) == folder]
        archive = _archive({it for _, names in own for it in names}, os.path.realpath(root), folder, more)
        if not archive:
            continue
        path = new_path("code.zip")
        Path(path).write_bytes(archive)
        for part, _ in own:
            if is_file(part):
                # With another name, the file is not read before its code is known.
                long.copy(content(part[FILE]), copied := new_path("value.bin"))
                part.clear()
                part[OBJECT] = {"type": "versioned_pickle", "value": {FILE: copied}}
            part[OBJECT]["code"] = {FILE: path}
    if is_file(value):
        return dict(value)
    # A version is one file, so its types are inside. A selection could not look through them.
    has_types = plain(value) != value
    return {FILE: long.write_with_files(name, value, new_path)} if has_types else long.store(name, value, new_path)


def _folder(names: set[Name]) -> str:
    return min((module.partition("@")[2] for module, _ in names if "@" in module), default="")


def _objects(value: Any) -> Iterator[tuple[dict[str, Any], set[Name]]]:
    """Returns the objects in JSON that have no code yet, with the names that they refer to."""
    if is_file(value):
        if (path := content(value[FILE])).endswith(f".{PICKLE}"):
            with open(path, "rb") as file:
                yield value, _pickled_names(file)
        return
    tag = value.get(OBJECT) if isinstance(value, dict) else None
    if isinstance(tag, dict) and "class" in tag and "code" not in tag:
        if tag["type"] == "pickle":
            data = tag["value"]
            with io.BytesIO(pickles.from_text(data)) if isinstance(data, str) else open(data[FILE], "rb") as source:
                yield value, _pickled_names(source)
        else:
            module, _, name = tag["class"].partition(":")
            yield value, {(module, name)}
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        if isinstance(item, (dict, list)):
            yield from _objects(item)


def _pickled_names(source: IO[bytes]) -> set[Name]:
    """Returns the classes and functions in a pickle of protocol 4 or 5, also those in calls of `pickles.find`."""
    found: set[Name] = set()
    memo: list[Any] = []
    # The results of the last three opcodes, if they are strings or names.
    last: list[Any] = [None] * 3
    while code := source.read(1):
        opcode, pushed = _OPCODES[code], None
        if opcode.name in _SKIPPED:
            source.seek(int.from_bytes(source.read(_SKIPPED[opcode.name]), "little"), os.SEEK_CUR)
        elif opcode.arg:
            argument = opcode.arg.reader(source)
            if opcode.name == "SHORT_BINUNICODE":
                pushed = argument
            elif opcode.name.endswith("BINGET"):
                pushed = memo[argument]
        elif opcode.name == "STACK_GLOBAL" or (opcode.name == "TUPLE2" and last[0] == (pickles.__name__, "find")):
            pushed = (last[1], last[2])
            if all(isinstance(it, str) for it in pushed):
                found.add(pushed)
        if opcode.name == "MEMOIZE":
            memo.append(last[2])
        elif opcode.name != "FRAME":
            last = [last[1], last[2], pushed]
    return found


def _archive(names: set[Name], root: str, folder: str, more: Sequence[str]) -> bytes:
    """Packs the modules of the bundle that these names reach. Empty: there are none. Equal code gives equal bytes."""
    listed = Path(root, ".meson-path")
    folders = [folder, "", *(listed.read_text(encoding="utf-8").splitlines() if listed.is_file() else ()), *more]
    finder = Finder([os.path.normpath(os.path.join(root, it)) for it in folders], False)
    reach = Reach(finder)
    for stored, name in sorted(names):
        if module := finder.find(stored.partition("@")[0]):
            reach.add(module, (name.partition(".")[0],))
    files: dict[str, bytes] = {}
    needed: dict[str, list[str]] = {}
    for module, statements in reach.counted.items():
        if not module.file.startswith(root + os.sep):
            continue
        package = package_files(module.folders[0]) if module.folders else []
        own = [module.file, *small_data(package), *(file for file, _ in package if is_code(file))]
        paths = {file: Path(file).relative_to(module.import_folder).as_posix() for file in own}
        files.update({path: Path(file).read_bytes() for file, path in paths.items()})
        read = {name for home, name in reach.names if home is module}
        needed[paths[module.file]] = sorted(read.union(*(it.binds for it in statements)))
    if not files:
        return b""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for path, data in sorted({**files, NEEDED: json.dumps(needed, sort_keys=True).encode()}.items()):
            archive.writestr(zipfile.ZipInfo(path), data, zipfile.ZIP_DEFLATED)
    return packed.getvalue()
