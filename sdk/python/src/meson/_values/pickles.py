"""Pickles objects so that another process finds their classes.

The script that submits a workflow is `__main__`, but agents import it by the name of its file. So pickles contain that
name, and the script maps it back.
"""

from __future__ import annotations

import binascii
import io
import operator
import os
import pickle
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from types import FunctionType
from typing import IO, TYPE_CHECKING, Any

from .. import MesonError
from . import namesakes, portable
from .forms import VERSION_PACKAGE, Unknown, is_a, is_place, read_place

if TYPE_CHECKING:
    from .encoding import Encoder
    from .version_code import Code

# The module with the code of a notebook.
NOTEBOOK = "__notebook__"
# Longer pickles are files.
INLINE_BYTES = 2 << 10
# Python 3.8 reads it, and it does not copy arrays.
_PROTOCOL = 5
# The code of the version that is being read.
_code: ContextVar[Code | None] = ContextVar("code", default=None)
# The modules that submit a workflow. `mesonctl` adds the imported file, so that both clients write equal pickles.
scripts = {"__main__"}


def main_name() -> str:
    """Returns the name by which agents import the module `__main__` of this process."""
    main = sys.modules["__main__"]
    file = getattr(main, "__file__", None)
    if not file or not os.path.isfile(file):
        return NOTEBOOK
    return str(getattr(main.__spec__, "name", None) or os.path.basename(file).partition(".")[0])


def name_of(code: Any) -> tuple[str, str]:
    """Returns the module and the name of a class or function."""
    return main_name() if code.__module__ == "__main__" else namesakes.module_of(code), code.__qualname__


def find(module: str, name: str) -> Any:
    """Returns the class or function for the result of `name_of`."""
    if (code := _code.get()) and code.has(module):
        module = code.resolve(module, main_name())
    is_main = module == main_name() or (module == NOTEBOOK and module not in sys.modules and not _is_step())
    found: Any = namesakes.load("__main__" if is_main else module)
    for part in name.split("."):
        found = getattr(found, part)
    return found


@contextmanager
def with_code(archive: bytes) -> Iterator[None]:
    """Lets `find` use the code that a version has brought."""
    from .version_code import of_archive

    token = _code.set(of_archive(archive))
    try:
        yield
    finally:
        _code.reset(token)


def in_version(code: Any) -> tuple[bytes, str, str] | None:
    """Returns the arguments of `find_in_version` for a class or function. `None`: no version has brought it."""
    if not str(code.__module__).startswith(VERSION_PACKAGE) or not is_global(code):
        return None
    from .version_code import of_module

    return of_module(code.__module__).archive, code.__module__.partition(".")[2], code.__qualname__


def find_in_version(archive: bytes, module: str, name: str) -> Any:
    with with_code(archive):
        return find(module, name)


def _is_step() -> bool:
    return "MESON_VALUES" in os.environ


def missing(name: str, error: Exception) -> MesonError:
    return MesonError(
        f"cannot read a value of type {name}: {error}; the reader needs the same modules and packages as the writer"
    )


def to_text(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def from_text(text: str) -> bytes:
    return binascii.a2b_base64(text)


def _file(number: int) -> None:
    """Stands for a file of the value. `Unpickler` replaces it."""


def _place(tag: dict[str, Any]) -> object:
    return read_place(tag)


# The bytes of a pickle are a part of cache keys, and executors of other releases read them.
for _function in (find, find_in_version, _file, _place):
    _function.__module__ = "meson.pickles"


class Pickler(pickle.Pickler):
    """Collects the classes and functions that a reader needs. `file` returns the number of a path that is stored."""

    def __init__(self, to: Any, file: Callable[[str], int | None] = lambda path: None) -> None:
        super().__init__(to, _PROTOCOL)
        self._file = file
        self.renames_main = True
        # Returns how to restore a path that was the text of a parameter.
        self.place: Callable[[os.PathLike[str]], Any] = lambda place: NotImplemented
        self.code: set[tuple[str, str]] = set()

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, Unknown):
            raise MesonError(f"an object contains {value!r}; create the object in a step, or use a dataclass")
        if isinstance(value, (type, FunctionType)) and value.__module__:
            if brought := in_version(value):
                return find_in_version, brought
            name = name_of(value)
            self.code.add(name)
            if ("@" in name[0] or (value.__module__ in scripts and self.renames_main)) and is_global(value):
                return find, name
        if str(type(value).__module__).partition(".")[0] == "pandas":
            return portable.reduce(value)
        if is_a(value, "polars", "LazyFrame") and _scans_own_files(value):
            return operator.methodcaller("lazy"), (value.collect(),)
        if is_place(value):
            return self.place(value)
        number = self._file(os.fsdecode(value)) if isinstance(value, os.PathLike) else None
        return NotImplemented if number is None else (_file, (number,))


def _scans_own_files(query: Any) -> bool:
    """Returns whether a query of polars reads files that Meson deletes with the attempt."""
    sandbox = os.environ.get("MESON_SANDBOX")
    if not sandbox:
        return False
    paths = re.findall(r"SCAN \[?([^\]\n]+)", query.explain(optimized=False))
    own = (sandbox, os.path.realpath(sandbox))
    return any("://" not in path and os.path.abspath(path).startswith(own) for path in paths)


def is_global(code: Any) -> bool:
    """Returns whether `find` gives this class or function."""
    try:
        return find(*name_of(code)) is code
    except (ImportError, AttributeError):
        return False


class Unpickler(pickle.Unpickler):
    def __init__(self, source: IO[bytes], files: list[object] | None = None) -> None:
        super().__init__(source)
        self._files = files or []

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == (_file.__module__, _file.__name__):
            return self._files.__getitem__
        if module in (NOTEBOOK, main_name()) or ((code := _code.get()) and code.has(module)):
            return find(module, name)
        try:
            return super().find_class(module, name)
        except ModuleNotFoundError:
            # Python 3.13 and numpy 2 have moved these.
            older = module.replace("pathlib._local", "pathlib").replace("numpy._core", "numpy.core")
            if older == module:
                raise
            return super().find_class(older, name)


class _Spool:
    """Keeps a short pickle in memory, and writes a longer one to a file."""

    def __init__(self, encoder: Encoder) -> None:
        self._encoder = encoder
        self.short = io.BytesIO()
        self.file: IO[bytes] | None = None

    def write(self, data: Any) -> None:
        if self.file is None and self.short.tell() + memoryview(data).nbytes > INLINE_BYTES:
            self.file = open(self._encoder.new_path("object.pickle"), "wb")  # noqa: SIM115
            self.file.write(self.short.getvalue())
        (self.file or self.short).write(data.raw() if isinstance(data, pickle.PickleBuffer) else data)


def dump(encoder: Encoder, value: object, travels: Callable[[str], bool]) -> dict[str, Any]:
    """Returns the fields of a tag with the pickle of a value. `travels` selects the paths whose content is stored."""
    files: list[object] = []

    def file(path: str) -> int | None:
        if not travels(path):
            return None
        files.append(encoder.file(path))
        return len(files) - 1

    spool = _Spool(encoder)
    pickler = Pickler(spool, file)
    pickler.place = lambda place: (_place, (encoder.place(place, travels(os.fspath(place))),))
    try:
        _dump(pickler, value)
    finally:
        if spool.file:
            spool.file.close()
    encoder.code |= pickler.code
    stored = encoder.file(spool.file.name) if spool.file else to_text(spool.short.getvalue())
    more = {"files": files, "versions": _versions({module.partition(".")[0] for module, _ in pickler.code})}
    return {"value": stored, **{name: field for name, field in more.items() if field}}


def _versions(packages: Iterable[str]) -> dict[str, str]:
    """Returns the versions of the imported packages that are no part of Python or Meson."""
    versions = {}
    for name in sorted(set(packages) - {"meson"}):
        module = sys.modules.get(name)
        if "packages" in str(getattr(module, "__file__", "")) and (version := getattr(module, "__version__", None)):
            versions[name] = str(version)
    return versions


def _dump(pickler: pickle.Pickler, value: object) -> None:
    try:
        pickler.dump(value)
    except (OSError, MesonError):
        raise  # After an OSError, another attempt may succeed.
    except RecursionError:
        raise MesonError("it is too deep for pickle; make it flat, or write it to a file") from None
    except Exception as error:
        kind = type(value).__name__
        remedies = {"generator": "convert it with list()", "coroutine": "add `await`"}
        remedy = remedies.get(
            kind, "pass the data from which a step can create it, and define classes at the top level"
        )
        raise MesonError(f"a value of type {kind} cannot leave its process ({error}); {remedy}") from None


def load(tag: dict[str, Any]) -> object:
    """Returns the value for the result of `dump`."""
    stored = tag["value"]
    with io.BytesIO(from_text(stored)) if isinstance(stored, str) else open(stored, "rb") as source:
        try:
            return Unpickler(source, tag.get("files")).load()
        except (OSError, MemoryError):
            raise
        except Exception as error:
            written = tag.get("versions", {})
            own = {it: str(getattr(sys.modules.get(it), "__version__", written[it])) for it in written}
            if others := [f"{it} {written[it]}, and this is {own[it]}" for it in own if own[it] != written[it]]:
                raise MesonError(
                    f"cannot read a value of type {tag['class']}: {error}; its writer had {'; '.join(others)}; "
                    "use the same versions, for example with `same_packages=True`"
                ) from error
            if isinstance(error, (ImportError, AttributeError)):
                raise missing(tag["class"], error) from None
            raise


def load_in_notebook(pickled: str, main: str) -> object:
    """Reads a value while an agent imports the code of a notebook. The notebook had the name `main`."""
    if main != NOTEBOOK and NOTEBOOK in sys.modules:
        sys.modules.setdefault(main, sys.modules[NOTEBOOK])
    return Unpickler(io.BytesIO(from_text(pickled))).load()


def _python() -> str:
    return f"{sys.version_info[0]}.{sys.version_info[1]}"


def write_with_version(encoder: Encoder, value: object, path: str) -> None:
    """Writes the file for `meson.pickle`."""
    with open(path, "wb") as file:
        pickle.dump({"python": _python()}, file, protocol=2)
        pickler = Pickler(file)
        # The import of a step's script would run it again. Its reader defines the class itself.
        pickler.renames_main = not _is_step()
        _dump(pickler, value)
    encoder.code |= pickler.code


def read_with_version(path: str) -> object:
    with open(path, "rb") as file:
        written_by = pickle.load(file)["python"]
        if written_by != _python():
            raise MesonError(
                f"cannot read {os.path.basename(path)}: Python {written_by} wrote it, but this is Python {_python()}; "
                "run both steps with the same version, or return the object without meson.pickle()"
            )
        return Unpickler(file).load()
