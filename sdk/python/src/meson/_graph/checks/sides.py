"""Reads which global state the code of a dynamic function or of a step uses. Each side runs in its own process."""

from __future__ import annotations

import ast
import inspect
import os
import re
import sys
from contextlib import suppress
from contextvars import ContextVar
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from ..._shipping import syntax
from ..._shipping.mentions import Mentions, codes
from .. import frames, source
from ..placeholders import Place

_SEEDS = re.compile(r"(\w+_)?seed(_\w+)?")
_GENERATORS = ("default_rng", "Random", "RandomState", "Generator", "SystemRandom", "PRNGKey", "key")
_DRAWS = re.compile(r"rand\w*|(re)?sample|shuffle|choices?|permutation|\w*normal|uniform|gauss|rvs|train_test_split")


class Use(NamedTuple):
    """A global name or an attribute of a class, or a part of its value."""

    # The address of the module's names, or of the class.
    owner: int
    name: str
    # A key or an attribute. `None`: the whole value.
    part: object = None

    def overlaps(self, other: Use) -> bool:
        return self[:2] == other[:2] and (self.part == other.part or None in (self.part, other.part))


class Side:
    """The functions of the project that one process may call, and the state that they name."""

    def __init__(self, function: Any, calls_steps: bool) -> None:
        self.steps: list[Any] = []
        # All names and constant strings, and the packages behind the names.
        self.words: set[str] = set()
        self.spaces: dict[int, Any] = {}
        self.reads: dict[Use, Place] = {}
        self.changes: dict[Use, set[Place]] = {}
        # The values that a function assigns without a condition, and the arguments of `next`.
        self.assigned: set[Use] = set()
        self.iterators: dict[Use, Place] = {}
        # The attributes that methods change, as for a cache, each with the names of these methods.
        self.lazy: dict[str, set[str]] = {}
        # The assigned variables of the environment. An unknown name is empty.
        self.variables: dict[str, Place] = {}
        # A call like `random.seed(0)`.
        self.seed: Place | None = None
        self.draws = self.has_generator = False
        # Lazy objects of libraries can raise anything.
        with suppress(Exception):
            mentions = Mentions(function, imports=False, enters_steps=calls_steps)
            self.steps = mentions.steps
            for it in mentions.functions:
                with suppress(Exception):
                    self._read(it)

    @property
    def needs_seed(self) -> bool:
        return self.draws and not self.seed and not self.has_generator

    def places(self, use: Use) -> set[Place]:
        """Returns the lines that change a value."""
        return {place for it, places in self.changes.items() if it.overlaps(use) for place in places}

    def misses(self, use: Use, places: set[Place]) -> bool:
        """Returns whether it depends on these changes by another side. A line that both run fills a cache in each."""
        own = self.places(use)
        return not ({use, use._replace(part=None)} & self.assigned or (own and places <= own))

    def _read(self, function: FunctionType) -> None:
        all_code = list(codes(function.__code__))
        names = {name for code in all_code for name in code.co_names}
        self.words.update(names, (it for code in all_code for it in code.co_consts if isinstance(it, str)))
        own = {name for code in all_code for name in (*code.co_varnames, *code.co_cellvars, *code.co_freevars)}
        scope = frames.Scope(dict.fromkeys(own, frames.MISSING), function.__globals__)
        for node in source.nodes_of(function):
            place = Place.of(function.__code__.co_filename, getattr(node, "lineno", 0))
            if isinstance(node, ast.Name) and node.id in names - own:
                self._read_use(node, function.__globals__, node.id, scope, place)
            elif isinstance(node, ast.Attribute) and (owner := _space(scope.peek(node.value))) is not None:
                self._read_use(node, owner, node.attr, scope, place)
            elif isinstance(node, ast.Name) and node.id == "self":
                part, is_changed = _access(node, scope)[1:]
                if is_changed and isinstance(part, str):
                    self.lazy.setdefault(part, set()).add(function.__name__)
            elif isinstance(node, ast.Call):
                self._read_call(node, scope, place)
            target = syntax.changed_target(node)
            if target and not isinstance(target, ast.Name) and syntax.dotted(target.value)[-1:] == ("environ",):
                name = scope.peek(getattr(node, "slice", None) or next(iter(getattr(node, "args", ())), None))
                self.variables.setdefault(name if isinstance(name, str) else "", place)

    def _read_use(self, node: ast.expr, owner: Any, name: str, scope: frames.Scope, place: Place) -> None:
        space = owner if isinstance(owner, dict) else vars(owner)
        value = space.get(name)
        self.words.add(str(value.__name__ if type(value) is ModuleType else _module_of(value)).partition(".")[0])
        is_outside = isinstance(value, ModuleType) or value is os.environ
        if is_outside or (_space(value) is not None and isinstance(source.parent(node), ast.Attribute)):
            return
        self.spaces[id(owner)] = space
        last, part, is_changed = _access(node, scope)
        use, around = Use(id(owner), name, part), source.parent(last)
        if is_changed:
            self.changes.setdefault(use, set()).add(place)
        if isinstance(around, (ast.Assign, ast.AnnAssign)) and last is not around.value:
            is_whole = last is (node if part is None else source.parent(node))
            is_new = all(ast.unparse(it) != ast.unparse(last) for it in ast.walk(around.value or around))
            if is_whole and is_new and isinstance(source.parent(around), (ast.FunctionDef, ast.AsyncFunctionDef)):
                self.assigned.add(use)
        else:
            self.reads.setdefault(use, place)
        if isinstance(around, ast.Call) and scope.peek(around.func) is next and last is around.args[0]:
            self.iterators.setdefault(use, place)

    def _read_call(self, call: ast.Call, scope: frames.Scope, place: Place) -> None:
        name = source.called(call)
        if _SEEDS.fullmatch(name) and isinstance(source.parent(call), ast.Expr) and (call.args or call.keywords):
            self.seed = self.seed or place
        self.has_generator |= name in _GENERATORS
        has_seed = any(it.arg in ("seed", "random_state", "generator") for it in call.keywords)
        keeps_order = any(it.arg == "shuffle" and getattr(it.value, "value", None) is False for it in call.keywords)
        is_own = _is_of_project(inspect.unwrap(scope.peek(call.func)))
        self.draws |= bool(_DRAWS.fullmatch(name)) and not (has_seed or keeps_order or is_own)


def _access(node: ast.expr, scope: frames.Scope) -> tuple[ast.AST, object, bool]:
    """Returns the end of an expression like `a["b"].c`, its first constant part, and whether it changes the value."""
    last: ast.AST = node
    parts: list[object] = []
    while outer := source.parent(last):
        if isinstance(outer, ast.Call) and outer.func is last:
            callee = scope.peek(last)
            if not hasattr(type(callee), "cache_info"):
                if parts and parts.pop() in ("get", "pop", "setdefault") and outer.args:
                    parts.append(getattr(outer.args[0], "value", None) if type(outer.args[0]) is ast.Constant else None)
                is_changed = last is not node and (syntax.changed_target(outer) or _changes_its_object(callee))
                return outer, next(iter(parts), None), bool(is_changed)
            # The function has one result for all its callers.
            parts.append(None)
        elif isinstance(outer, ast.Attribute):
            # A property can read any attribute.
            parts.append(None if hasattr(getattr(type(scope.peek(last)), outer.attr, None), "fget") else outer.attr)
        elif isinstance(outer, ast.Subscript) and outer.value is last:
            parts.append(outer.slice.value if isinstance(outer.slice, ast.Constant) else None)
        else:
            break
        last = outer
    return last, next(iter(parts), None), not isinstance(getattr(last, "ctx", ast.Load()), ast.Load)


def _module_of(value: object) -> object:
    return value.__module__ if isinstance(value, (type, FunctionType)) else type(value).__module__


def _is_of_project(function: object) -> bool:
    return inspect.isfunction(function) and frames.is_of_user(function.__globals__)


def _changes_its_object(method: Any) -> bool:
    """Returns whether a method sets a `ContextVar`, or changes `self` without a condition, unlike a cache."""
    if inspect.ismethod(method) and _is_of_project(method.__func__):
        node = source.function(method.__func__.__code__)
        return any("self" in syntax.changed_names(it) for it in (node.body if node else ()) if not hasattr(it, "body"))
    return inspect.isbuiltin(method) and isinstance(method.__self__, ContextVar) and method.__name__ == "set"


def _space(value: object) -> Any:
    """Returns the names of a module of the project, or one of its classes."""
    module = sys.modules.get(value.__module__) if isinstance(value, type) else value
    if not isinstance(module, ModuleType) or not frames.is_of_user(vars(module)):
        return None
    return value if isinstance(value, type) else vars(module)
