"""The files that the steps of a workflow need. A step starts in the unpacked folder."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import sys
import tarfile
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property

from .. import MesonError
from . import private
from .memo import Memo, T, stamp

SAME_PACKAGES = ".meson-packages/requirements.txt"

# See `MAX_BUNDLE_BYTES` and `MAX_UNPACKED_BYTES` in crates/artifacts/src/bundle.rs.
_MAX_BYTES = 16 << 20
_MAX_UNPACKED_BYTES = 256 << 20
# See crates/artifacts/src/project.
_SMALL_PROJECT_BYTES = 1 << 20
_MAX_PROJECT_BYTES = 1 << 30
_MAX_FILES = 100_000

_REMEDY = "pass data to the workflow as an argument of type pathlib.Path, or read it from shared storage"


class TooLargeError(MesonError):
    """The files do not fit into a bundle without chunks."""


class File:
    """A file of a bundle. `source` is its content, or the path from which it is read when it is needed."""

    def __init__(self, source: bytes | str, mode: int, size: int, digest: str) -> None:
        self.source = source
        self.mode = mode
        self.size = size
        self.digest = digest

    @property
    def content(self) -> bytes:
        return b"".join(self.blocks())

    def blocks(self) -> Iterator[bytes]:
        """Returns the content. Refuses a changed file at the end, because cache keys may contain its digest."""
        if isinstance(self.source, bytes):
            yield self.source
            return
        found = hashlib.sha256()
        for block in _read(self.source, self.size):
            found.update(block)
            yield block
        if found.hexdigest() != self.digest:
            raise _changed(self.source)


class Bundle:
    """The files of one workflow. Their paths are relative to `root`."""

    def __init__(self, root: str) -> None:
        self.root = root
        self.files: dict[str, File] = {}
        # Why each file is in it, for errors.
        self._reasons: dict[str, str] = {}
        self._bytes = 0
        # What to do if it is too large.
        self.remedy = _REMEDY
        self.private = private.Private()
        # The paths that a folder or a package is sent without, each with the cause.
        self.left_out: dict[str, str] = {}

    @property
    def is_large(self) -> bool:
        """Whether it goes to the store in chunks."""
        return self._bytes > _SMALL_PROJECT_BYTES

    @cached_property
    def memo(self) -> Memo:
        return Memo(self.root)

    def path_of(self, file: str) -> str | None:
        """Returns the path of a file in the bundle. `None`: it is outside of the root. A link keeps its name."""
        full = os.path.abspath(os.path.join(self.root, file))
        if full.startswith(self.root + os.sep):
            return full[len(self.root) + 1 :].replace(os.sep, "/")
        for root, path in [(self.root, full), (os.path.realpath(self.root), os.path.realpath(full))]:
            if os.path.join(path, "").startswith(os.path.join(root, "")):
                return os.path.relpath(path, root).replace(os.sep, "/")
        return None

    def add(self, file: str, what: str) -> list[str]:
        """Adds a file, or the files of a folder without the private ones. Returns their paths."""
        path = self.path_of(file)
        full = os.path.join(self.root, file)
        if path is None:
            raise MesonError(f"cannot use {what}: {full} is not in {self.root}; move it there, or link it there")
        found: list[tuple[str, str, os.stat_result]] = []
        try:
            for inside, name in self._files_below(full, path):
                found.append((inside, name, os.stat(inside)))
                if len(found) > _MAX_FILES:
                    raise MesonError(f"cannot use {what}: it has over {_MAX_FILES:,} files; {_REMEDY}")
        except OSError as error:
            raise MesonError(
                f"cannot use {what}: {error.strerror} ({error.filename}); paths are relative to {self.root}"
            ) from None
        return self.add_all(found, what)

    def _files_below(self, file: str, path: str) -> Iterator[tuple[str, str]]:
        if not os.path.isdir(file):
            yield file, path
            return
        for name in sorted(os.listdir(file)):
            inside, below = os.path.join(file, name), name if path == "." else f"{path}/{name}"
            if self.private.has(inside):
                self.left_out[below] = private.IS_PRIVATE
            elif name != "__pycache__":
                yield from self._files_below(inside, below)

    def warn_about_left_out(self) -> None:
        """Call it when the bundle is complete, because a later step may name such a file."""
        for cause in (private.IS_PRIVATE, private.IS_IGNORED):
            private.warn([it for it, why in self.left_out.items() if why == cause and it not in self.files], cause)

    def add_all(self, found: list[tuple[str, str, os.stat_result]], what: str) -> list[str]:
        """Adds files, each with its path and its status. Returns the paths. Refuses too many bytes before it reads."""
        new = [it for it in found if it[1] not in self.files]
        total = self._bytes + sum(status.st_size for _, _, status in new)
        if total > _MAX_PROJECT_BYTES:
            sizes = [(path, it.size) for path, it in self.files.items()] + [(it[1], it[2].st_size) for it in new]
            raise MesonError(
                f"cannot use {what}: it is too large for the limit of {_MAX_PROJECT_BYTES >> 20:,} MB; "
                f"{_largest(sizes)}; {self.remedy}"
            )
        if len(self.files) + len(new) > _MAX_FILES:
            raise MesonError(f"cannot use {what}: the workflow has over {_MAX_FILES:,} files; {self.remedy}")
        for file, path, status in new:
            if total > _SMALL_PROJECT_BYTES:
                self._put(path, self._unread(file, path, status), what)
            else:
                self.put(path, b"".join(_read(file, status.st_size)), what, _permissions(file, status))
        return [path for _, path, _ in found]

    def add_as(self, file: str, path: str, what: str) -> None:
        if path in self.files:
            return
        try:
            self.add_all([(file, path, os.stat(file))], what)
        except OSError as error:
            raise MesonError(f"cannot use {what}: {error.strerror} ({file})") from None

    def _unread(self, file: str, path: str, status: os.stat_result) -> File:
        def digest() -> str:
            found = hashlib.sha256()
            for block in _read(file, status.st_size):
                found.update(block)
            return found.hexdigest()

        known = self.memo.get(f"{stamp(status)} {path}", digest) if self.memo.is_settled(status) else digest()
        return File(file, _permissions(file, status), status.st_size, known)

    def put(self, path: str, content: bytes, what: str, mode: int = 0o644) -> None:
        self._put(path, File(content, mode, len(content), hashlib.sha256(content).hexdigest()), what)

    def _put(self, path: str, file: File, what: str) -> None:
        self.files[path], self._reasons[path] = file, what
        self._bytes += file.size

    def digest(self, path: str) -> str:
        return self.files[path].digest

    def fact(self, path: str, name: str, find: Callable[[bytes], T]) -> T:
        """Returns the JSON that `find` computes from the content of a file. `name` has all else that decides it."""
        file = self.files[path]
        if not self.is_large:
            return find(file.content)
        return self.memo.get(f"{file.digest[:32]} {name}", lambda: find(file.content))

    def pack(self) -> tuple[str, bytes]:
        """Returns the digest and the content of the bundle without chunks. Equal files give equal bundles."""
        if self._bytes > _MAX_UNPACKED_BYTES:
            raise self._too_large()
        packed = _Limited(self)
        with gzip.GzipFile(filename="", mode="wb", fileobj=packed, mtime=0) as zipped:
            with tarfile.open(fileobj=zipped, mode="w", format=tarfile.GNU_FORMAT) as archive:
                for path, file in sorted(self.files.items()):
                    entry = tarfile.TarInfo(path)
                    entry.mode, entry.size = file.mode, file.size
                    archive.addfile(entry, io.BytesIO(file.content))
        content = packed.getvalue()
        return f"sha256:{hashlib.sha256(content).hexdigest()}", content

    def _too_large(self) -> MesonError:
        largest = max(self.files, key=lambda path: self.files[path].size)
        return TooLargeError(
            f"cannot upload the files of the workflow: they have {self._bytes >> 20} MB, more than the limit of 16 MB; "
            f"the largest is {largest}, for {self._reasons[largest]}; {self.remedy}; a larger project needs the "
            "object store"
        )


class _Limited(io.BytesIO):
    """Ends the compression as soon as the bundle is too large."""

    def __init__(self, bundle: Bundle) -> None:
        super().__init__()
        self._bundle = bundle

    def write(self, data: bytes) -> int:  # type: ignore[override]
        if self.tell() + len(data) > _MAX_BYTES:
            raise self._bundle._too_large()
        return super().write(data)


def _largest(files: Iterable[tuple[str, int]]) -> str:
    """Names the largest entries at the top of the project."""
    sizes: Counter[str] = Counter()
    for path, size in files:
        sizes[path.partition("/")[0]] += size
    largest = sizes.most_common(3)
    return ", ".join(f"{name} has {size >> 20:,} MB" for name, size in largest if size >= largest[0][1] // 100)


def _read(file: str, size: int) -> Iterator[bytes]:
    """Returns the first `size` bytes, so a log may grow meanwhile."""
    try:
        with open(file, "rb") as opened:
            while block := opened.read(min(size, 1 << 20)):
                size -= len(block)
                yield block
    except OSError as error:
        raise MesonError(f"cannot send {file}: {error.strerror}; make it readable, or leave it out") from None
    if size:
        raise _changed(file)


def _changed(file: str) -> MesonError:
    return MesonError(f"cannot send {file}: it changed while the project was read; try again")


def _permissions(file: str, status: os.stat_result) -> int:
    """Returns the permissions of a file on the agent. Windows has no such bits, so scripts with `#!` are executable."""
    if sys.platform == "win32":
        return 0o755 if b"".join(_read(file, min(status.st_size, 2))) == b"#!" else 0o644
    return status.st_mode & 0o777
