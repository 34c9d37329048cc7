"""Finds the state that a dynamic function and its steps would share in one process, but do not on a cluster."""

from __future__ import annotations

import ast
import inspect
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from contextvars import ContextVar
from types import FunctionType, ModuleType
from typing import Any

from ..._runtime.functions import is_step, unwrapped
from ..._shipping import syntax, targets
from ..._shipping.left_behind import SETTING
from ..._shipping.mentions import Mentions, codes
from ..._shipping.seeds import DRAWS
from .. import frames, source
from ..placeholders import Place
from . import clocks

# A global name or an attribute of a class: the address of its module's names or of its class, and the name.
Key = tuple[int, str]


class Side:
    """The functions of the project that one process may call, and the values that they name."""

    def __init__(self, function: Any, calls_steps: bool) -> None:
        self.steps: list[Any] = []
        # All names and constant strings.
        self.words: set[str] = set()
        self.spaces: dict[Key, Any] = {}
        self.changes: dict[Key, Place] = {}
        # The calls like `random.seed(0)`, and the assigned variables.
        self.settings: dict[tuple[str, ...], Place] = {}
        self.variables: dict[str, Place] = {}
        self.iterators: dict[Key, Place] = {}
        # The calls like `time.time()`, each with the name of its method, or else an empty one.
        self._clocks: list[tuple[str, Place]] = []
        # The names in the functions that are no methods.
        self._called = {"", "__init__", "__enter__", "__exit__", "__aenter__", "__aexit__"}
        # Lazy objects of libraries can raise anything, and a warning must not fail the workflow.
        with suppress(Exception):
            mentions = Mentions(function, imports=False, enters_steps=calls_steps)
            self.steps = mentions.steps
            for it in mentions.functions:
                with suppress(Exception):
                    self._read(it)

    def clocks(self) -> list[Place]:
        """Returns where it reads a clock. The methods of an object that it only passes to a step do not count."""
        return [place for method, place in self._clocks if method in self._called]

    def _read(self, function: FunctionType) -> None:
        all_code = list(codes(function.__code__))
        names = {name for code in all_code for name in code.co_names}
        self.words.update(names, (it for code in all_code for it in code.co_consts if isinstance(it, str)))
        own = {name for code in all_code for name in (*code.co_varnames, *code.co_cellvars, *code.co_freevars)}
        scope = frames.Scope(dict.fromkeys(own - names, frames.MISSING), function.__globals__)
        with_imports = frames.Scope(_imported_values(function), dict.fromkeys(own - names), function.__globals__)
        is_method = function.__qualname__.split(".")[-2:-1] not in ([], ["<locals>"])
        self._called.update(() if is_method else names)

        def key_of(node: Any) -> Key | None:
            if isinstance(node, ast.Name) and node.id in names and node.id not in own:
                owner, name = function.__globals__, node.id
            elif isinstance(node, ast.Attribute) and (owner := _space(scope.peek(node.value))) is not None:
                name = node.attr
            elif isinstance(node, ast.Call) and hasattr(type(scope.peek(node.func)), "cache_info"):
                return key_of(node.func)
            else:
                return key_of(node.value) if isinstance(node, (ast.Attribute, ast.Subscript)) else None
            space = owner if isinstance(owner, dict) else vars(owner)
            if isinstance(space.get(name), ModuleType) or space.get(name) is os.environ:
                return None
            self.spaces[id(owner), name] = space
            return id(owner), name

        for node in source.nodes_of(function):
            key_of(node)
            target = syntax.changed_target(node)
            if isinstance(node, ast.Call):
                callee = scope.peek(node.func)
                self._read_call(function, node, callee, own)
                if clocks.reads_clock(node, with_imports):
                    self._clocks.append((function.__name__ if is_method else "", _place(function, node)))
                if callee is next and node.args and (key := key_of(node.args[0])):
                    self.iterators.setdefault(key, _place(function, node))
                target = target or (isinstance(node.func, ast.Attribute) and _changes_its_object(callee) and node.func)
            if target and (key := key_of(target.value if isinstance(node, ast.Call) else target)):
                self.changes.setdefault(key, _place(function, node))
            elif target and not isinstance(target, ast.Name) and syntax.dotted(target.value)[-1:] == ("environ",):
                name = scope.peek(getattr(node, "slice", None) or next(iter(getattr(node, "args", ())), None))
                self.variables.setdefault(name if isinstance(name, str) else "", _place(function, node))

    def _read_call(self, function: FunctionType, call: ast.Call, callee: Any, own: set[str]) -> None:
        around, path = source.parent(call), syntax.dotted(call)
        is_statement = isinstance(source.parent(around) if isinstance(around, ast.Await) else around, ast.Expr)
        if is_step(callee):
            return
        if is_statement and path and SETTING.fullmatch(path[-1]) and path[0] not in own - _imported(function):
            self.settings.update({} if _is_of_project(callee) else {path: _place(function, call)})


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


def _imported(function: FunctionType) -> set[str]:
    return {it.asname or it.name.partition(".")[0] for it in source.nodes_of(function) if isinstance(it, ast.alias)}


def _imported_values(function: FunctionType) -> dict[str, object]:
    """Returns what a function imports in its body, as far as this process has the modules."""
    found: dict[str, object] = {}
    for node in source.nodes_of(function):
        if isinstance(node, ast.Import):
            found.update({it.asname or it.name: sys.modules.get(it.name) for it in node.names})
        elif isinstance(node, ast.ImportFrom):
            names = getattr(sys.modules.get(node.module or ""), "__dict__", {})
            found.update({it.asname or it.name: names.get(it.name) for it in node.names})
    return found


def _place(function: Any, node: ast.AST) -> Place:
    return Place.of(function.__code__.co_filename, getattr(node, "lineno", 0))


def about_global(name: str, place: str, step: str) -> str:
    return (
        f"the workflow function changes `{name}`{place}, but on a cluster {step}() has its own copy, and does not get "
        "the change; pass the value as an argument"
    )


def about_variable(name: str, place: str) -> str:
    return (
        f"the workflow function sets {f'the variable {name}' if name else 'variables'}{place}, but steps on a cluster "
        "do not get that; pass the value as an argument, or use with_options(env=...)"
    )


class Sides:
    """A dynamic function, and each step that it names."""

    def __init__(self, function: Any) -> None:
        self.own = Side(function, False)
        self.steps = {id(it.__wrapped__): (it, Side(it.__wrapped__, True)) for it in self.own.steps}

    def warnings(self) -> Iterator[str]:
        """Returns the lost changes and the clocks that the source shows."""
        sides = [side for _, side in self.steps.values()]
        for name, place in self.own.variables.items():
            if any(
                name not in side.variables and name not in (it._given.get("env") or ())
                for it, side in self.steps.values()
            ):
                yield about_variable(name, place)
        for names, place in self.own.settings.items():
            if any(names not in it.settings and _depends(it, names) for it in sides):
                yield (
                    f"{'.'.join(names)}(){place} has no effect on the steps of a cluster; pass its value as an "
                    "argument, and call it in the step"
                )
        for place in self.own.clocks()[:1]:
            yield (
                f"the workflow function reads the clock{place}, and each replay gets another time, so a deadline may "
                "never pass; use asyncio.get_running_loop().time() or meson.scheduled_at(), or read it in a step"
            )
        for step, side in self.steps.values():
            yield from self._of_step(step, side, sides)

    def _of_step(self, step: Any, side: Side, sides: list[Side]) -> Iterator[str]:
        # If both run the same line, it fills a cache in each process.
        for key, place in self.own.changes.items():
            if key in side.spaces and side.changes.get(key) != place:
                yield about_global(key[1], place, step.__name__)
        for key, place in {**side.changes, **side.iterators}.items():
            if key in side.iterators or any(
                key in it.spaces and it.changes.get(key) != place for it in [self.own, *sides]
            ):
                yield (
                    f"{step.__name__}() changes `{key[1]}`{place}, but on a cluster the workflow function and other "
                    "steps have their own copies; return the value"
                )
        if targets.decorators_above(step):
            yield (
                f"the decorator above @step of {step.__name__}(){_definition(step)} runs in the workflow function, and "
                "has no effect within the step; put @step on top, or decorate another function that calls the step"
            )


def _depends(side: Side, setting: tuple[str, ...]) -> bool:
    is_seed = "seed" in setting[-1]
    if is_seed and any("seed" in it[-1] for it in side.settings):
        return False
    return len(setting) == 1 or setting[0] in side.words or (is_seed and any(map(DRAWS.fullmatch, side.words)))


def _definition(step: Any) -> str:
    code = getattr(unwrapped(step)[-1], "__code__", None)
    return Place.of(code.co_filename, code.co_firstlineno) if code else ""
