"""Finds what a folder is sent without: `.git`, and untracked files with passwords or private keys.

crates/mesonctl/src/commands/workflows/compile/private.rs has the same rules.
"""

from __future__ import annotations

import os
import re
import stat
import warnings
from collections.abc import Collection

from .ignored import tracked

IS_PRIVATE = "it may have passwords or keys"
IS_IGNORED = "git ignores it"

_BY_NAME = re.compile(r"\.env([._-].*|rc)?|.*\.(env|p12|pfx)|id_(rsa|dsa|ecdsa|ed25519)(_sk)?", re.DOTALL)
# Only the small files among these are read, and those that other users cannot read.
_KEY_ENDINGS = ("", ".asc", ".bak", ".json", ".key", ".old", ".p8", ".pem", ".ppk", ".txt")
_KEY_BYTES = 16 << 10
_KEY = re.compile(rb'(^|[\n"])(-----BEGIN [A-Z0-9 ]*PRIVATE KEY|PuTTY-User-Key-File-)')
_NAMED = 20


class Private:
    """Remembers the answers of git, so it must not outlive a submission."""

    def __init__(self) -> None:
        self._tracked: dict[str, set[str]] = {}

    def has(self, path: str, status: os.stat_result | None = None) -> bool:
        """Returns whether a file, a folder or the target of a link is private. `status` is that of `lstat`."""
        status = status or os.lstat(path)
        folder, name = os.path.split(path)
        if name == ".git":
            return True
        if stat.S_ISLNK(status.st_mode):
            real = os.path.realpath(path)
            if ".git" in real.split(os.sep):
                return not is_annexed(real)
            if not os.path.isfile(real):
                return False
            return self.has(real) or bool(_BY_NAME.fullmatch(name) and not self._is_tracked(folder, name))
        looks_private = stat.S_ISREG(status.st_mode) and (_BY_NAME.fullmatch(name) or _is_key(path, status))
        return bool(looks_private and not self._is_tracked(folder, name))

    def _is_tracked(self, folder: str, name: str) -> bool:
        if folder not in self._tracked:
            self._tracked[folder] = tracked(folder)
        return name in self._tracked[folder]


def is_annexed(real: str) -> bool:
    """Returns whether git-annex keeps the content of a tracked file at this path."""
    return "/.git/annex/objects/" in real


def _is_key(file: str, status: os.stat_result) -> bool:
    may_be_key = os.path.splitext(file)[1] in _KEY_ENDINGS or not status.st_mode & 0o077
    if status.st_size > _KEY_BYTES or not may_be_key or file.endswith(".py"):
        return False
    try:
        with open(file, "rb", buffering=0) as opened:
            content = opened.read(_KEY_BYTES)
    except OSError:
        # The upload reports it.
        return False
    return (b"PRIVATE KEY" in content or b"PuTTY" in content) and bool(_KEY.search(content))


def warn(paths: Collection[str], cause: str) -> None:
    """Lists the paths that are left out for one cause."""
    if paths:
        first, *others = sorted(paths)
        more = f", and {len(others) - _NAMED} more" if others[_NAMED:] else ""
        also = f" (also {', '.join(others[:_NAMED])}{more})" if others else ""
        remedy = "name it in `files` or `data` (--data)"
        if cause == IS_PRIVATE:
            remedy = "use a secret for a password, or name the file itself in `files` or `data` (--data)"
        warnings.warn(f"{first} is not sent{also}, because {cause}; {remedy}", stacklevel=1)
