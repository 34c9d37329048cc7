"""The stored copy of a project whose command runs in the real folder. It has no bulk data."""

from __future__ import annotations

import os
from collections import Counter

from .ignored import Rules, tracked
from .outputs import Outputs
from .revision import CODE, SETTINGS

# An entry of the project with more files counts as data. Only its code and settings are stored.
_MAX_FILES = 2_000
_MAX_FILE_BYTES = 32 << 20
_MAX_BYTES = 128 << 20


class StoredCode(Rules):
    """Also ignores bulk data, and the results of the same step. Its retry must not find these."""

    def __init__(self, root: str, step: str) -> None:
        super().__init__(root)
        self._step = step
        self._room = _MAX_BYTES

    def names(self, folder: str) -> list[str]:
        names, outputs = super().names(folder), Outputs(folder)
        if len(names) > _MAX_FILES:
            tops = [it[: it.find("/") + 1] for it in names]
            crowded = {top for top, count in Counter(tops).items() if count > _MAX_FILES}
            names = [it for it, top in zip(names, tops) if top not in crowded or it.lower().endswith(CODE + SETTINGS)]
        if own := {it for it in names if outputs.writer(it) == self._step}:
            names = list({*names} - (own - tracked(folder)))
        paths = {it: os.path.join(folder, it) for it in names if it.isprintable()}
        kept = []
        for size, name in sorted((os.path.getsize(path), it) for it, path in paths.items() if os.access(path, os.R_OK)):
            if size <= min(self._room, _MAX_FILE_BYTES):
                self._room -= size
                kept.append(name)
        return kept
