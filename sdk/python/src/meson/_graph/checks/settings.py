"""Handles calls like `random.seed(0)` that agents do not run: in a notebook, in a graph, or below `__main__`."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Callable, Iterable
from functools import cached_property
from types import CodeType, ModuleType
from typing import Any

from ... import MesonError
from ..._shipping import syntax, targets
from ..._shipping.cells import Cells
from .. import source
from ..flow import Call
from ..placeholders import Place
from .sides import Side

_SEED = re.compile(r"(manual_|set_|set_random_|fix_)?seed|(manual_)?seed_all|seed_everything")
# For each function that sets it, whether a library now has a setting that changes results.
_IS_SET: dict[str, Callable[[Any], bool]] = {
    "seterr": lambda it: "raise" in it.geterr().values(),
    "set_config": lambda it: (
        it.__name__ == "sklearn" and it.get_config().get("transform_output", "default") != "default"
    ),
    "set_default_dtype": lambda it: it.__name__ == "torch" and it.get_default_dtype() != it.float32,
    "set_option": lambda it: it.__name__ == "pandas",
}
_OPTION = re.compile(r"'(future|mode)\.(?!chained_assignment)")


class Settings:
    """`names` are the global names of the code with the calls."""

    def __init__(self, calls: list[Call], names: dict[str, Any]) -> None:
        self._calls, self._names = calls, names

    @cached_property
    def _sides(self) -> list[Side]:
        functions = {id(it): it for call in self._calls if (it := getattr(call.step, "__wrapped__", None))}
        return [Side(it, True) for it in functions.values()]

    def send(self, cells: Cells) -> None:
        """Adds the newest call for each setting to the code of the notebook, as at the top of a file."""
        newest: dict[object, ast.Expr] = {}
        for node, call in _settings(cells.statements()):
            option = ast.unparse(call.args[0]) if syntax.dotted(call)[-1] == "set_option" else ""
            newest.setdefault(
                (syntax.dotted(call), option, *(it.arg for it in call.keywords if it.arg != "seed")), node
            )
        for node in reversed(newest.values()):
            first = syntax.dotted(node.value)[0]
            value = self._names.get(first)
            # Any other object travels with its state.
            is_code = isinstance(value, ModuleType) or hasattr(value, "__qualname__")
            if is_code and (cells.has(first) or self._is_missed(node)):
                cells.add_statement(node)

    def refuse_below_guard(self) -> None:
        top = syntax.parse(targets.module_of(self._names).source) or []
        repeated = {ast.dump(node) for node, _ in _settings(top)}
        below = [it for it in targets.run_below_guard(top, self._names) if ast.dump(it) not in repeated]
        self._refuse(below, self._names["__file__"], 'the code below `if __name__ == "__main__":`')

    def refuse_in_graph(self, code: CodeType) -> None:
        node = source.function(code)
        self._refuse(node.body if node else (), code.co_filename, "the function of a graph")

    def _refuse(self, statements: Iterable[ast.stmt], file: str, where: str) -> None:
        for node, _ in _settings(statements):
            if self._is_missed(node):
                raise MesonError(
                    f"cannot give the steps the setting{Place.of(file, node.lineno)}: agents do not run {where}; "
                    "move it into the step, or to the top of the file"
                )

    def _is_missed(self, node: ast.Expr) -> bool:
        """Returns whether a step depends on the call, by the rules for a dynamic function."""
        names = syntax.dotted(node.value)
        value = self._names.get(names[0])
        module = value.__name__ if isinstance(value, ModuleType) else getattr(value, "__module__", "")
        library = str(module).partition(".")[0]
        if names[-1] in _IS_SET:
            is_used = any(library in it.words and names[-1] not in it.words for it in self._sides)
            return is_used and _IS_SET[names[-1]](sys.modules[library])
        # A helper like `set_seed` or `seed_everything` covers several libraries.
        is_helper = names[-1] not in ("seed", "manual_seed", "manual_seed_all")
        return any(it.needs_seed and (is_helper or library in it.words) for it in self._sides)


def _settings(statements: Iterable[ast.stmt]) -> Iterable[tuple[ast.Expr, ast.Call]]:
    for node in statements:
        if isinstance(node, ast.Expr) and isinstance(call := node.value, ast.Call) and (call.args or call.keywords):
            name = "".join(syntax.dotted(call)[-1:])
            is_display = name == "set_option" and not (call.args and _OPTION.match(ast.unparse(call.args[0])))
            if _SEED.fullmatch(name) or (name in _IS_SET and not is_display):
                yield node, call
