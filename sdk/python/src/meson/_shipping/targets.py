"""Finds the module and the name by which an agent gets the function of a step."""

from __future__ import annotations

import ast
import linecache
import os
import sys
from itertools import chain, takewhile
from typing import TYPE_CHECKING, Any, NamedTuple

from .. import MesonError
from .._runtime.functions import is_step, unwrapped
from .._values.pickles import NOTEBOOK, main_name
from . import syntax
from .modules import Module
from .reach import Reach

if TYPE_CHECKING:
    from .._graph.steps import Step

_PARSERS = [("parse_args",), ("parse_known_args",)]


class Target(NamedTuple):
    # The global names of the module.
    names: dict[str, Any]
    name: str

    @property
    def value(self) -> Any:
        return self.names[self.name]


def locate(step: Step[Any, Any]) -> Target | None:
    """Returns `None` if no global name leads to the function."""
    function = step.__wrapped__
    inner = unwrapped(function)[-1]
    module = sys.modules.get(getattr(function, "__module__", None) or "")
    homes = [getattr(inner, "__globals__", {}), vars(module) if module else {}, *step.homes]

    def leads_to_it(value: Any) -> bool:
        if value is function:
            return True
        has_wrapped = callable(value) and "__wrapped__" in getattr(value, "__dict__", ())
        return has_wrapped and any(is_step(it) and it.__wrapped__ is function for it in unwrapped(value))

    own = [Target(names, step.__name__) for names in homes if step.__name__ in names]
    others = (Target(names, name) for names in step.homes for name in [*names] if not name.startswith("_"))
    return next((target for target in chain(own, others) if leads_to_it(target.value)), None)


def decorators_above(step: Step[Any, Any]) -> list[Any]:
    """Returns the wrappers between the global name of a step and `@step`."""
    target = locate(step)
    layers = unwrapped(target.value) if target and target.value is not step.__wrapped__ else []
    return list(takewhile(lambda it: not is_step(it), layers))


def refuse_decorators_above(step: Step[Any, Any]) -> None:
    """Refuses a decorator that would run in the workflow function, where it does not wrap the work of the step."""
    if decorators_above(step):
        code = getattr(unwrapped(step)[-1], "__code__", None)
        place = f" in {os.path.basename(code.co_filename)}:{code.co_firstlineno}" if code else ""
        raise MesonError(
            f"cannot use the decorator above @step of {step.__name__}(){place}: it would run in the workflow function; "
            "put @step on top, or decorate another function that calls the step"
        )


def is_cell(file: str) -> bool:
    """Returns whether code with this name of a file comes from a notebook or a prompt."""
    cached: Any = linecache.cache.get(file, ())
    return not os.path.isfile(file) or (len(cached) == 4 and cached[1] is None)


def is_notebook(target: Target) -> bool:
    inner = unwrapped(target.value)[-1]
    if getattr(inner, "__globals__", None) is target.names:
        return is_cell(inner.__code__.co_filename)
    return not os.path.isfile(target.names.get("__file__") or "")


def module_of(names: dict[str, Any]) -> Module:
    """Returns the module with these global names."""
    name = main_name() if names["__name__"] == "__main__" else names["__name__"]
    return Module(name, os.path.abspath(names["__file__"]), [os.path.abspath(it) for it in names.get("__path__", ())])


def refuse_changed_globals(reach: Reach) -> None:
    """Refuses global names that have another value here than after the import on an agent."""
    changed_by_step = {
        name for counted in reach.counted.values() for it in counted for name in syntax.changed_names(it.node)
    }
    for module, name in sorted(reach.names, key=lambda it: (it[0].name, it[1])):
        live = sys.modules.get("__main__" if module.name == main_name() else module.name)
        if live is None or module.name == NOTEBOOK or name not in vars(live) or name in changed_by_step:
            continue
        # The variables and the search path of this process travel in their own ways.
        if any(vars(live)[name] is it for it in (os, os.environ, sys)):
            continue
        line = _set_below_guard(module, name, vars(live)) or _changed_constant(module, name, vars(live)[name])
        line = line or (_set_from_arguments(module, name) if live is sys.modules["__main__"] and sys.argv[1:] else 0)
        if line:
            raise MesonError(
                f"cannot run the steps that use `{name}` of {os.path.basename(module.file)}:{line}: this process has "
                "set it from its arguments or after the import, so the steps would not see its value; "
                "pass it as an argument"
            )


def _set_from_arguments(module: Module, name: str) -> int:
    """Returns the line that sets a name from the command line, which a step does not have. 0: there is none."""
    for statement in module.by_name.get(name, ()):
        for node in syntax.walk_scope(statement.node):
            is_parser = isinstance(node, ast.Call) and not node.args and syntax.dotted(node)[-1:] in _PARSERS
            if is_parser or syntax.dotted(node) == ("sys", "argv"):
                return statement.node.lineno
    return 0


def run_below_guard(top: list[ast.stmt], names: dict[str, Any]) -> list[ast.stmt]:
    """Returns the statements directly below `if __name__ == "__main__":` that have ended in a running script."""
    frame: Any = sys._getframe()
    while frame and not (frame.f_globals is names and frame.f_code.co_name == "<module>"):
        frame = frame.f_back
    if frame is None or names["__name__"] != "__main__":
        return []
    guarded = [node for guard in filter(syntax.is_main_guard, top) for node in getattr(guard, "body", ())]
    return [it for it in guarded if (it.end_lineno or 0) < frame.f_lineno]


def _set_below_guard(module: Module, name: str, names: dict[str, Any]) -> int:
    """Returns the line below `if __name__ == "__main__":` that has set a name, or 0."""
    top = syntax.parse(module.source) if names["__name__"] == "__main__" else None
    for node in run_below_guard(top, names) if top else ():
        # The same import or definition can also be above the guard.
        if not (isinstance(node, (ast.Import, ast.ImportFrom)) and name in module.by_name):
            is_set = name in syntax.bound_names(node) and _differs(module, name, names[name])
            if is_set or name in syntax.changed_names(node):
                return node.lineno
    return 0


def _literal(module: Module, name: str) -> tuple[int, object] | None:
    """Returns the line and the value of a name that is assigned once, with a literal."""
    nodes = [it.node for it in module.by_name.get(name, ())]
    node = nodes[0] if len(nodes) == 1 else None
    targets = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
    if not isinstance(node, (ast.Assign, ast.AnnAssign)) or not all(isinstance(it, ast.Name) for it in targets):
        return None
    try:
        return (node.lineno, ast.literal_eval(node.value)) if node.value else None
    except (ValueError, TypeError):
        return None


def _differs(module: Module, name: str, value: object) -> bool:
    literal = _literal(module, name)
    return literal is None or repr(literal[1]) != repr(value)


def _changed_constant(module: Module, name: str, value: object) -> int:
    """Returns the line of a constant that has another value now, or 0."""
    literal = _literal(module, name)
    # Empty ones are often registries, which the import of other modules fills.
    if literal is None or literal[1] in ([], {}) or isinstance(literal[1], set):
        return 0
    return literal[0] if _differs(module, name, value) else 0


def home_of(workflow: Any) -> str:
    """Returns the folder in which Python has found the function of a workflow. Without a file, the current folder."""
    function = unwrapped(workflow)[-1]
    names = function.__globals__
    if is_cell(function.__code__.co_filename) or "__file__" not in names or names["__name__"].startswith("meson."):
        return os.getcwd()
    module = module_of(names)
    return module.import_folder or os.path.dirname(module.file)
