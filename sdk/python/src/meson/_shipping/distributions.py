"""The distributions of this Python: their modules, their dependencies, and whether they come from an index."""

from __future__ import annotations

import re
import warnings
from collections.abc import Iterable
from typing import TYPE_CHECKING

from .. import MesonError
from .modules import is_library_folder

if TYPE_CHECKING:
    from importlib.metadata import Distribution

# The name, the extras and the marker of a requirement.
_REQUIREMENT = re.compile(r"\s*([\w.-]+)\s*(?:\[([^\]]*)\])?[^;]*;?(.*)")
_EXTRA = re.compile(r"""\bextra\s*==\s*["']([^"']*)""")
# Local versions that only name the hardware of a build.
_HARDWARE = re.compile(r"(cpu|xpu|cu|cuda|rocm)[\d.]*")
_REMEDY = "name its source in a file for `requirements` or `lock`"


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


def check_origin(name: str, distribution: Distribution) -> None:
    """Refuses a distribution that is not from an index, where its name and version can mean other code.

    https://packaging.python.org/en/latest/specifications/direct-url/
    """
    # conda leaves the folder of its build there.
    is_conda = (distribution.read_text("INSTALLER") or "").strip() == "conda"
    is_direct = distribution.read_text("direct_url.json") is not None and not is_conda
    # Eggs and `setup.py develop` have no such file.
    if is_direct or not is_library_folder(str(distribution.locate_file(""))):
        raise MesonError(
            f"cannot use `same_packages`: you have installed {name} from a file, a folder or a repository, and agents "
            f"would take the package with this name from their index; {_REMEDY}"
        )
    public, _, local = distribution.version.partition("+")
    if local and not _HARDWARE.fullmatch(local):
        message = f"steps get {name} {public} from the index, and not your build +{local}; to use yours, {_REMEDY}"
        warnings.warn(message, stacklevel=1)


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name.strip()).lower()
