"""Adds to the key of a cached step what its code finds by a name: variables, parameters, and more code.

Besides files, `cache.files` has these entries. `_runtime/observer.py` checks that an attempt reads nothing else.

    $RATE, $APP_*          the digest of these variables; empty if none is set
    (parameters a b)       the parameters that a function reads by itself, or `*`; see crates/core/src/run/reuse.rs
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

from .._runtime.observer import variable_of
from .modules import Module
from .reach import Reach
from .reads import PASSED, Reads, is_variable
from .syntax import Statement, dotted, walk_scope

# With these, a statement can use any code of the project.
_LOADERS = {
    *("__globals__", "f_globals", "getmodule", "import_string", "instantiate", "iter_modules", "locate"),
    *("resolve_name", "run_path", "spec_from_file_location", "walk_packages"),
}
_UNPICKLERS = {"cloudpickle", "dill", "joblib", "pickle", "torch"}
# New interpreters have no observer.
_POOLS = {"ProcessPoolExecutor", "Parallel", "multiprocessing", "subprocess"}
# These differ between terminals, so they count only if the code reads them by their names.
OF_TERMINAL = re.compile(r"_|(OLD)?PWD|SHLVL|COLUMNS|LINES|WINDOWID|\w*_SESSION(_ID)?|(SSH_|TMUX|VSCODE_|JPY_)\w*")
# Marks a step without `cache=True`, whose attempts have no observer.
UNOBSERVED = "unobserved"
# The limit for variables that are not set, and that the code only seems to name. Each needs room in the definition.
_MAX_GUESSES = 100


class Key:
    """`step` is in the workflow `definition`. `texts` has its arguments and its small files."""

    def __init__(
        self,
        definition: dict[str, Any],
        step: dict[str, Any],
        reach: Reach,
        texts: str,
        reads: Callable[[Module, Statement], Reads],
    ) -> None:
        self._definition = definition
        self._step = step
        self._reach = reach
        self._texts = texts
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

    def entries(self, arguments: set[str] | None) -> dict[str, str]:
        """Returns the variables and parameters. `arguments` are those of its function. `None`: it is a script."""
        reads = [self._reads(*it) for it in self._counted()]
        texts = {text for _, statement in self._counted() for text in statement.texts}
        named = set(re.findall(r"\w+", " ".join([*texts, self._texts])))
        patterns = self._variables(reads, texts, named, is_function=arguments is not None)
        own = {*self._step.get("env", ()), *self._step.get("secrets", ())}
        salt, covered = self._definition.get("name", ""), sorted(patterns | own)
        found = {f"${it}": variables_digest(it, own, salt) for it in covered if not it.startswith("MESON_")}
        if arguments is not None:
            patterns |= {f"{word}*" for word in named if word.startswith(("MESON_PARAM", "MESON_VALUES"))}
            names = self._parameters(arguments, patterns).union(*(it.parameters for it in reads))
            found[f"(parameters {' '.join(sorted(names))})"] = ""
        return found

    def _variables(self, reads: list[Reads], texts: set[str], named: set[str], is_function: bool) -> set[str]:
        words = {word for it in reads for word in it.words}
        patterns = {pattern for it in reads for pattern in it.variables}
        guesses = {guess for it in reads for guess in it.guesses}
        # A library can read any variable that the code names, or that begins with a prefix like "APP_".
        prefixes = tuple(text for text in texts if text.endswith("_") and is_variable(text))
        present = {name for name in os.environ if name in named or name.startswith(prefixes)}
        if "BaseSettings" in words:
            # pydantic joins a prefix and the name of a field, and ignores case.
            starts = ["", *(text for text in texts if text.endswith("_"))]
            fields = {f"{start}{field}".upper() for start in starts for field in words | named}
            present |= {name for name in os.environ if name.upper().partition("__")[0] in fields}
        present = {name for name in present if not OF_TERMINAL.fullmatch(name)}
        if PASSED in patterns:
            guesses.update(filter(is_variable, texts))
            is_observed = is_function and not words & _POOLS and self._step.get("gang", {}).get("tasks", 1) == 1
            is_observed &= UNOBSERVED not in self._step
            patterns.update([f"{it}*" for it in prefixes] if is_observed and guesses | present else ["*"])
        return {it for it in [*patterns, *present, *sorted(guesses)[:_MAX_GUESSES]] if it and it.isprintable()}

    def _parameters(self, arguments: set[str], patterns: set[str]) -> set[str]:
        # An argument without an input gets the parameter with its name.
        unset = arguments - {name.replace("-", "_") for name in self._step.get("inputs", ())}

        def is_read(name: str) -> bool:
            variables = [variable_of(name), f"{variable_of(name)}_FILE", "MESON_VALUES"]
            return name.replace("-", "_") in unset or any(fnmatchcase(one, it) for one in variables for it in patterns)

        return {it["name"] for it in self._definition.get("params", ()) if is_read(it["name"])}


def variables_digest(pattern: str, own: set[str], salt: str) -> str:
    """Steps on this machine get the variables of this process, except Meson's and their own ones."""
    names = {pattern}
    if "*" in pattern:
        names = {name for name in os.environ if fnmatchcase(name, pattern) and not OF_TERMINAL.fullmatch(name)}
    values = {it: os.environ[it] for it in sorted(names - own) if it in os.environ and not it.startswith("MESON_")}
    return _slow_digest(json.dumps(values), salt) if values else ""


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
