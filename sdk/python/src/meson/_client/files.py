"""Downloads files and folders that steps have returned."""

from __future__ import annotations

import hashlib
import os
import re
import tarfile
import tempfile
import threading
import time
from functools import lru_cache

from .. import MesonError
from .client import Client, path
from .._values.forms import FILE, PART, content, is_long
from .._values.encoding import decode
from .._values.long import load

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Deleted when Python ends.
_folder: tempfile.TemporaryDirectory[str] | None = None
# Equal results share a path, so one thread downloads them.
_locks: dict[str, threading.Lock] = {}


def read_output(client: Client, value: object) -> Any:
    """Returns an output with the content of its files: tables, arrays and so on. A file of the user becomes its local path."""
    return decode(_downloaded(client, value))


def _downloaded(client: Client, value: object) -> object:
    """Replaces references to stored files by the paths of copies."""
    if isinstance(value, list):
        return [_downloaded(client, item) for item in value]
    if not isinstance(value, dict):
        return value
    stored = value.get("$artifact")
    if len(value) == 1 and isinstance(stored, dict):
        name, slash, pointer = stored["name"].partition("/")
        with _locks.setdefault(stored["digest"], threading.Lock()):
            file = _download(client, {**stored, "name": name})
        if name.endswith(".external.json") and (url := _external_url(file)):
            return {FILE: url} if url.startswith("/") else url
        return _part(file, slash + pointer) if slash else {FILE: file}
    return {key: _downloaded(client, item) for key, item in value.items()}


def _external_url(file: str) -> str:
    """Returns the place of the data that `external` has described. Empty: it is another file."""
    try:
        described = load(file)
        return str(described["url"]) if described.keys() == {"url", "version", "bytes", "files"} else ""
    except (AttributeError, OSError, ValueError):
        return ""


def _part(file: str, pointer: str) -> object:
    """Returns a part of a long value, as the executor does."""
    if not is_long(content(file)):
        return {FILE: file, PART: pointer}
    part = _json(file)
    for key in pointer.split("/")[1:]:
        part = part[int(key) if isinstance(part, list) else key.replace("~1", "/").replace("~0", "~")]
    return part


# The iterations of a loop read the same file.
_json = lru_cache(maxsize=1)(load)


def _download(client: Client, stored: dict[str, Any]) -> str:
    global _folder
    _folder = _folder or tempfile.TemporaryDirectory(prefix="meson-")
    digest: str = stored["digest"]
    # A step can write any text into its outputs, and the digest becomes a part of a path.
    if not re.fullmatch("sha256:[0-9a-f]{64}", digest):
        raise MesonError(f"cannot download {stored['name']}: invalid digest {digest!r}")
    folder = os.path.join(_folder.name, digest.partition(":")[2])
    target = os.path.join(folder, os.path.basename(stored["name"]))
    if os.path.exists(target):
        return target
    os.makedirs(folder, exist_ok=True)
    part = f"{target}.part"
    hasher = hashlib.sha256()
    with client.open("GET", path("files", digest)) as response, open(part, "wb") as file:
        while block := client.read(response, 1 << 20):
            hasher.update(block)
            file.write(block)
    if f"sha256:{hasher.hexdigest()}" != digest:
        raise MesonError(f"cannot download {stored['name']}: its content has changed on the way; try again")
    if stored.get("directory"):
        _unpack(part, target)
    else:
        with open(part, "rb") as file:
            # The store keeps no permissions for single files.
            if file.read(4).startswith((b"#!", b"\x7fELF")):
                os.chmod(part, 0o755)
        os.replace(part, target)
    return target


def _unpack(archive: str, target: str) -> None:
    if not hasattr(tarfile, "data_filter"):
        raise MesonError(
            "cannot unpack a folder safely with this release of Python; update Python to its latest patch release"
        )
    os.mkdir(target)
    with tarfile.open(archive) as packed:
        # See `KEPT_CHANGES` in crates/core/src/definition/mod.rs.
        own = [it for it in packed if it.name != ".meson-changes"]
        # The archive has no times, and ZIP files cannot have one before 1980.
        packed.extractall(target, own, filter=lambda it, to: tarfile.data_filter(it, to).replace(mtime=time.time()))
    os.remove(archive)
