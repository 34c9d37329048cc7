"""The files that earlier runs have written in the real folder of a project. Their executors list them.

crates/executor/src/task/workdir/authorship.rs writes that list.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress


def list_of(root: str) -> str:
    cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(cache, "meson", "outputs", f"{os.stat(root).st_ino}.json")


class Outputs:
    def __init__(self, root: str) -> None:
        self._root = root
        # The step, the size and the time of each file.
        self._known: dict[str, tuple[str, int, int]] = {}
        with suppress(OSError, ValueError), open(list_of(root), "rb") as file:
            self._known = json.load(file)

    def writer(self, path: str) -> str | None:
        """Returns the step that has written a file. `None`: there is none, or the file has changed since."""
        if path in self._known:
            step, *version = self._known[path]
            with suppress(OSError):
                status = os.lstat(os.path.join(self._root, path))
                return step if version == [status.st_size, status.st_mtime_ns] else None
        return None
