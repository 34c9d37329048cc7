"""Warns about a seed at the top of a file. Each attempt imports the file, so all draw the same random numbers."""

from __future__ import annotations

import ast
import re
import warnings
from collections.abc import Iterable, Iterator
from functools import cache

from . import syntax
from .project import Definition
from .reach import Reach

_SEEDS = re.compile(r"(\w+_)?seed(_\w+)?|default_rng|Random|RandomState")
DRAWS = re.compile(
    r"rand\w*|Random\w+|(re)?sample|shuffle|choices?|permutation|integers|\w*normal|uniform|gauss|rvs|train_test_split"
)


def warn_about_seeds(definition: Definition, reaches: list[Reach]) -> None:
    """Warns if several steps or iterations draw numbers after one such seed, and have no seed of their own."""
    calls: dict[tuple[str, int], int] = {}
    describe = cache(_describe)
    for is_repeated, reach in zip(_in_loops(definition), reaches):
        found = [(module.file, *describe(it)) for module, statements in reach.counted.items() for it in statements]
        if any(draws for *_, draws in found) and not any(has_own for _, _, has_own, _ in found):
            for place in {(file, line) for file, line, *_ in found if line}:
                calls[place] = calls.get(place, 0) + 1 + is_repeated
    for file, line in sorted(place for place, count in calls.items() if count > 1):
        message = (
            "each step and iteration on a cluster sets this seed again, so all draw the same random numbers; set the "
            "seed in the step, from an argument if the numbers must differ"
        )
        warnings.warn_explicit(message, UserWarning, file, line)


def _describe(statement: syntax.Statement) -> tuple[int, bool, bool]:
    """Returns the line of a seed at the import or 0, whether a function in it has a seed, and whether it draws."""
    if not isinstance(statement.node, syntax.Definition):
        return _line_of_seed(syntax.walk_scope(statement.node)), False, False
    if _SEEDS.fullmatch(statement.node.name):
        return 0, False, False
    calls = [it for it in ast.walk(statement.node) if isinstance(it, ast.Call)]
    unseeded = [it for it in calls if not any(word.arg in ("seed", "random_state") for word in it.keywords)]
    return 0, bool(_line_of_seed(calls)), any(DRAWS.fullmatch(name) for it in unseeded for name in syntax.dotted(it))


def _line_of_seed(nodes: Iterable[ast.AST]) -> int:
    calls = [it for it in nodes if isinstance(it, ast.Call) and (it.args or it.keywords)]
    return next((it.lineno for it in calls if _SEEDS.fullmatch("".join(syntax.dotted(it)[-1:]))), 0)


def _in_loops(definition: Definition, is_repeated: bool = False) -> Iterator[bool]:
    """Returns whether each step is in a loop, in the order of `steps_of`."""
    repeated: dict[int | None, bool] = {None: is_repeated}
    for number, node in enumerate(definition["nodes"]):
        repeated[number] = repeated.get(node.get("parent")) or bool(node["kind"].keys() & {"for_each", "repeat"})
        if step := node["kind"].get("step"):
            if "workflow" in step["kind"]:
                yield from _in_loops(step["kind"]["workflow"]["definition"], repeated[number])
            yield repeated[number]
