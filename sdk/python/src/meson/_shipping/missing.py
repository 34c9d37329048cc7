"""Warns about packages that steps import, but that nothing brings to a cluster.

This is no error, because its agents may have them.
"""

from __future__ import annotations

import ast
import os
import sys
import warnings
from collections.abc import Iterator
from importlib.machinery import PathFinder
from typing import Any

from .reach import Reach

_NAMED = 5


def warn(steps: list[tuple[dict[str, Any], Reach]]) -> None:
    """Warns at the line with `submit()`. `steps` has those that name neither packages nor an image."""
    imports = [(step["name"], set(_imports(reach, "dynamic" in step))) for step, reach in steps]
    packages = set(filter(_is_package, {name for _, names in imports for name in names}))
    if packages:
        users = {step for step, names in imports if names & packages}
        warnings.warn(
            f"the cluster gets no packages for the imports of {_listed(users)}: {_listed(packages)}; write "
            '@workflow(defaults={"same_packages": True}), or set `requirements`, `lock` or `image`; '
            "if the agents have the packages, set `same_packages` to False",
            stacklevel=4,
        )


def _imports(reach: Reach, only_top_level: bool) -> Iterator[str]:
    """Returns the imports from outside the project. Those in `try` or `if` may be optional."""
    for module, counted in reach.counted.items():
        for statement in module.statements:
            is_import = isinstance(statement.node, (ast.Import, ast.ImportFrom))
            if statement.imports and (is_import or (statement in counted and not only_top_level)):
                yield from (name for name in _needed(statement.node) if name != "meson" and not reach.is_own(name))


def _needed(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.Import):
        yield from (it.name.partition(".")[0] for it in node.names)
    elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
        yield node.module.partition(".")[0]
    elif isinstance(node, ast.stmt) and not isinstance(node, (ast.Try, ast.If)):
        for child in ast.iter_child_nodes(node):
            yield from _needed(child)


def _is_package(name: str) -> bool:
    """Returns false for a module of Python itself."""
    if sys.version_info >= (3, 10):
        return name not in sys.stdlib_module_names
    own = os.path.dirname(os.__file__)
    folders = [own, os.path.join(own, "lib-dynload"), os.path.join(sys.base_prefix, "DLLs")]
    return name not in sys.builtin_module_names and PathFinder.find_spec(name, folders) is None


def _listed(names: set[str]) -> str:
    return ", ".join(sorted(names)[:_NAMED]) + (f" and {len(names) - _NAMED} more" if len(names) > _NAMED else "")
