"""The files that the steps of a workflow need. A step starts in the unpacked folder."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import sys
import tarfile
import warnings
from collections.abc import Iterator

from . import MesonError

SAME_PACKAGES = ".meson-packages/requirements.txt"

# See `MAX_BUNDLE_BYTES` and `MAX_UNPACKED_BYTES` in crates/artifacts/src/bundle.rs.
_MAX_BYTES = 16 << 20
_MAX_UNPACKED_BYTES = 256 << 20
_MAX_FILES = 100_000

_REMEDY = "pass data to the workflow as an argument of type pathlib.Path, or read it from shared storage"


class Bundle:
    """The files of one workflow. Their paths are relative to `root`."""

    def __init__(self, root: str) -> None:
        self.root = root
        # Permissions and content, by path.
        self.files: dict[str, tuple[int, bytes]] = {}
        # Why each file is in it, for errors.
        self._reasons: dict[str, str] = {}
        self._bytes = 0
        # What to do if it is too large.
        self.remedy = _REMEDY

    def path_of(self, file: str) -> str | None:
        """Returns the path of a file in the bundle. `None`: it is outside of the root. A link keeps its name."""
        full = os.path.abspath(os.path.join(self.root, file))
        for root, path in [(self.root, full), (os.path.realpath(self.root), os.path.realpath(full))]:
            if os.path.join(path, "").startswith(os.path.join(root, "")):
                return os.path.relpath(path, root).replace(os.sep, "/")
        return None

    def add(self, file: str, what: str) -> list[str]:
        """Adds a file, or the files of a folder. Returns their paths."""
        path = self.path_of(file)
        full = os.path.join(self.root, file)
        if path is None:
            raise MesonError(f"cannot use {what}: {full} is not in {self.root}; move it there, or link it there")
        found = []
        _warn_about_private_files(full, what)
        try:
            # Sizes come first, so that a folder with gigabytes is refused before it is read.
            size = 0
            for inside in _files_below(full):
                found.append(inside)
                size += os.path.getsize(inside)
                if size > _MAX_UNPACKED_BYTES or len(found) > _MAX_FILES:
                    raise MesonError(f"cannot use {what}: it is too large for the limit of 16 MB; {_REMEDY}")
        except OSError as error:
            raise MesonError(
                f"cannot use {what}: {error.strerror} ({error.filename}); paths are relative to {self.root}"
            ) from None
        paths = [os.path.normpath(os.path.join(path, os.path.relpath(it, full))).replace(os.sep, "/") for it in found]
        for inside, name in zip(found, paths):
            self.add_as(inside, name, what)
        return paths

    def add_as(self, file: str, path: str, what: str) -> None:
        if path in self.files:
            return
        try:
            with open(file, "rb") as opened:
                content = opened.read(_MAX_UNPACKED_BYTES + 1)
                self.put(path, content, what, _permissions(opened.fileno(), content))
        except OSError as error:
            raise MesonError(f"cannot use {what}: {error.strerror} ({file})") from None

    def put(self, path: str, content: bytes, what: str, mode: int = 0o644) -> None:
        self.files[path], self._reasons[path] = (mode, content), what
        self._bytes += len(content)
        if self._bytes > _MAX_UNPACKED_BYTES:
            raise self._too_large()

    def digest(self, path: str) -> str:
        return hashlib.sha256(self.files[path][1]).hexdigest()

    def pack(self) -> tuple[str, bytes]:
        """Returns the digest and the content of the bundle. Equal files give equal bundles."""
        packed = _Limited(self)
        with gzip.GzipFile(filename="", mode="wb", fileobj=packed, mtime=0) as zipped:
            with tarfile.open(fileobj=zipped, mode="w", format=tarfile.GNU_FORMAT) as archive:
                for path, (mode, content) in sorted(self.files.items()):
                    entry = tarfile.TarInfo(path)
                    entry.mode, entry.size = mode, len(content)
                    archive.addfile(entry, io.BytesIO(content))
        content = packed.getvalue()
        return f"sha256:{hashlib.sha256(content).hexdigest()}", content

    def _too_large(self) -> MesonError:
        largest = max(self.files, key=lambda path: len(self.files[path][1]))
        return MesonError(
            f"cannot upload the files of the workflow: they have {self._bytes >> 20} MB, more than the limit of 16 MB; "
            f"the largest is {largest}, for {self._reasons[largest]}; {self.remedy}"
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


def _warn_about_private_files(folder: str, what: str) -> None:
    if found := [name for name in (".git", ".env", ".venv") if os.path.exists(os.path.join(folder, name))]:
        message = (
            f"{what} also sends {' and '.join(found)} to the cluster, even if git ignores them; name only the files "
            "that the step needs, or use meson.Script, which respects .gitignore"
        )
        warnings.warn(message, stacklevel=1)


def _files_below(path: str) -> Iterator[str]:
    if not os.path.isdir(path):
        yield path
        return
    for name in sorted(os.listdir(path)):
        if name != "__pycache__":
            yield from _files_below(os.path.join(path, name))


def _permissions(descriptor: int, content: bytes) -> int:
    """Returns the permissions of a file on the agent. Windows has no such bits, so scripts with `#!` are executable."""
    if sys.platform == "win32":
        return 0o755 if content.startswith(b"#!") else 0o644
    return os.fstat(descriptor).st_mode & 0o777
