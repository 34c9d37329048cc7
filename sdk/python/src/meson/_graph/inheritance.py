"""Gives each `Script` the files of the scripts that it waits for, as two inputs.

crates/executor/src/task/workdir/earlier.rs applies them. `_dynamic.inheritance` does the same for dynamic calls.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any, NoReturn

from .. import MesonError
from .._shipping.project import is_script
from . import flow
from .flow import Call
from .placeholders import placeholders_in, source_of
from .templates import _MAX_EXPRESSION, literal
from .workdir import is_in_place

FILES, ORDER = "earlier_files", "earlier_order"
# A field of a script's step until `connect` removes it: the paths for which `data` names a value of the run.
CHOSEN = "(chosen)"
MAX_SCRIPTS = 100
REMEDY = "pass the files that it needs in `data`, and set inherit=False"
_OWN_FOLDERS = "give each trial its own folder with {trial} and pass `best.trial`, or set inherit=False"
_ONE_WORKFLOW = "remove @workflow from the called function, or pass the files as values and set inherit=False"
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


def connect(nodes: list[dict[str, Any]], parts: Sequence[flow.Part], graph: GraphOf) -> None:
    """Adds the inputs to the nodes of a definition. `parts` has the part of the flow for each node.

    Raises:
        MesonError: A script would lack files that it has in a shell.
    """
    if any(_scripts_of(it) for it in parts if isinstance(it, Call)):
        _Walk(nodes, parts, graph).visit(0, frozenset(), (), False)


def _scripts_of(call: Call) -> list[Call]:
    """Returns the script itself, or those of a called graph."""
    if call.workflow:
        return [script for it in flow.calls(call.workflow.flow) for script in _scripts_of(it)]
    return [call] if is_script(call.fields) else []


def _refuse(call: Call, lack: str) -> NoReturn:
    raise MesonError(f"cannot run step {call.name}{call.place}: it would not get the files of {lack}")


class _Walk:
    def __init__(self, nodes: list[dict[str, Any]], parts: Sequence[flow.Part], graph: GraphOf) -> None:
        self._nodes, self._graph = nodes, graph
        self._calls = {number: it for number, it in enumerate(parts) if isinstance(it, Call)}
        self._scripts: dict[int, Earlier] = {}
        # The steps whose files no copy gets, each with its description and the remedy.
        self._hidden: dict[int, str] = {}
        self._in_place: set[int] = set()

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
        loops = (*loops, number) if kind == "for_each" else loops
        repeats |= kind == "repeat" and fields["max_rounds"] > 1
        children = fields.get("branches") or filter(None, map(fields.get, ("body", "then", "otherwise")))
        return before.union(*(self.visit(it, before, loops, repeats) for it in children))

    def _step(
        self, number: int, step: dict[str, Any], before: frozenset[int], loops: tuple[int, ...], repeats: bool
    ) -> frozenset[int]:
        call, chosen = self._calls[number], step.pop(CHOSEN, None)
        scripts = _scripts_of(call.best_of or call)
        for script in scripts if not call.best_of else ():
            if CHOSEN in script.fields:
                self._check(script, call, before, repeats)
        if chosen is not None and not is_in_place(step):
            self._give(call, step, before, loops, chosen)
        # The files of a search are those of its step `best_trial`.
        if not scripts or "search" in step:
            return before
        if all(is_in_place(it.fields) for it in scripts):
            self._in_place.add(number)
        if not call.workflow and hands_on(scripts[0].fields):
            self._scripts[number] = Earlier(number, step["name"], before, loops)
        elif number in self._in_place:
            self._hidden[number] = f"step {(call.best_of or call).name}, which runs in place; {SAME_MODE}"
        elif any(hands_on(it.fields) for it in scripts):
            self._hidden[number] = f"the workflow {call.name}; {_ONE_WORKFLOW}"
        else:
            return before
        return before | {number}

    def _check(self, script: Call, call: Call, before: frozenset[int], repeats: bool) -> None:
        """`call` is the script itself, or the call of its workflow."""
        if is_in_place(script.fields):
            if before - self._in_place:
                _refuse(script, f"earlier scripts in copies; {SAME_MODE}")
            # After a search, the folder has the files of the last trial.
            last = self._calls[max(before)] if before else None
            if last and last.best_of and not self._uses(call, last):
                _refuse(script, f"the best trial, but of the last one; {_OWN_FOLDERS}")
        elif repeats:
            _refuse(script, f"earlier rounds; use `while` in a dynamic workflow, or {REMEDY}")
        elif call.workflow and before:
            _refuse(script, f"its caller's scripts; {_ONE_WORKFLOW}")
        elif hidden := before & self._hidden.keys():
            _refuse(script, self._hidden[min(hidden)])

    def _uses(self, call: Call, earlier: Call) -> bool:
        """Returns whether a value of the earlier step reaches the call, also through other steps."""
        reached = {earlier}
        for it in self._calls.values():
            if reached.intersection(map(source_of, placeholders_in([flow.uses(it), *map(flow.uses, it.blocks)]))):
                reached.add(it)
        return call in reached

    def _give(
        self, call: Call, step: dict[str, Any], before: frozenset[int], loops: tuple[int, ...], chosen: list[str]
    ) -> None:
        scripts = [self._scripts[it] for it in sorted(before)]
        files = ",".join(f"steps[{json.dumps(it.step)}].files" for it in scripts)
        if len(scripts) > MAX_SCRIPTS or len(files) + 4 > _MAX_EXPRESSION:
            _refuse(call, f"so many earlier scripts; run them with `map`, or {REMEDY}")
        if scripts:
            given = {FILES: f"${{{{ [{files}] }}}}", ORDER: literal(order(scripts, chosen, loops))}
            step["inputs"] = {**step.get("inputs", {}), **given}
