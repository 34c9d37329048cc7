"""The files in the arguments of a workflow: tables, arrays, objects, long values and paths of the user."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import tarfile
import tempfile
import weakref
from collections.abc import Callable, Collection, Iterable
from typing import Any

from .. import MesonError
from . import long, typed
from .encoding import Encoder
from .forms import FILE, OUTLINE, is_file

# A larger folder is probably shared storage, or a mistake.
_MAX_FOLDER_BYTES = 2 << 30
_MAX_FOLDER_FILES = 200_000

# Paths in a folder, as `long.entries` returns them.
_Entries = Iterable[tuple[str, str]]


class Uploads:
    """Converts values to JSON, and keeps their files until it is deleted."""

    def __init__(self, inside: str | None = None) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="meson-", dir=inside)
        # The finalizer of the folder itself would emit a ResourceWarning.
        weakref.finalize(self, self._folder.cleanup)
        # Whether only Python reads the values, as in the calls of a dynamic workflow.
        self.is_exact = False
        # See `Encoder`.
        self.keeps_types = True
        # Chooses the entries of a folder of the user. It gets the folder and `named`. `None`: all are sent.
        self.select: Callable[[str, Collection[str]], _Entries] | None = None
        # The files in such folders that the user has named too.
        self.named: set[str] = set()
        self._count = 0
        # The file with the content of each digest.
        self._files: dict[str, str] = {}
        self._references: dict[str, dict[str, Any]] = {}
        # The modules and names of the classes and functions in the values, once for each value.
        self.code: list[tuple[str, str]] = []

    def new_path(self, name: str) -> str:
        self._count += 1
        folder = os.path.join(self._folder.name, str(self._count))
        os.mkdir(folder)
        return os.path.join(folder, name)

    def clear(self) -> None:
        """Deletes the files."""
        for name in os.listdir(self._folder.name):
            shutil.rmtree(os.path.join(self._folder.name, name))

    def is_empty(self) -> bool:
        return not self._count

    def has(self, path: str) -> bool:
        return path.startswith(self._folder.name + os.sep)

    def encode(self, name: str, value: object, place: str, exact: bool = False, is_for_program: bool = False) -> Any:
        """Returns JSON with the paths of files. `place` is the line of the user."""
        encoder = Encoder(name, self.new_path, keeps_types=self.keeps_types and not is_for_program)
        try:
            encoded = encoder.whole(value, exact or self.is_exact)
            for file in encoder.files:
                _check_size(file[FILE], self._entries)
        except MesonError as error:
            raise MesonError(f"cannot pass `{name}`{place}: {error}") from None
        self.code += encoder.code
        return encoded

    def store(self, name: str, value: object) -> dict[str, Any]:
        """Returns a file for JSON that is too long for a definition."""
        return typed.store(name, value, self.new_path)

    def refer(self, value: Any) -> Any:
        """Replaces the paths in JSON by references to the store."""
        if is_file(value):
            path = value[FILE]
            if path not in self._references:
                self._references[path] = self._reference(path)
            outline = {"outline": value[OUTLINE]} if OUTLINE in value else {}
            return {"$artifact": {**self._references[path], **outline}}
        if isinstance(value, dict):
            return {key: self.refer(item) for key, item in value.items()}
        return [self.refer(item) for item in value] if isinstance(value, list) else value

    def _reference(self, path: str) -> dict[str, Any]:
        file = self._pack(path) if os.path.isdir(path) else path
        digest = digest_of(file)
        self._files[digest] = file
        reference = {"name": os.path.basename(path), "digest": digest, "bytes": os.path.getsize(file)}
        return {**reference, "directory": True} if file != path else reference

    def _entries(self, folder: str) -> _Entries:
        return self.select(folder, self.named) if self.select and not self.has(folder) else long.entries(folder)

    def _pack(self, folder: str) -> str:
        """Writes a tar file without times and owners, so that equal folders have equal digests."""
        file = self.new_path("folder.tar")
        with tarfile.open(file, "w", format=tarfile.GNU_FORMAT) as archive:
            for name, link in list(self._entries(folder))[1:]:
                path, entry = os.path.join(folder, name), tarfile.TarInfo(name.replace(os.sep, "/"))
                if link or os.path.isdir(path):
                    entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE if link else tarfile.DIRTYPE, link, 0o755
                    archive.addfile(entry)
                    continue
                entry.size, entry.mode = os.path.getsize(path), os.stat(path).st_mode & 0o777
                with open(path, "rb") as content:
                    archive.addfile(entry, content)
        return file

    def sources(self) -> list[str]:
        """Returns the files and folders of the user that it has referred to."""
        return [it for it in self._references if not self.has(it)]

    def used_by(self, request: object) -> dict[str, str]:
        """Returns the files that a request refers to, by digest."""
        text = json.dumps(request) if self._files else ""
        return {digest: file for digest, file in self._files.items() if digest in text}


def digest_of(file: str) -> str:
    hasher = hashlib.sha256()
    with open(file, "rb") as opened:
        while block := opened.read(1 << 20):
            hasher.update(block)
    return f"sha256:{hasher.hexdigest()}"


def _check_size(path: str, entries: Callable[[str], _Entries]) -> None:
    size = 0
    try:
        for count, (name, link) in enumerate(entries(path) if os.path.isdir(path) else ()):
            size += 0 if link else os.path.getsize(os.path.join(path, name))
            if size > _MAX_FOLDER_BYTES or count > _MAX_FOLDER_FILES:
                raise MesonError(
                    f"the folder {path} has more than 2 GB or {_MAX_FOLDER_FILES:,} files; pass the files that the "
                    "steps need, or put it on shared storage and pass str(path)"
                )
    except OSError as error:
        raise MesonError(f"cannot read {error.filename}: {error.strerror}") from None
