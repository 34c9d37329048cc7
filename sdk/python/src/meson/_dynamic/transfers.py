"""Moves the files of arguments and results between a workflow function and the store."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .. import MesonError
from .._values import container, long
from .._values.encoding import decode
from .._values.forms import FILE, KINDS, RESULTS, is_file
from .._values.uploads import Uploads
from .futures import futures_in
from .link import Link

_STORED = re.compile(r'"\$(artifact|results)": \{')
# A longer argument is a file. One with stored files must be downloaded for that, so it can be longer.
_INLINE_BYTES, _OUTPUT_BYTES, _WITH_STORED_BYTES = 16 << 10, 32 << 10, 256 << 10
_INLINE_DEPTH = 90


class Transfers:
    def __init__(self, link: Link, files: Uploads) -> None:
        self._link, self._files = link, files
        self._sandbox = os.environ["MESON_SANDBOX"]

    def store(self, name: str, value: Any, is_output: bool = False) -> Any:
        """Uploads the files in JSON, and returns it with references. It becomes short, unless it has futures."""
        if next(futures_in(value), None) is None:
            text = json.dumps(value)
            limit = _OUTPUT_BYTES if is_output else _WITH_STORED_BYTES if _STORED.search(text) else _INLINE_BYTES
            if len(text) > limit or long.depth(value) > _INLINE_DEPTH:
                value = self._files.store(name, self._fetched(value) if _STORED.search(text) else value)
        files = list(long.files_in(value))
        for file, stored in zip(files, self._link.ask("store", files) if files else ()):
            file.clear()
            file.update(stored)
        return value

    def _fetched(self, value: Any) -> Any:
        """Returns a copy of JSON with downloaded files. A message is limited, so it has only the references."""
        references: list[Any] = []
        _replace_references(value, references.append)
        fetched = iter(self._link.ask("fetch", references))
        return _replace_references(value, lambda _: next(fetched))

    def read(self, value: Any) -> Any:
        """Returns the Python value of a result."""
        if not _STORED.search(json.dumps(value)):
            return decode(value)
        fetched = self._fetched(value)
        value = decode(fetched)
        # A long loop would fill the disk.
        for path in [it[FILE] for it in long.files_in(fetched)]:
            if path.startswith(self._sandbox) and path.endswith(tuple(f".{it}" for it in (*KINDS, "object.pickle"))):
                with suppress(OSError):
                    os.remove(path)
        return value

    def refuse_own_paths(self, value: Any) -> None:
        """Refuses texts with a path in the folder of this attempt, which another agent does not have."""
        if isinstance(value, str) and self._sandbox in value and container.names_own_path(value):
            raise MesonError(
                "it gets a path in the folder of the workflow function, which a step cannot use; pass an existing "
                "file as a Path and not in a string, or use a relative path"
            )
        if isinstance(value, (list, dict)) and not is_file(value):
            for item in value.values() if isinstance(value, dict) else value:
                self.refuse_own_paths(item)


def _replace_references(value: Any, replace: Callable[[Any], object]) -> Any:
    if isinstance(value, list):
        return [_replace_references(it, replace) for it in value]
    if not isinstance(value, dict):
        return value
    if [*value] in (["$artifact"], [RESULTS]):
        return replace(value)
    return {key: _replace_references(it, replace) for key, it in value.items()}
