"""Opens text files with their compression and encoding. A text that is read and written again keeps its bytes."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from typing import IO, Any

from .. import MesonError
from .._values import tables
from .kinds import CSV, Content

_MARK = "\ufeff"
_COMPRESSIONS = {
    "gzip": rb"\x1f\x8b",
    "bz2": rb"BZh[1-9](1AY&SY|\x17rE8P)",
    "lzma": rb"\xfd7zXZ\0",
    "zstd": rb"\x28\xb5\x2f\xfd",
    "zip": rb"PK\x03\x04",
}
# The mark of UTF-32 begins with that of UTF-16.
_ENCODINGS = ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be", "utf-8")
_BLOCK = 1 << 20


class Text:
    """A text file. Without a byte order mark, it can have any encoding that extends ASCII."""

    def __init__(self, source: Content) -> None:
        self.source = source
        # The name of the file in a ZIP archive.
        self._member = ""
        with open(source.path, "rb") as file:
            start = file.read(16)
        self._compression = next((name for name, it in _COMPRESSIONS.items() if re.match(it, start)), "")
        with self._bytes() as file:
            start = file.read(4096)
        marked = next((it for it in _ENCODINGS if start.startswith(_MARK.encode(it))), "")
        self.encoding, self.mark = marked or "utf-8", _MARK if marked else ""
        is_binary = not marked and re.match(rb"[^\r\n]*[\r\n]?\0", start)
        if is_binary or source.name.lower().endswith((".deflate", ".lz4", ".snappy")):
            raise MesonError(
                f"cannot read {source.subject}: it is not a text, or in UTF-16 without a byte order mark, or has an "
                "unknown compression; write it as UTF-8, plain or with gzip, bzip2, xz, zstd or zip"
            )

    def lines(self) -> Iterator[str]:
        """Returns the lines with their ends, without the byte order mark."""
        with self._read() as file:
            yield from file

    def blocks(self, skipped: int = 0) -> Iterator[str]:
        """Returns the text below the first `skipped` lines. Each part has whole lines."""
        with self._read() as file:
            while skipped and file.readline():
                skipped -= 1
            while block := file.read(_BLOCK):
                yield block + file.readline()

    @contextmanager
    def create(self, path: str) -> Iterator[IO[str]]:
        """Opens a new file of the same kind. It has no time in it, so that equal rows give an equal digest."""
        with ExitStack() as stack:
            file: Any = stack.enter_context(open(path, "wb"))
            if self._compression == "gzip":
                file = import_module("gzip").GzipFile("", "wb", 1, file, mtime=0)
            elif self._compression == "zstd":
                file = import_module("pyarrow").CompressedOutputStream(file, "zstd")
            elif self._compression == "zip":
                zipfile = import_module("zipfile")
                member = zipfile.ZipInfo(self._member)
                member.compress_type = zipfile.ZIP_DEFLATED
                file = stack.enter_context(zipfile.ZipFile(file, "w")).open(member, "w", force_zip64=True)
            elif self._compression:
                file = import_module(self._compression).open(file, "wb")
            yield stack.enter_context(self._as_text(file))

    def _as_text(self, file: Any) -> IO[str]:
        """Only in CSV, a single carriage return ends a line."""
        errors = "surrogateescape" if self.encoding == "utf-8" else "surrogatepass"
        return io.TextIOWrapper(file, self.encoding, errors, "" if self.source.kind == CSV else "\n")

    @contextmanager
    def _read(self) -> Iterator[IO[str]]:
        with self._bytes() as raw, self._as_text(raw) as file:
            file.read(len(self.mark))
            yield file

    @contextmanager
    def _bytes(self) -> Iterator[Any]:
        try:
            with ExitStack() as stack:
                file: Any = stack.enter_context(open(self.source.path, "rb"))
                if self._compression == "zstd":
                    file = import_module("pyarrow").CompressedInputStream(file, "zstd")
                elif self._compression == "zip":
                    file = self._only_member(stack.enter_context(import_module("zipfile").ZipFile(file)))
                elif self._compression:
                    file = import_module(self._compression).open(file)
                yield stack.enter_context(file)
        except ImportError as error:
            raise tables.not_installed(self.source.path, error) from None
        except Exception as error:
            # Errors of the system have a number, and another attempt may succeed.
            if isinstance(error, (MesonError, MemoryError)) or getattr(error, "errno", None):
                raise
            raise MesonError(f"cannot read {self.source.subject}: it is damaged ({error}); write it again") from None

    def _only_member(self, archive: Any) -> Any:
        names = [it for it in archive.namelist() if not it.endswith("/") and not it.startswith("__MACOSX/")]
        if len(names) != 1:
            raise MesonError(
                f"cannot read {self.source.subject}: it is a ZIP archive or a workbook with {len(names)} files; "
                "save the rows as one text file"
            )
        self._member = names[0]
        return archive.open(self._member)
