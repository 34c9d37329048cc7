"""Watches the paths of the project that a function names, and that were not sent.

`_shipping.left_behind` marks these paths in the bundle. The executor fails a function that looks for one in vain.
Every step imports this module, so it imports almost nothing.
"""

from __future__ import annotations

import os

from .observer import UNSENT, send

# It has an empty file for each path. No step opens them, so they do not count for the reuse of results.
FOLDER = ".meson-unsent-named"
# It replaces `/` in their names.
SEPARATOR = "%2F"


class LeftBehind:
    """Must be created before the function runs. Code at the top of its file may look for paths that no step needs."""

    def __init__(self, work: str) -> None:
        self._work = work
        self._paths = [it.replace(SEPARATOR, "/") for it in _entries(f"{work}/{FOLDER}") or ()]
        self._paths = [it for it in self._paths if not self._exists(it)]
        for path in self._paths:
            send(UNSENT, path)

    def hint(self, result: object) -> str:
        """Returns a hint about a path that the function has written and not returned. Empty: there is none."""
        if not (written := [it for it in self._paths if self._exists(it)]):
            return ""
        from .mutation import Snapshot

        returned = [os.path.join(os.path.realpath(it), "") for it in Snapshot(result, True).paths()]
        for path in written:
            full = os.path.join(os.path.realpath(self._work), path, "")
            if not any(it.startswith(full) or full.startswith(it) for it in returned):
                return f"has written {path}, which is deleted with the folder of the step; to keep it, return its path"
        return ""

    def _exists(self, path: str) -> bool:
        return _entries(f"{self._work}/{path}") is not None


def _entries(path: str) -> list[str] | None:
    """Returns `None` if nothing is at the path. The observer would see `os.stat`, but it ignores this listing."""
    try:
        return sorted(os.listdir(path))
    except FileNotFoundError:
        return None
    except OSError:
        return []
