"""Gives later attempts of a warm process what the first one had: the files of the import, and current variables."""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


class ImportedFiles:
    """What the import of a step's file creates in the working directory. The executor deletes it after each attempt."""

    def __init__(self, sandbox: str) -> None:
        self._work = self._current = os.getcwd()
        self._links = os.path.join(sandbox, f"imported-{os.getpid()}-")
        self._before: set[str] | None = self._entries()
        # Each path with a hard link, so that open files stay valid. A folder has no link.
        self._created: dict[str, str] = {}

    def _entries(self) -> set[str]:
        paths = (os.path.join(at, name) for at, folders, files in os.walk(self._work) for name in folders + files)
        return {path for path in paths if "/__pycache__" not in path}

    def remember(self) -> None:
        """Only the first call has an effect."""
        if self._before is None:
            return
        for number, path in enumerate(sorted(self._entries() - self._before)):
            link = "" if os.path.isdir(path) and not os.path.islink(path) else f"{self._links}{number}"
            try:
                if link:
                    os.link(path, link, follow_symlinks=False)
                self._created[path] = link
            except OSError as error:
                print(f"meson: later attempts do not get {path}: {error.strerror}", file=sys.stderr)
        self._before, self._current = None, os.getcwd()

    def restore(self) -> None:
        for path, link in self._created.items():
            if not link:
                os.makedirs(path, exist_ok=True)
            elif not os.path.lexists(path):
                os.link(link, path, follow_symlinks=False)
        os.chdir(self._current)


def pass_variables_to_workers() -> None:
    """The fork server of `multiprocessing` outlives an attempt, so its new workers would get old variables."""
    spawn: Any = sys.modules.get("multiprocessing.spawn")
    if "multiprocessing.forkserver" in sys.modules and spawn.get_preparation_data.__module__ != __name__:
        original = spawn.get_preparation_data
        spawn.get_preparation_data = lambda name: {**original(name), "meson": _Variables()}


class _Variables:
    """Sets the variables of the attempt in the process that unpickles it."""

    def __reduce__(self) -> tuple[object, ...]:
        return _set_variables, ({name: os.environ[name] for name in os.environ if name.startswith("MESON_")},)


def _set_variables(variables: dict[str, str]) -> None:
    for name in [name for name in os.environ if name.startswith("MESON_")]:
        del os.environ[name]
    os.environ.update(variables)
