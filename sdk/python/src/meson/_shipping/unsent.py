"""The paths that the copy of a project lacks.

crates/executor/src/task/workdir/differences/mod.rs compares them with what a script has missed.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import islice

from .bundle import Bundle
from .ignored import top_of
from .outputs import Outputs

_LIST = ".meson-unsent.json"
# A folder with more unsent entries stands for all of them.
_PER_FOLDER = 200
_MAX_PATHS = 10_000
_LARGE_BYTES = 10 << 20
# Repositories, environments and caches do not decide a result.
_NO_INPUT = re.compile(
    r"(.*/)?(\.git|__pycache__|meson-files|node_modules|[^/]*\.egg-info|\.python-version|\.ipynb_checkpoints"
    r"|\.\w*cache|\.[^/]+/(cache|tmp)|\.tox|\.nox|\.pixi)"
)
_USUAL_OUTPUT = re.compile(r"(^|/)(\.\w*|build|dist|target|wandb|mlruns|multirun|runs|outputs?|\w*logs?)/")
_LIKELY_INPUT = re.compile(r"(^|/)(data(sets?)?/|\.env$)|\.(csv|tsv|parquet|jsonl?|np[yz]|h5|ya?ml|toml|ini|cfg)$")


def _has_mark(folder: str) -> bool:
    """Returns whether a folder is an environment or a cache."""
    return any(os.path.exists(os.path.join(folder, it)) for it in ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"))


class Unsent:
    """Walks the project beside its bundle. `without` has the paths that scripts get in another way.

    It leaves out what earlier runs of the `steps` have written. The files of another script may be their inputs.
    """

    def __init__(self, bundle: Bundle, without: Collection[str], steps: Collection[str]) -> None:
        self._bundle, self._steps = bundle, steps
        # The files and folders that are missing as a whole, each with its content as far as it is listed.
        self._found: dict[str, list[str]] = {}
        self._room = _MAX_PATHS
        self._outputs = Outputs(bundle.root)
        # The folders with files of earlier runs.
        self._written: set[str] = set()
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
                path, is_folder = folder + it.name, it.is_dir()
                if self._outputs.writer(path) in self._steps:
                    self._written.add(folder)
                elif it.name.isprintable() and not _NO_INPUT.fullmatch(path) and not (is_folder and _has_mark(it.path)):
                    yield path + "/" * is_folder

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
            found += [it for it in names if not it.endswith("/")]
            found += [f"{folder}."] * (not names and folder not in self._written)
        return found

    def _above(self, top: str) -> Iterator[str]:
        """Returns the entries of the folders around the project in its repository. A path can lead back down."""
        inner, up = os.path.realpath(self._bundle.root), "../"
        while inner != top and inner != os.path.dirname(inner):
            inner, own = os.path.split(inner)
            yield from {f"{up}{own}/", *islice(self._entries(up), _PER_FOLDER)}
            up += "../"

    def likely_inputs(self) -> list[str]:
        return [it for it in sorted(self._found) if not re.search(r"(^|/)\.(?!env$)", it) and self._is_likely_input(it)]

    def _is_likely_input(self, path: str) -> bool:
        content, size = [it for it in self._found[path] if not it.endswith("/.")], 0
        if _USUAL_OUTPUT.search(path):
            return False
        for it in content:
            with suppress(OSError):
                size += _LARGE_BYTES if it.endswith("/") else os.path.getsize(os.path.join(self._bundle.root, it))
        return size >= _LARGE_BYTES or any(map(_LIKELY_INPUT.search, content))

    def send(self, is_declared: bool, is_command: bool) -> None:
        """Adds the list to the bundle. `is_declared`: the user has asked for a copy, and so for one without them."""
        root, top, is_private = os.path.realpath(self._bundle.root), top_of(self._bundle.root), self._is_private
        lacking = {} if is_declared else {it: content for it, content in self._found.items() if not is_private(it)}
        paths = [it for content in lacking.values() for it in content][:_MAX_PATHS]
        paths += [it for it in self._above(top) if not is_private(it)] if top else []
        inputs = [it for it in self.likely_inputs() if it in lacking]
        fields = {"folder": root, "below_top": root[len(top or root) + 1 :], "paths": sorted(paths), "inputs": inputs}
        flags = {"is_declared": is_declared, "is_command": is_command}
        self._bundle.put(_LIST, json.dumps({**fields, **flags}).encode(), "the list of unsent files")

    def _is_private(self, path: str) -> bool:
        with suppress(OSError):
            return self._bundle.private.has(os.path.normpath(os.path.join(self._bundle.root, path)))
        return True


def withdraw(bundle: Bundle) -> None:
    """Empties the list. A submission with a key must have the same bundle each time, also after a new log."""
    if _LIST in bundle.files:
        bundle.put(_LIST, b"{}", "the list of unsent files")
