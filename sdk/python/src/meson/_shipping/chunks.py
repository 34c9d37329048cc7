"""Cuts a large project into chunks. crates/artifacts/src/project creates the same bytes, and describes them."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from functools import partial
from typing import Any

from .bundle import Bundle

_CHUNK_BYTES = 1 << 20
_PART_BYTES = 512 << 10
_HEADER_BYTES = 512
_NAME_BYTES = 100
_INDEX_NAME = b"/this project needs meson-executor 0.5 or later; upgrade it on this agent"


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Chunks:
    """The index of a project. It reads only the parts that the memo of the bundle lacks."""

    def __init__(self, bundle: Bundle) -> None:
        self._files = bundle.files
        self._parts: list[tuple[list[str], list[dict[str, Any]]]] = []
        for paths in self._split():
            key = json.dumps([(it, self._files[it].mode, self._files[it].digest) for it in paths])
            self._parts.append((paths, bundle.memo.get(digest_of(key.encode()), partial(self._describe, paths))))
        listed = json.dumps([chunks for _, chunks in self._parts], separators=(",", ":"))
        self.index = _header(_INDEX_NAME, 0, 0) + listed.encode()

    def read(self, missing: set[str]) -> Iterator[tuple[str, bytes]]:
        """Returns the digest and the content of these chunks."""
        for paths, chunks in self._parts:
            if any(it["digest"] in missing for it in chunks):
                for content, chunk in zip(self._cut(paths), chunks):
                    if chunk["digest"] in missing:
                        missing = missing - {chunk["digest"]}
                        yield chunk["digest"], content

    def _split(self) -> Iterator[list[str]]:
        paths = sorted(self._files, key=_encoded)
        ranks = [hashlib.sha256(_encoded(it)).digest() for it in paths]
        sizes = [self._files[it].size + _HEADER_BYTES for it in paths]
        left = [(0, len(paths))]
        while left:
            start, end = left.pop()
            if end - start > 1 and sum(sizes[start:end]) > _PART_BYTES:
                at = min(range(start + 1, end), key=ranks.__getitem__)
                left += [(at, end), (start, at)]
            else:
                yield paths[start:end]

    def _describe(self, paths: list[str]) -> list[dict[str, Any]]:
        return [{"digest": digest_of(it), "bytes": len(it)} for it in self._cut(paths)]

    def _cut(self, paths: list[str]) -> Iterator[bytes]:
        rest = bytearray()
        for block in self._tar(paths):
            rest += block
            while len(rest) > _CHUNK_BYTES:
                yield bytes(rest[:_CHUNK_BYTES])
                del rest[:_CHUNK_BYTES]
        yield bytes(rest)

    def _tar(self, paths: list[str]) -> Iterator[bytes]:
        for path in paths:
            file, name = self._files[path], _encoded(path)
            if len(name) > _NAME_BYTES:
                yield _header(b"././@LongLink", 0o644, len(name) + 1, b"L")
                yield name + bytes(_HEADER_BYTES - len(name) % _HEADER_BYTES)
                name = name[:_NAME_BYTES].decode(errors="ignore").encode()
            yield _header(name, file.mode, file.size)
            yield from file.blocks()
            yield bytes(-file.size % _HEADER_BYTES)


def _encoded(path: str) -> bytes:
    return path.encode(errors="surrogateescape")


def _header(name: bytes, mode: int, size: int, kind: bytes = b"0") -> bytes:
    """Returns a header of GNU tar. `tarfile` writes its numbers in another way than `mesonctl` does."""
    start = name.ljust(_NAME_BYTES, b"\0") + b"%07o\0%07o\0%07o\0%011o\0%011o\0" % (mode, 0, 0, size, 0)
    end = kind + bytes(_NAME_BYTES) + b"ustar  "
    return (start + b"%07o\0" % sum(start + b" " * 8 + end) + end).ljust(_HEADER_BYTES, b"\0")
