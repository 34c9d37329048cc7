"""The distributions of this Python: their modules, their dependencies, and whether they come from an index."""

from __future__ import annotations

import base64
import csv
import hashlib
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from .. import MesonError
from .modules import is_library_folder

if TYPE_CHECKING:
    from importlib.metadata import Distribution

# The name, the extras and the marker of a requirement.
_REQUIREMENT = re.compile(r"\s*([\w.-]+)\s*(?:\[([^\]]*)\])?[^;]*;?(.*)")
_EXTRA = re.compile(r"""\bextra\s*==\s*["']([^"']*)""")
# Local versions that only name the platform of a build, like `cu121`, `pt24cpu` and `ubuntu1`.
_PLATFORM = re.compile(r"(?<![a-z])(cpu|xpu|cu(?=\d)|cuda|rocm|mkl|dfsg|ds|ubuntu|computecanada)(?![a-z])")
_REMEDY = "replace `same_packages` by `requirements` or `lock`, and name its source in that file"


def installed() -> dict[str, Distribution]:
    """Returns the first distribution of each name in the search path."""
    from importlib.metadata import distributions

    found: dict[str, Distribution] = {}
    for it in distributions():
        if name := _normalized(it.metadata["Name"] or ""):
            found.setdefault(name, it)
    return found


def modules_of(distribution: Distribution) -> set[str]:
    files = f"{distribution.read_text('RECORD') or ''}\n{distribution.read_text('top_level.txt') or ''}"
    return set(re.findall(r"^(\w+)(?:[/.]|$)", files, re.MULTILINE))


def with_dependencies(names: Iterable[str], found: dict[str, Distribution]) -> set[str]:
    """Adds the installed distributions that these need on any platform."""
    seen, left = set(), [(name, "") for name in names]
    while left:
        name, extra = left.pop()
        if name not in found or (name, extra) in seen:
            continue
        seen.add((name, extra))
        for match in filter(None, map(_REQUIREMENT.match, found[name].requires or ())):
            if extra in map(_normalized, _EXTRA.findall(match[3]) or [""]):
                left += [(_normalized(match[1]), _normalized(it)) for it in ["", *(match[2] or "").split(",")]]
    return {name for name, _ in seen}


def check_origin(name: str, distribution: Distribution, found: dict[str, Distribution]) -> None:
    """Refuses a distribution that is not from an index, where its name and version can mean other code.

    https://packaging.python.org/en/latest/specifications/direct-url/
    """
    # conda leaves the folder of its build there.
    installer = (distribution.read_text("INSTALLER") or "").strip()
    is_direct = distribution.read_text("direct_url.json") is not None and installer != "conda"
    # Eggs and `setup.py develop` have no such file.
    if is_direct or not is_library_folder(str(distribution.locate_file(""))):
        raise MesonError(
            f"cannot use `same_packages`: you have installed {name} from a file, a folder or a repository, and agents "
            f"would take the package with this name from their index; {_REMEDY}"
        )
    public, _, local = distribution.version.partition("+")
    if local and not _PLATFORM.search(local):
        raise MesonError(
            f"cannot use `same_packages`: steps would get {name} {public} from the index, and not your build +{local}; "
            f"{_REMEDY}"
        )
    # These installers patch files themselves.
    for path in _edited_modules(distribution) if installer not in ("conda", "debian", "rpm") else ():
        # Another distribution may have overwritten the file.
        if not any(f"\n{path}," in f"\n{it.read_text('RECORD')}" for other, it in found.items() if other != name):
            raise MesonError(
                f"cannot use `same_packages`: steps would get {name} from the index, without your change of {path}; "
                f"install it again, or {_REMEDY}"
            )


def _edited_modules(distribution: Distribution) -> Iterator[str]:
    """Returns the modules that differ from their digests in RECORD. Reads only newer files, and those of another size.

    https://packaging.python.org/en/latest/specifications/recording-installed-packages/#the-record-file
    """
    root = str(distribution.locate_file(""))
    rows = [it for it in csv.reader((distribution.read_text("RECORD") or "").splitlines()) if len(it) == 3]
    installed_at = 0.0
    with suppress(OSError, StopIteration):
        record = next(path for path, _, _ in rows if path.partition("/")[2] == "RECORD")
        installed_at = os.path.getmtime(os.path.join(root, record))
    for path, digest, size in rows:
        if not path.endswith(".py") or path.startswith("..") or not digest.startswith("sha256="):
            continue
        # Images often lack the tests of a package.
        with suppress(OSError):
            status = os.stat(full := os.path.join(root, path))
            if status.st_mtime > installed_at or str(status.st_size) != size:
                with open(full, "rb") as file:
                    found = base64.urlsafe_b64encode(hashlib.sha256(file.read()).digest()).decode()
                if digest.rstrip("=") != f"sha256={found.rstrip('=')}":
                    yield path


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name.strip()).lower()
