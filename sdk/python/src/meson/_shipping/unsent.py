"""The paths that the copy of a project lacks.

crates/executor/src/task/workdir/differences.rs compares them with what a script has missed.
"""

from __future__ import annotations

import os
import re
import warnings
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import islice

from .bundle import Bundle
from .ignored import top_of
from .memo import Memo

_LIST = ".meson-unsent"
# A folder with more unsent entries stands for all of them.
_PER_FOLDER = 200
_MAX_PATHS = 10_000
_LARGE_BYTES = 10 << 20
_NAMED = 5
_IN_PLACE = "add --in-place to a command, or in_place=True to a Script"
_NO_INPUT = re.compile(r"__pycache__|meson-files|node_modules|.*\.egg-info")
_USUAL_OUTPUT = re.compile(r"(^|/)(\.\w*|build|dist|target|wandb|mlruns|multirun|runs|outputs?|\w*logs?)/")
_LIKELY_INPUT = re.compile(r"(^|/)(data(sets?)?/|\.env$)|\.(csv|tsv|parquet|jsonl?|np[yz]|h5|ya?ml|toml|ini|cfg)$")


class Unsent:
    """Walks the project beside its bundle. `without` has the paths that scripts get in another way."""

    def __init__(self, bundle: Bundle, without: Collection[str]) -> None:
        self._bundle = bundle
        # The files and folders that are missing as a whole, each with its content as far as it is listed.
        self._found: dict[str, list[str]] = {}
        self._room = _MAX_PATHS
        folders = {""}
        for path in [*bundle.files, *without]:
            while (path := path.rpartition("/")[0]) and f"{path}/" not in folders:
                folders.add(f"{path}/")
        present = {*bundle.files, *without, *(it.rstrip("/") for it in folders)}
        for folder in sorted(folders):
            names = [*islice((it for it in self._entries(folder) if it.rstrip("/") not in present), _PER_FOLDER + 1)]
            if folder and len(names) > _PER_FOLDER:
                self._found[folder] = [folder]
            else:
                self._found.update({it: self._content(it) for it in names})

    def _entries(self, folder: str) -> Iterator[str]:
        """The path of a folder ends with `/`."""
        with suppress(OSError), os.scandir(os.path.join(self._bundle.root, folder)) as entries:
            for it in entries:
                is_folder = it.is_dir()
                is_environment = is_folder and os.path.exists(os.path.join(it.path, "pyvenv.cfg"))
                if it.name.isprintable() and not is_environment and not _NO_INPUT.fullmatch(it.name):
                    yield f"{folder}{it.name}{'/' * is_folder}"

    def _content(self, path: str) -> list[str]:
        """Returns the files and empty folders in a small folder, and otherwise the path itself."""
        if not path.endswith("/") or os.path.basename(path[:-1]).startswith("."):
            return [path]
        found, left, room = [], [path], min(_PER_FOLDER, self._room)
        while left:
            folder = left.pop()
            names = [*islice(self._entries(folder), room + 1)]
            room, self._room = room - len(names), max(0, self._room - len(names))
            if room < 0:
                return [path]
            left += [it for it in names if it.endswith("/")]
            found += [it for it in names if not it.endswith("/")] if names else [folder[:-1]]
        return found

    def _above(self, top: str) -> Iterator[str]:
        """Returns the neighbors of the project in its repository."""
        inner, up = os.path.realpath(self._bundle.root), "../"
        while inner != top and inner != os.path.dirname(inner):
            inner, own = os.path.split(inner)
            yield from (it for it in islice(self._entries(up), _PER_FOLDER) if it != f"{up}{own}/")
            up += "../"

    def names(self) -> list[str]:
        """Returns the missing files and folders, without empty folders and those of tools."""
        return [
            path
            for path, content in sorted(self._found.items())
            if content != [path[:-1]] and not re.search(r"(^|/)\.(?!env$)", path)
        ]

    def likely_inputs(self) -> list[str]:
        return [*filter(self._is_likely_input, self.names())]

    def _is_likely_input(self, path: str) -> bool:
        content, size = self._found[path], 0
        if _USUAL_OUTPUT.search(path):
            return False
        for it in content:
            with suppress(OSError):
                size += _LARGE_BYTES if it.endswith("/") else os.path.getsize(os.path.join(self._bundle.root, it))
        return size >= _LARGE_BYTES or any(map(_LIKELY_INPUT.search, content))

    def send(self) -> None:
        """Adds the list to the bundle, and warns about what can be known before the run."""
        paths = [it for content in self._found.values() for it in content][:_MAX_PATHS]
        top = top_of(self._bundle.root)
        if top and top != os.path.realpath(self._bundle.root):
            paths += self._above(top)
            problem = f"the repository begins at {top}, but the copy has only {self._bundle.root}"
            warnings.warn(f"{problem}; if it needs `..`, {_IN_PLACE}", stacklevel=1)
        content = "".join(f"{it}\0" for it in [os.path.realpath(self._bundle.root), *sorted(paths)])
        self._bundle.put(_LIST, content.encode(errors="replace"), "the list of unsent files")
        if likely := self.likely_inputs():
            shown = ", ".join(likely[:_NAMED]) + (f", and {len(likely) - _NAMED} more" if likely[_NAMED:] else "")
            message = f"the copy will lack {shown}; to send an input, use --data, or {_IN_PLACE}"
            memo = Memo(f"{self._bundle.root} unsent")
            memo.get(shown, lambda: warnings.warn(message, stacklevel=1))
            memo.save()


def withdraw(bundle: Bundle) -> None:
    """Removes the list. A submission with a key must have the same bundle each time, also after a new log."""
    bundle.files.pop(_LIST, None)
