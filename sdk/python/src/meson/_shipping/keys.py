"""Adds to the key of a step what its code finds by a name: more code, parameters, and variables.

The record of an attempt adds what this analysis misses.
"""

from __future__ import annotations

import ast
import hashlib
import json
import os
import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Any

from .modules import Module
from .reach import Reach
from .reads import Reads
from .syntax import Statement, dotted, walk_scope

# With these, a statement can use any code of the project.
_LOADERS = {
    *("__globals__", "f_globals", "getmodule", "import_string", "instantiate", "iter_modules", "locate"),
    *("resolve_name", "run_path", "spec_from_file_location", "walk_packages"),
}
_UNPICKLERS = {"cloudpickle", "dill", "joblib", "pickle", "torch"}
# A script may name these, but they differ between terminals.
_OF_TERMINAL = re.compile(r"_|(OLD)?PWD|SHLVL|COLUMNS|LINES|SSH_\w*|MESON_\w*")


class Key:
    """`step` is in the workflow `definition`. `texts` has its arguments and its small files.

    `arguments` are those of its function.
    """

    def __init__(
        self,
        definition: dict[str, Any],
        step: dict[str, Any],
        reach: Reach,
        texts: str,
        arguments: set[str],
        reads: Callable[[Module, Statement], Reads],
    ) -> None:
        self._definition = definition
        self._step = step
        self._reach = reach
        self._texts = texts
        self._arguments = arguments
        self._reads = reads

    def _counted(self) -> list[tuple[Module, Statement]]:
        return [(module, it) for module, statements in self._reach.counted.items() for it in statements]

    def widen(self, project: Iterable[Module], gets_versions: bool) -> None:
        """Adds the code that the step may find at run time. `gets_versions`: it may get objects from an alias."""
        seen: set[tuple[Module, Statement]] = set()
        while new := set(self._counted()) - seen:
            seen |= new
            for module, statement in new:
                words = self._reads(module, statement).words
                has_other_name = "import_module" in words and not statement.computed_imports
                if words & _LOADERS or {"sys", "modules"} <= words or has_other_name:
                    self._reach.add_all((other, ()) for other in project)
                elif words & {"locals", "vars"} and any(map(_lists_names, walk_scope(statement.node))):
                    self._reach.add(module)
                gets_versions |= "read_pickle" in words or bool(words & _UNPICKLERS and words & {"load", "loads"})
            if gets_versions:
                nodes = [(module, it.node) for module in self._reach.counted for it in module.statements]
                self._reach.add_all((module, (it.name,)) for module, it in nodes if isinstance(it, ast.ClassDef))

    def variables(self) -> set[str]:
        """Returns the variables that the code names, also as patterns like `APP_*`."""
        return {name for it in self._counted() for name in self._reads(*it).variables}

    def parameters(self) -> set[str]:
        """Returns the parameters that a function reads by itself. `*` stands for all."""
        texts = [text for _, statement in self._counted() for text in statement.texts]
        named = re.findall(r"\bMESON_(?:PARAM|VALUES)\w*", " ".join([*texts, self._texts]))
        patterns = self.variables() | {f"{it}*" for it in named}
        # An argument without an input gets the parameter with its name.
        unset = self._arguments - {name.replace("-", "_") for name in self._step.get("inputs", ())}

        def is_read(name: str) -> bool:
            variable = "MESON_PARAM_" + name.upper().replace("-", "_")
            variables = [variable, f"{variable}_FILE", "MESON_VALUES"]
            return name.replace("-", "_") in unset or any(fnmatchcase(one, it) for one in variables for it in patterns)

        found = {it["name"] for it in self._definition.get("params", ()) if is_read(it["name"])}
        return found.union(*(self._reads(*it).parameters for it in self._counted()))


def variables_digests(patterns: set[str], own: set[str], salt: str) -> dict[str, str]:
    """Returns the digests of the variables that steps on this machine get from this process, except their `own`."""
    named = [it for it in os.environ if any(fnmatchcase(it, pattern) for pattern in patterns - {"*"})]
    passed = [it for it in named if it not in own and not _OF_TERMINAL.fullmatch(it)]
    return {it: _slow_digest(json.dumps({it: os.environ[it]}), salt) for it in passed}


@lru_cache(256)
def _slow_digest(values: str, salt: str) -> str:
    """A value may be a password, so guesses must be slow."""
    return hashlib.pbkdf2_hmac("sha256", values.encode(), salt.encode(), 100_000).hex()


def _lists_names(node: ast.AST) -> bool:
    """Returns whether this calls `locals()` or `vars()`. A comprehension reads its source in the scope around it."""
    calls = ast.walk(node) if isinstance(node, ast.comprehension) else [node]
    return any(isinstance(it, ast.Call) and not it.args and dotted(it) in [("locals",), ("vars",)] for it in calls)


def arguments_of(module: Module, name: str, reach: Reach) -> set[str]:
    """Returns the arguments of a step's function. If no `def` has its name, returns those of all reached functions."""
    nodes: list[ast.AST] = [getattr(it.node, "args", it.node) for it in module.by_name.get(name, ())]
    if not nodes or not all(isinstance(it, ast.arguments) for it in nodes):
        nodes = [it.node for statements in reach.counted.values() for it in statements]
    return {it.arg for node in nodes for it in ast.walk(node) if isinstance(it, ast.arg)}
