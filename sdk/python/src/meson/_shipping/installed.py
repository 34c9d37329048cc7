"""`same_packages=True`: requirements with the versions that the submitting Python has.

The imports of the workflow are the requirements. All installed versions are constraints, so that the agent chooses the
dependencies of its own platform.
"""

from __future__ import annotations

import hashlib
import re
import sys
from collections.abc import Iterable
from typing import Any

from ..bundle import SAME_PACKAGES, Bundle
from .project import Project, argv_of, steps_of

_FOLDER = SAME_PACKAGES.rpartition("/")[0]
_WHAT = "the versions of the installed packages"


def reserve(bundle: Bundle) -> None:
    """Adds an empty file. The imports are known only after the steps that install them."""
    bundle.put(SAME_PACKAGES, b"", _WHAT)


def add(definition: dict[str, Any], project: Project, of_values: Iterable[str]) -> None:
    """Writes the requirements. `of_values` are the modules of the classes in arguments."""
    if SAME_PACKAGES not in project.bundle.files:
        return
    imported = {name.partition(".")[0] for name in [*project.imports(), *of_values]}
    # Tables travel as Parquet.
    imported |= {"pyarrow"} if imported & {"pandas", "polars"} else set()
    versions, needed = _distributions({name for name in imported - {"meson"} if not project.finder().find(name)})
    files = {
        SAME_PACKAGES: "-c versions.txt\n" + "".join(f"{name}\n" for name in sorted(needed)),
        f"{_FOLDER}/versions.txt": "".join(f"{name}=={version}\n" for name, version in sorted(versions.items())),
        f"{_FOLDER}/.python-version": f"{sys.version_info[0]}.{sys.version_info[1]}\n",
    }
    for path, text in files.items():
        project.bundle.put(path, text.encode(), _WHAT)
    digest = hashlib.sha256("".join(files.values()).encode()).hexdigest()[:16]
    for step in steps_of(definition):
        if argv_of(step)[4:] == ["requirements", SAME_PACKAGES]:
            step["produces"][0]["id"] += f"-{digest}"


def _distributions(modules: set[str]) -> tuple[dict[str, str], set[str]]:
    """Returns the versions of all installed distributions, and the names of those with these modules."""
    from importlib.metadata import distributions

    versions: dict[str, str] = {}
    needed = set()
    for found in distributions():
        name = re.sub(r"[-_.]+", "-", found.metadata["Name"] or "").lower()
        if name and name not in versions:
            # An index has no local versions, like 2.5.0+cpu.
            versions[name] = found.version.partition("+")[0]
            files = f"{found.read_text('RECORD') or ''}\n{found.read_text('top_level.txt') or ''}"
            if modules.intersection(re.findall(r"^(\w+)(?:[/.]|$)", files, re.MULTILINE)):
                needed.add(name)
    return versions, needed
