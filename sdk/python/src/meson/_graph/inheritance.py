"""Gives each `Script` the files of the scripts that it waits for, as two inputs.

crates/executor/src/task/workdir/earlier.rs applies them. `_dynamic.inheritance` does the same for dynamic calls.
"""

from __future__ import annotations

import json
import math
import warnings
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

from .._shipping.project import is_script
from .templates import _MAX_EXPRESSION, literal
from .workdir import is_in_place

FILES, ORDER = "earlier_files", "earlier_order"
# A field of a script's step until `connect` removes it: the paths for which `data` names a value of the run.
CHOSEN = "(chosen)"
MAX_SCRIPTS = 100
_MAX_ITERATIONS = 1_000
REMEDY = "pass the files that it needs in `data`, and set inherit=False"
OWN_FOLDERS = "give each trial its own folder with {trial}, pass `best.trial`, and set inherit=False"
SAME_MODE = "run all in place or all in copies, or set inherit=False"
# See `graph` in `lowering`.
GraphOf = Callable[[int], list[tuple[int, list[int]]]]


@dataclass(frozen=True)
class Earlier:
    """A script that others wait for. `number` increases in the order of the program."""

    number: int
    step: str
    # The numbers of all scripts that it has waited for, and of the `for_each` loops around it.
    after: frozenset[int]
    loops: tuple[int, ...] = ()


def order(scripts: Sequence[Earlier], chosen: Sequence[str], around: Collection[int] = ()) -> str:
    """Returns the input `ORDER` for a script in the loops `around`. Other steps of the workflow do not change it."""
    ended = [*dict.fromkeys(loop for it in scripts for loop in it.loops if loop not in around)]
    described = [
        {
            "step": it.step,
            "after": sum(1 << at for at, other in enumerate(scripts) if other.number in it.after),
            "loops": [ended.index(loop) for loop in it.loops if loop in ended],
        }
        for it in scripts
    ]
    return json.dumps({"scripts": described, "chosen": chosen}, separators=(",", ":"))


def hands_on(step: dict[str, Any]) -> bool:
    return is_script(step) and "files" in step.get("outputs", ())


def connect(nodes: list[dict[str, Any]], graph: GraphOf) -> None:
    """Adds the inputs to the nodes of a definition. Warns where a script does not get what it would in a shell."""
    if _has_scripts(nodes):
        walk = _Walk(nodes, graph)
        walk.visit(0, frozenset(), (), False)
        for lack, step in walk.lacks.items():
            warnings.warn(f"step {step} does not get the files of {lack}", stacklevel=1)


def _has_scripts(nodes: list[dict[str, Any]]) -> bool:
    steps = [it["kind"]["step"] for it in nodes if "step" in it["kind"]]
    return any(is_script(it) or _calls_scripts(it) for it in steps)


def _calls_scripts(step: dict[str, Any]) -> bool:
    called = step["kind"].get("workflow") if isinstance(step["kind"], dict) else None
    return called is not None and _has_scripts(called["definition"].get("nodes", []))


class _Walk:
    def __init__(self, nodes: list[dict[str, Any]], graph: GraphOf) -> None:
        self._nodes, self._graph = nodes, graph
        self._scripts: dict[int, Earlier] = {}
        # The steps whose files no script gets, with their descriptions.
        self._hidden: dict[int, str] = {}
        self._searches: dict[str, int] = {}
        self._in_place: set[int] = set()
        self._placed_searches: set[int] = set()
        self._lengths: dict[int, int] = {}
        # The first step for each warning.
        self.lacks: dict[str, str] = {}

    def visit(self, number: int, before: frozenset[int], loops: tuple[int, ...], repeats: bool) -> frozenset[int]:
        """Returns the scripts that have ended after a node, if those in `before` have ended at its start."""
        ((kind, fields),) = self._nodes[number]["kind"].items()
        if kind == "step":
            return self._step(number, fields, before, loops, repeats)
        if kind == "sequence":
            for child in fields:
                before = self.visit(child, before, loops, repeats)
            return before
        if graph := self._graph(number):
            ends: list[frozenset[int]] = []
            for child, after in graph:
                ends.append(self.visit(child, before.union(*(ends[it] for it in after)), loops, repeats))
            return before.union(*ends)
        if kind == "for_each":
            lengths = [len(values.get("literal", [None])) for _, values in fields["over"]]
            self._lengths[number] = max(lengths) if fields.get("zip") else math.prod(lengths)
            loops = (*loops, number)
        children = fields.get("branches") or filter(None, map(fields.get, ("body", "then", "otherwise")))
        return before.union(*(self.visit(it, before, loops, repeats or kind == "repeat") for it in children))

    def _step(
        self, number: int, step: dict[str, Any], before: frozenset[int], loops: tuple[int, ...], repeats: bool
    ) -> frozenset[int]:
        name, chosen = step["name"], step.pop(CHOSEN, None)
        if is_in_place(step):
            if chosen is not None and before - self._in_place:
                self.lacks.setdefault(f"earlier scripts in copies; {SAME_MODE}", name)
            if chosen is not None and before & self._placed_searches:
                self.lacks.setdefault(f"the best trial, but of the last one that has written them; {OWN_FOLDERS}", name)
            self._in_place.add(number)
            if "search" in step:
                self._placed_searches.add(number)
                self._searches[name] = number
                self._hidden.update({} if hands_on(step) else {number: f"step {name}, which runs in place"})
                return before | {number}
            if not hands_on(step):
                self._hidden[number] = f"step {name}, which runs in place without `keep`"
                return before | {number}
        elif chosen is not None:
            if repeats:
                self.lacks.setdefault(f"earlier rounds; use `while` in a dynamic workflow, or {REMEDY}", name)
            self._give(step, before, loops, chosen)
        searched = step["inputs"]["of"][3:-2].strip() if step["kind"] == {"builtin": "best_trial"} else ""
        is_best = searched in self._searches
        if is_best and self._searches[searched] in self._in_place:
            self._in_place.add(number)
            is_best = self._searches[searched] not in self._hidden
        if _calls_scripts(step):
            self._hidden[number] = f"the workflow {name}"
            if before:
                self.lacks.setdefault("its caller's scripts; pass them as parameters, or call a plain function", name)
        elif hands_on(step) and "search" in step:
            self._searches[name] = number
            return before
        elif hands_on(step) or is_best:
            self._scripts[number] = Earlier(number, name, before, loops)
        else:
            return before
        return before | {number}

    def _give(self, step: dict[str, Any], before: frozenset[int], loops: tuple[int, ...], chosen: list[str]) -> None:
        scripts = [self._scripts[it] for it in sorted(before) if it in self._scripts]
        lacks = [self._hidden[it] for it in before if it in self._hidden]
        iterations = sum(math.prod(self._lengths[loop] for loop in it.loops if loop not in loops) for it in scripts)
        files = ",".join(f"steps[{json.dumps(it.step)}].files" for it in scripts)
        if scripts and step.get("cleanup"):
            # A retry would repeat each step whose output a cleanup gets.
            lacks.append("earlier scripts, because it is a cleanup")
        elif len(scripts) > MAX_SCRIPTS or iterations > _MAX_ITERATIONS or len(files) + 4 > _MAX_EXPRESSION:
            lacks.append("earlier scripts, because they are too many")
        elif scripts:
            given = {FILES: f"${{{{ [{files}] }}}}", ORDER: literal(order(scripts, chosen, loops))}
            step["inputs"] = {**step.get("inputs", {}), **given}
        for lack in lacks:
            self.lacks.setdefault(f"{lack}; {REMEDY}", step["name"])
