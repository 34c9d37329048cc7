"""Marks the paths of the project that the code of steps names, and that agents do not get.

The code may not run, or may create such a file itself. So only `_runtime.left_behind` decides, in the step.
"""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterator

from .._runtime.left_behind import FOLDER, SEPARATOR
from . import syntax
from .bundle import Bundle
from .reach import Reach

_TAKES_PATH = re.compile(r"Path|open|i?glob|join|joinpath|listdir|scandir|walk|exists|is_?(file|dir)|load|read_\w+")
_NAME_MAX = 255


def mark_files(reaches: list[Reach], bundle: Bundle) -> None:
    sent = {"/".join(path.split("/")[:end]) for path in bundle.files for end in range(1, path.count("/") + 2)}
    counted = {(module, it) for reach in reaches for module, statements in reach.counted.items() for it in statements}
    found = set()
    for module, statement in counted:
        folder = os.path.dirname(module.file)
        for text in _paths(statement.node) if bundle.path_of(folder) else ():
            for full in (os.path.join(start, text) for start in (bundle.root, folder)):
                path = bundle.path_of(full) if os.path.lexists(full) else None
                if path and path != "." and path not in sent and not bundle.private.has(full):
                    found.add(path.replace("/", SEPARATOR))
    for name in sorted(it for it in found if len(it.encode()) <= _NAME_MAX):
        bundle.put(f"{FOLDER}/{name}", b"", "the list of unsent files")


def _paths(statement: ast.stmt) -> Iterator[str]:
    """Returns the relative paths in code like `ROOT / "data"` and `glob("data/*.csv")`."""
    for node in ast.walk(statement):
        parts: list[ast.expr] = []
        if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Div):
            parts = [node.right]
        elif isinstance(node, ast.Call) and _TAKES_PATH.fullmatch("".join(syntax.dotted(node)[-1:])):
            parts = node.args
        for part in parts:
            if isinstance(part, ast.Constant) and isinstance(part.value, str) and not os.path.isabs(part.value):
                yield re.sub(r"[^/]*[*?\0].*", "", part.value, flags=re.DOTALL)
