"""Keeps the module names of release 0.3, like `meson.sampling`, for programs and pickles that contain them."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType

_PACKAGES = {
    "_values": "encoding objects tables long uploads",
    "_runtime": "channel compiled fork_safety functions preload training",
    "_shipping": "installed left_behind local_packages modules project reach syntax targets",
    "_client": "curves members proxy shell",
    "_graph": "aliases batch_steps branches carry compiler edges frames limits parameters "
    "programs recording sampling search templates",
    "_local": "halving",
}
_MODULES = {
    f"meson.{name}": f"meson.{package}.{name}" for package, names in _PACKAGES.items() for name in names.split()
}


class _Alias(Loader):
    def exec_module(self, module: ModuleType) -> None:
        # The import returns this entry: https://docs.python.org/3/reference/import.html#loading
        sys.modules[module.__name__] = import_module(_MODULES[module.__name__])


def find_spec(name: str) -> ModuleSpec | None:
    return ModuleSpec(name, _Alias()) if name in _MODULES else None
