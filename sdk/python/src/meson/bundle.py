"""The files that the steps of a workflow need: those with their functions, what they import, and `files`.

`mesonctl` does the same for workflow files (crates/artifacts/src/bundle.rs). A step starts in the unpacked folder.
"""

from __future__ import annotations

import ast
import codecs
import gzip
import hashlib
import io
import os
import sys
import tarfile

from . import MesonError
from .cells import Cells

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    from .steps import Step

# See `MAX_BUNDLE_BYTES` in crates/artifacts/src/bundle.rs.
_MAX_BYTES = 16 << 20
# The file with the functions of a notebook.
_CELLS = "notebook.py"


class Bundle:
    """The files of one workflow. Their paths are relative to the folder from which its modules are imported."""

    def __init__(self, workflow: Callable[..., object], steps: list[Step[Any, Any]]) -> None:
        file = workflow.__code__.co_filename
        self._root = _import_folder(workflow) if os.path.isfile(file) else os.getcwd()
        # Permissions and content, by path.
        self._files: dict[str, tuple[int, bytes]] = {}
        # The files that a file or step needs.
        self._needs: dict[object, list[str]] = {}
        self._cells = Cells()
        for step in steps:
            self._needs[step] = [self.add(file, f"the file {file!r} of step {step.name}") for file in step.files]
            self._needs[step].append(self._module(step))
        if self._cells:
            source = self._cells.source().encode()
            self._files[_CELLS] = (0o644, source)
            self._needs[_CELLS] = self._imports(source, self._root)

    def target(self, step: Step[Any, Any]) -> str:
        """Returns the place of a step's function, like `steps.py:fit`."""
        return f"{self._needs[step][-1]}:{step.__name__}"

    def digests(self, step: Step[Any, Any]) -> dict[str, str]:
        """Returns the digests of all files that a step needs, by path."""
        needed = list(self._needs[step])
        for path in needed:
            needed += [more for more in self._needs.get(path, []) if more not in needed]
        return {path: hashlib.sha256(self._files[path][1]).hexdigest() for path in needed if path in self._files}

    def read(self, path: str) -> str:
        """Returns the text of a file in the bundle."""
        content = self._files[path][1]
        # `pip freeze > requirements.txt` writes UTF-16 in Windows PowerShell.
        return content.decode("utf-16" if content.startswith(codecs.BOM_UTF16_LE) else "utf-8")

    def pack(self) -> tuple[str, bytes]:
        """Returns the digest and the content of the bundle. Equal files give equal bundles."""
        packed = io.BytesIO()
        with gzip.GzipFile(filename="", mode="wb", fileobj=packed, mtime=0) as zipped:
            with tarfile.open(fileobj=zipped, mode="w", format=tarfile.GNU_FORMAT) as archive:
                for path, (mode, content) in sorted(self._files.items()):
                    entry = tarfile.TarInfo(path)
                    entry.mode, entry.size = mode, len(content)
                    archive.addfile(entry, io.BytesIO(content))
        content = packed.getvalue()
        if len(content) > _MAX_BYTES:
            largest = max(self._files, key=lambda path: len(self._files[path][1]))
            raise MesonError(
                f"cannot upload the files of the workflow: they have {len(content) >> 20} MB, more than the limit of 16 MB; "
                f"read data like {largest} in a step, from a place that all agents can reach"
            )
        return f"sha256:{hashlib.sha256(content).hexdigest()}", content

    def add(self, file: str, what: str) -> str:
        """Adds a file or folder with everything that it imports. Returns its path in the bundle."""
        file = os.path.join(self._root, file)
        try:
            path = os.path.relpath(os.path.realpath(file), os.path.realpath(self._root)).replace(os.sep, "/")
        except ValueError:
            # On Windows, the file is on another drive.
            path = ".."
        if path.startswith(".."):
            raise MesonError(
                f"cannot use {what}: {file} is not in {self._root}; move it there, or start Python in its folder"
            )
        if path in self._needs:
            return path
        needs = self._needs[path] = []
        if os.path.isdir(file):
            names = sorted(name for name in os.listdir(file) if name != "__pycache__")
            needs += [self.add(os.path.join(file, name), what) for name in names]
            return path
        try:
            with open(file, "rb") as opened:
                content = opened.read()
                self._files[path] = (_permissions(opened.fileno(), content), content)
        except OSError as error:
            raise MesonError(f"cannot use {what}: {error.strerror}; paths are relative to {self._root}") from None
        if path.endswith(".py"):
            needs += self._imports(content, os.path.dirname(file))
            # Python imports the packages around a module first.
            parent = os.path.dirname(path)
            while parent:
                if os.path.isfile(os.path.join(self._root, parent, "__init__.py")):
                    needs.append(self.add(f"{parent}/__init__.py", what))
                parent = os.path.dirname(parent)
        return path

    def _module(self, step: Step[Any, Any]) -> str:
        """Adds the file with the step's function."""
        name, code = step.__name__, step.__wrapped__.__code__
        if step.__wrapped__.__qualname__ != name or not name.isidentifier():
            raise MesonError(
                f"cannot run {name}() as a step: line {code.co_firstlineno} of {os.path.basename(code.co_filename)} defines "
                "it inside of something else; move it to the top level of the file"
            )
        if os.path.isfile(code.co_filename):
            return self.add(code.co_filename, f"{name}()")
        self._cells.add(step)
        return _CELLS

    def _imports(self, source: bytes, folder: str) -> list[str]:
        """Adds the modules that a file imports from the folder of the workflow."""
        found = []
        for base, names in _imports(source):
            # A relative import begins in the folder of the file, and others in the folders that Python searches.
            for start in [folder, self._root] if base is None else [os.path.normpath(os.path.join(folder, base))]:
                for end in range(1, len(names) + 1):
                    path = os.path.join(start, *names[:end])
                    for file in (f"{path}.py", os.path.join(path, "__init__.py")):
                        if os.path.isfile(file):
                            found.append(self.add(file, f"the module {'.'.join(names)}"))
        return found


def _permissions(descriptor: int, content: bytes) -> int:
    """Returns the permissions of a file on the agent. Windows has no such bits, so scripts with `#!` are executable."""
    if sys.platform == "win32":
        return 0o755 if content.startswith(b"#!") else 0o644
    return os.fstat(descriptor).st_mode & 0o777


def _import_folder(function: Callable[..., object]) -> str:
    """Returns the folder in which Python has found the module of a function."""
    module = sys.modules.get(function.__module__)
    # `python -m` runs a module with another name.
    name = getattr(getattr(module, "__spec__", None), "name", None) or function.__module__
    folder, file = os.path.split(os.path.abspath(function.__code__.co_filename))
    for _ in range(name.count(".") + (file == "__init__.py")):
        folder = os.path.dirname(folder)
    return folder


def _imports(source: bytes) -> Iterator[tuple[str | None, list[str]]]:
    """Returns the modules that a file may import: where a relative import begins, and the parts of the name."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield None, alias.name.split(".")
        elif isinstance(node, ast.ImportFrom):
            base = os.path.join(".", *[".."] * (node.level - 1)) if node.level else None
            module = node.module.split(".") if node.module else []
            for alias in node.names:
                yield base, [*module, alias.name]
