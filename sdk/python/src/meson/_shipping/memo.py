"""Keeps facts about the files of a large project between two processes, so that only changed files are read."""

from __future__ import annotations

import hashlib
import json
import os
import stat
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")

# A younger file can change again and keep its times: https://git-scm.com/docs/racy-git
_SETTLED_SECONDS = 2


def stamp(status: os.stat_result) -> str:
    return f"{status.st_dev} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


class Memo:
    """Values in JSON. The key of each has all that decides it."""

    def __init__(self, root: str) -> None:
        self._settled = time.time() - _SETTLED_SECONDS
        self._file = ""
        self._known: dict[str, Any] = {}
        self._used: dict[str, Any] = {}
        with suppress(OSError, ValueError):
            if folder := _private_folder():
                # Another interpreter, or another installation of this package, may find other facts.
                name = json.dumps([root, sys.version, stamp(os.stat(__file__))])
                self._file = os.path.join(folder, hashlib.sha256(name.encode()).hexdigest())
                with open(self._file, "rb") as file:
                    self._known = json.load(file)

    def is_settled(self, status: os.stat_result) -> bool:
        """Returns whether each later change gives a file another stamp."""
        return status.st_mtime < self._settled and status.st_ctime < self._settled

    def get(self, key: str, compute: Callable[[], T]) -> T:
        if key not in self._known:
            self._known[key] = compute()
        value: T = self._known[key]
        self._used[key] = value
        return value

    def save(self) -> None:
        """Writes the entries that were used. After an error, the next process only reads more files."""
        if self._file:
            with suppress(OSError):
                with tempfile.NamedTemporaryFile(dir=os.path.dirname(self._file), delete=False) as file:
                    file.write(json.dumps(self._used).encode())
                os.replace(file.name, self._file)


def _private_folder() -> str:
    """Empty: there is none. It must not be in the home folder, which can be a project."""
    # There, `st_ctime` is the time of the creation.
    if sys.platform == "win32":
        return ""
    folder = os.path.join(tempfile.gettempdir(), f"meson-digests-{os.geteuid()}")
    os.makedirs(folder, 0o700, exist_ok=True)
    found = os.lstat(folder)
    return folder if stat.S_ISDIR(found.st_mode) and found.st_uid == os.geteuid() and not found.st_mode & 0o077 else ""
