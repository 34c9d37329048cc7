"""Reads and writes the values of a step: inputs, loop variables, parameters and outputs.

The file MESON_VALUES contains them as JSON, with {"$file": PATH} for a file or folder. The end of its name says what a file
contains:

    NAME.value.json      JSON that is too long for an output
    NAME.value           a folder with such JSON and its files
    NAME.table.parquet   a table of pandas, polars or pyarrow
    NAME.array.npy       an array of numpy
    NAME.value.pickle    the version of Python, and the object in meson.pickle()
    NAME.object.pickle   any other object
    other names          a file or folder of the user; steps get its path
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping

from .. import MesonError
from . import typed
from .forms import FILE, JSON, TYPES_IN_FOLDER, is_file, is_place
from .encoding import Encoder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The executor refuses longer outputs. See `MAX_OUTPUT_BYTES` in crates/protocol/src/task.rs.
MAX_OUTPUT_BYTES = 64 << 10
MAX_OUTPUTS_BYTES = 256 << 10
# The executor replaces the path of a file by a reference, which is at most this much longer.
_REFERENCE_BYTES = 160
# Coordinators read JSON of up to 128 levels, and their messages have some of these.
_OUTPUT_DEPTH = 100
_COMPACT = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


class _Parameters(Mapping[str, object]):
    """Parses a parameter when it is read."""

    def __init__(self, texts: dict[str, bytes]) -> None:
        self._texts = texts

    def __getitem__(self, name: str) -> object:
        return json.loads(self._texts[name])

    def __iter__(self) -> Iterator[str]:
        return iter(self._texts)

    def __len__(self) -> int:
        return len(self._texts)


class Values:
    """The content of the file MESON_VALUES."""

    def __init__(self, content: dict[str, Any]) -> None:
        self.inputs: dict[str, object] = content.get("inputs", {})
        self.items: dict[str, object] = content.get("items", {})
        self.params: Mapping[str, object] = content.get("params", {})
        # The names of the outputs that the step must write.
        self.outputs: list[str] = content.get("outputs", [])
        # The paths to which the step must write its artifacts, by name.
        self.artifacts: dict[str, str] = content.get("artifacts", {})
        # Whether its values have the types that JSON lacks.
        self.keeps_types: bool = content.get("keeps_types", False)


def of_step() -> Values:
    """Returns the values of this step.

    Raises:
        MesonError: This process is not a step.
    """
    path = os.environ.get("MESON_VALUES")
    if path is None:
        raise MesonError("cannot read inputs and parameters: this process is not a step; start it with `mesonctl run`")
    with open(path, "rb", buffering=0) as file:
        text = file.read()
    # See `values_file` in crates/executor/src/environment.rs. A file of a user's test may have other tabs.
    if not text.endswith(b"\t}}"):
        return Values(json.loads(text))
    pieces = text.split(b"\t")
    content = json.loads(b"0".join(pieces[::2]))
    return Values({**content, "params": _Parameters(dict(zip(content["params"], pieces[1::2])))})


def encode(encoder: Encoder, name: str, value: object, exact: bool = False) -> Any:
    """Returns a result as JSON.

    Raises:
        MesonError: Meson cannot store the value.
    """
    try:
        if not exact and isinstance(value, os.PathLike) and hasattr(value, "exists") and not is_place(value) and not os.path.exists(value):
            raise MesonError(f"there is no file {os.fspath(value)}; write it before the function returns")
        return encoder.whole(value, exact)
    except MesonError as error:
        raise MesonError(f"cannot store `{name}`: {error}") from None
    except RecursionError:
        raise MesonError(f"cannot store `{name}`: it is too deep; make it flat, or write it to a file") from None


def with_content(value: Any) -> Any:
    """Returns the value for an artifact, which has the content of a path even if a parameter has named it."""
    return type(value)(value) if is_place(value) else value


class Writer:
    """Writes the outputs and artifacts of a step."""

    def __init__(self) -> None:
        # The length of the outputs until now.
        self._bytes = 0
        # The number of files in them.
        self._files = 0

    def output(self, name: str, value: object, exact: bool = False, keeps_types: bool = False) -> None:
        """Appends an output to the file MESON_OUTPUT.

        Raises:
            MesonError: Meson cannot store the value.
        """
        encoder = Encoder(name, self.new_path, is_output=True, keeps_types=keeps_types)
        encoded = encode(encoder, name, value, exact)
        self.append(name, encoded, len(encoder.files), encoder.depth)

    def append(self, name: str, value: object, files: int, depth: int) -> None:
        """Appends an output that is JSON already."""
        # Later outputs need room for their references.
        limit = min(MAX_OUTPUT_BYTES, MAX_OUTPUTS_BYTES - self._bytes - (16 << 10)) - files * _REFERENCE_BYTES
        # The executor also replaces the path of a file with types.
        limit -= _REFERENCE_BYTES * typed.is_typed(value)
        line = _line(value, limit) if depth <= _OUTPUT_DEPTH else None
        if line is None:
            line, files = json.dumps(typed.store(name, value, self.new_path), ensure_ascii=False).encode(), 1
        self._bytes += len(line) + files * _REFERENCE_BYTES
        rest = b"%s=%s\n" % (name.encode(), line)
        file = os.open(os.environ["MESON_OUTPUT"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
        try:
            while rest:
                rest = rest[os.write(file, rest) :]
        finally:
            os.close(file)

    def artifact(self, name: str, value: object, target: str, exact: bool = False, keeps_types: bool = False) -> None:
        """Writes an artifact to the path `target`.

        Raises:
            MesonError: Meson cannot store the value.
        """
        from . import long

        encoder = Encoder(name, self.new_path, keeps_types=keeps_types)
        encoded = encode(encoder, name, with_content(value), exact and not isinstance(value, os.PathLike))
        encoded, types = typed.opened(encoded)
        if isinstance(value, os.PathLike) and is_file(encoded):
            long.copy(encoded[FILE], target)
            return
        os.makedirs(target, exist_ok=True)
        if types:
            long.write_folder(typed.read(types), os.path.join(target, TYPES_IN_FOLDER))
        if is_file(encoded):
            os.replace(encoded[FILE], os.path.join(target, os.path.basename(encoded[FILE])))
        elif encoder.files:
            long.write_folder(encoded, target)
        else:
            long.write(encoded, os.path.join(target, f"{name}.{JSON}"))

    def new_path(self, name: str) -> str:
        """Returns a path in a new folder, because two files may have the same name."""
        self._files += 1
        # In a container, the executor can only read this folder.
        sandbox = os.environ.get("MESON_SANDBOX")
        work = os.path.join(sandbox, "work") if sandbox else os.getcwd()
        folder = os.path.join(work, ".meson", f"{os.getpid()}-{self._files}")
        os.makedirs(folder)
        return os.path.join(folder, name)


# All outputs of a process count together.
writer = Writer()


def _line(value: object, limit: int) -> bytes | None:
    """Returns JSON as text. `None`: it has more bytes than `limit`, and more than a reference to a file."""
    limit = max(limit, 4 * _REFERENCE_BYTES)
    if isinstance(inner := typed.opened(value)[0], (str, list)) and len(inner) > limit:
        return None
    text = _COMPACT.encode(value)
    return text.encode() if len(text) <= limit and len(text.encode()) <= limit else None
