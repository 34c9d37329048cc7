"""`same_packages=True`: requirements with the versions that the submitting Python has.

The imports of the workflow are the requirements. All installed versions are constraints, so that the agent chooses the
dependencies of its own platform.
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Iterable
from typing import Any

from . import distributions
from .bundle import SAME_PACKAGES, Bundle
from .project import Project, steps_of

_FOLDER = SAME_PACKAGES.rpartition("/")[0]
_WHAT = "the versions of the installed packages"


def reserve(bundle: Bundle) -> None:
    """Adds an empty file. The imports are known only after all steps."""
    bundle.put(SAME_PACKAGES, b"", _WHAT)


def add(definition: dict[str, Any], project: Project, of_values: Iterable[str]) -> None:
    """Writes the requirements. `of_values` are the modules of the classes in arguments."""
    if SAME_PACKAGES not in project.bundle.files:
        return
    imported = {name.partition(".")[0] for name in [*project.imports(), *of_values]}
    # Tables travel as Parquet.
    imported |= {"pyarrow"} if imported & {"pandas", "polars"} else set()
    missing = {name for name in imported - {"meson"} if not project.finder().find(name)}
    found = distributions.installed()
    needed = {name for name, it in found.items() if missing & distributions.modules_of(it)}
    for name in sorted(distributions.with_dependencies(needed, found)):
        # Modules from the bundle and from the executor come before those of the environment.
        modules = {name.replace("-", "_"), *distributions.modules_of(found[name])}
        if name in needed or not ("meson" in modules or any(map(project.sends, modules))):
            distributions.check_origin(name, found[name], found)
    # An index has no local versions, like 2.5.0+cpu.
    versions = {name: it.version.partition("+")[0] for name, it in found.items()}
    files = {
        SAME_PACKAGES: "-c versions.txt\n" + "".join(f"{name}\n" for name in sorted(needed)),
        f"{_FOLDER}/versions.txt": "".join(f"{name}=={version}\n" for name, version in sorted(versions.items())),
        f"{_FOLDER}/.python-version": f"{sys.version_info[0]}.{sys.version_info[1]}\n",
    }
    for path, text in files.items():
        project.bundle.put(path, text.encode(), _WHAT)
    digest = hashlib.sha256("".join(files.values()).encode()).hexdigest()[:16]
    for step in steps_of(definition):
        if step.get("packages", {}).get("file") == SAME_PACKAGES:
            step["packages"]["digest"] = digest
