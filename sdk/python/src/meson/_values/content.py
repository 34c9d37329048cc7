"""Computes the digest of a file or folder that Meson does not store.

The observer ignores the reads of this module. It would see `os.stat`, so only `os.scandir` tells the kinds
of files apart.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator


def digest_of(path: str) -> str:
    hasher = hashlib.sha256()
    for part in _parts(path):
        hasher.update(b"%d:" % len(part))
        hasher.update(part)
    return hasher.hexdigest()


def _parts(path: str) -> Iterator[bytes]:
    try:
        entries = sorted(os.scandir(path), key=lambda it: it.name)
    except NotADirectoryError:
        yield from _blocks(path)
        return
    yield b"%d entries" % len(entries)
    for entry in entries:
        yield os.fsencode(entry.name)
        if entry.is_file() or entry.is_dir(follow_symlinks=False):
            yield from _parts(entry.path)
        elif entry.is_symlink():
            # A link to a folder may lead in a circle.
            yield os.fsencode(os.readlink(entry.path))
        yield b""


def _blocks(path: str) -> Iterator[bytes]:
    with open(path, "rb") as file:
        while block := file.read(1 << 20):
            yield block
