"""The arguments `requirements`, `lock` and `same_packages` of `@step`.

`_shipping/local_packages.py` adds the digest of the file. crates/core/src/complete/installers.rs adds the steps that install it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .. import MesonError
from .._shipping import installed
from .._shipping.bundle import SAME_PACKAGES, Bundle

if TYPE_CHECKING:
    from .._schema import PackageFormat, Packages


def add(bundle: Bundle, format: PackageFormat, file: str, step: str) -> Packages:
    """Adds the file with the packages of a step. Returns its field `packages`."""
    what = f"{format} = {file!r} of step {step}"
    if file == SAME_PACKAGES:
        installed.reserve(bundle)
        return {"format": format, "file": file}
    paths = bundle.add(file, what)
    if paths != [bundle.path_of(file)]:
        raise MesonError(f"cannot use {what}: it is a folder; name the file in it")
    return {"format": format, "file": paths[0]}
