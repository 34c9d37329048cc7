"""Reads and migrates what only old stored work has. New work may use none of it.

Stored code is stored data: agents import the bundles of old runs and deployments with this package, and pickles contain
the names of modules. So a name that a release deletes keeps its meaning here, and new submissions are refused.

These readers need higher layers: `has_old_rules`, `annotations` and `format_1` in `_dynamic`, and exceptions
without parts in `_runtime/exceptions.py`.
"""

from __future__ import annotations

import ast
import opcode
import os
import re
import sys
from collections.abc import Iterable
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import FrameType, ModuleType

from . import _NAMES, MesonError

# The modules that were at the top level in release 0.3 or 0.6, by their present package.
_MOVED = {
    "_values": "encoding objects tables long uploads values",
    "_runtime": "channel compiled fork_safety functions preload script training",
    "_agent": "forks warm",
    "_shipping": "bundle cells installed left_behind local_packages modules project reach syntax targets",
    "_client": "client curves display files members proxy results runs shell",
    "_graph": "aliases batch_steps branches carry compiler edges flow frames limits lowering options packages "
    "parameters placeholders programs recording sampling search steps templates",
    "_local": "halving local",
    "_entry": "tool workflows",
}
# The present name of each old module.
MODULES = {f"meson.{name}": f"meson.{package}.{name}" for package, names in _MOVED.items() for name in names.split()}


class _Alias(Loader):
    def exec_module(self, module: ModuleType) -> None:
        # The import returns this entry: https://docs.python.org/3/reference/import.html#loading
        sys.modules[module.__name__] = import_module(MODULES[module.__name__])


def find_spec(name: str, caller: FrameType | None) -> ModuleSpec | None:
    """Finds an old module for code on an agent, for a pickle, and for the code of a stored version.

    The last two call `__import__`. An import statement on the machine of a user is new work.
    """
    if name not in MODULES:
        return None
    while caller and caller.f_code.co_filename.startswith("<frozen importlib"):
        caller = caller.f_back
    if caller and opcode.opname[caller.f_code.co_code[caller.f_lasti]] == "IMPORT_NAME" and not _is_on_agent():
        raise ImportError(f"cannot import {name}: {_remedy(name)}", name=name)
    return ModuleSpec(name, _Alias())


def refuse_old_imports(path: str, statements: Iterable[ast.AST]) -> None:
    """Refuses a file of a new submission that imports an old module. Stored code may submit itself again."""
    for node in (it for statement in statements for it in ast.walk(statement)):
        if isinstance(node, ast.Import):
            names = [it.name for it in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names = [str(node.module), *(f"{node.module}.{it.name}" for it in node.names)]
        else:
            continue
        if (name := next(filter(MODULES.__contains__, names), None)) and not _is_on_agent():
            raise MesonError(f"cannot import {name} in line {node.lineno} of {path}: {_remedy(name)}")


def _remedy(name: str) -> str:
    public = ", ".join(sorted(it for it, (module, _) in _NAMES.items() if module == MODULES[name]))
    private = f"it is now the private module {MODULES[name]}"
    return f"{private}; {f'write `from meson import {public}`' if public else 'use only the names in `help(meson)`'}"


def _is_on_agent() -> bool:
    """Fork servers and the workers of Spark lack the variables of a step, so the place of this package counts too.

    An executor writes its observer beside the package, and sends the package to Spark as a zip file.
    """
    observer = os.path.join(os.path.dirname(os.path.dirname(__file__)), "_meson_observer.py")
    return "MESON_LIB" in os.environ or os.path.isfile(observer) or not os.path.isfile(__file__)


def exit_code(message: str) -> int | None:
    """Returns the exit code of a failure that release 0.4 has stored, which has only its message."""
    status = re.match(r"exit status (\d+)", message)
    return int(status[1]) if status else None
