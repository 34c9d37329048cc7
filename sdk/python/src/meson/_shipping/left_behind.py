"""Warns about what steps seem to use, but agents do not get: files of the project, and settings of libraries.

These are no errors, because the code may not run, and a step may create such a file itself.
"""

from __future__ import annotations

import ast
import os
import re
import warnings
from collections.abc import Iterable, Iterator

from . import syntax
from .bundle import Bundle
from .reach import Reach

# Functions whose arguments are paths, those that write files, and those that change the state of a library.
_TAKES_PATH = re.compile(r"Path|open|i?glob|join|joinpath|listdir|scandir|walk|exists|isfile|isdir|load|read_\w+")
_WRITES = re.compile(r"write\w*|save\w*|dump|mkdir|to_(csv|parquet|pickle|json)")
SETTING = re.compile(r"(\w+_)?seed(_\w+)?|set_(config|option|default_\w+)|seterr")


def warn_about_files(reaches: list[Reach], bundle: Bundle) -> None:
    """Warns about each file or folder of the project that the code of a step names, and that the bundle lacks."""
    sent = {"/".join(path.split("/")[:end]) for path in bundle.files for end in range(1, path.count("/") + 2)}
    found: dict[str, tuple[str, int]] = {}
    counted = {(module, it) for reach in reaches for module, statements in reach.counted.items() for it in statements}
    for module, statement in sorted(counted, key=lambda it: (it[0].name, it[1].node.lineno)):
        folder = os.path.dirname(module.file)
        for line, text in _paths(statement.node) if bundle.path_of(folder) else ():
            for full in (os.path.join(start, text) for start in (bundle.root, folder)):
                path = bundle.path_of(full) if os.path.lexists(full) else None
                if path and path != "." and path not in sent:
                    found.setdefault(path, (module.file, line))
    for path, (file, line) in found.items():
        message = (
            f"steps do not get {path} of your project, and what they write there is deleted; to read it, add "
            f'files=["{path}"] to the step or pass it as an argument; to keep a file, return its path'
        )
        warnings.warn_explicit(message, UserWarning, file, line)


def _paths(statement: ast.stmt) -> Iterator[tuple[int, str]]:
    """Returns the relative paths in code like `ROOT / "data"` and `glob("data/*.csv")`, with their lines."""
    calls = [node.func for node in ast.walk(statement) if isinstance(node, ast.Call)]
    writes = any(_WRITES.fullmatch(it.attr) for it in calls if isinstance(it, ast.Attribute))
    for node in ast.walk(statement):
        parts: list[ast.expr] = []
        if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Div):
            parts = [node.right]
        elif isinstance(node, ast.Call) and _TAKES_PATH.fullmatch("".join(syntax.dotted(node)[-1:])):
            is_written = any(isinstance(it, ast.Constant) and it.value in ("w", "wb") for it in node.args[1:])
            # A function that writes probably returns this path.
            parts = [] if is_written or (writes and syntax.dotted(node)[-1] == "Path") else node.args
        for part in parts:
            if isinstance(part, ast.Constant) and isinstance(part.value, str) and not os.path.isabs(part.value):
                yield part.lineno, re.sub(r"[^/]*[*?\0].*", "", part.value, flags=re.DOTALL)


def warn_about_settings(statements: Iterable[ast.stmt], reaches: list[Reach], place: str) -> None:
    """Warns about calls like `random.seed(0)` in statements that agents do not run, if the steps use this library."""
    counted = [it for reach in reaches for statements in reach.counted.values() for it in statements]
    used = {use.names[0] for it in counted for use in it.uses}
    used |= {imported.module.partition(".")[0] for it in counted for imported in it.imports}
    # A step that has such a call needs no warning.
    own = {use.names for it in counted for use in it.uses}
    for node in (inner for statement in statements for inner in syntax.walk_scope(statement)):
        names = syntax.dotted(node.value) if isinstance(node, ast.Expr) else ()
        if names and SETTING.fullmatch(names[-1]) and (names[0] in used or len(names) == 1) and names not in own:
            message = f"{'.'.join(names)}() {place} has no effect on the steps of a cluster; call it in the step"
            warnings.warn(message, stacklevel=6)
