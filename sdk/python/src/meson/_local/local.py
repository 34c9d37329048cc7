"""Runs a workflow in this process, for tests and debuggers.

Steps run one after the other. Each gets the same arguments as on an agent: results are stored and read again. The exception
of the last attempt is raised as it is, so that a debugger can stop at its line.
"""

from __future__ import annotations

import os
import sys
import time
from contextlib import contextmanager

from .. import MesonError
from .._graph import edges, parameters
from .._graph.checks import used_again
from . import differences, halving
from .attempts import Attempts
from .scope import ROUND, WORKFLOW, Known, part_of, resolve, text
from .world import World
from .._values import long, typed
from .._shipping import targets
from .._values.forms import ARRAY, FILE, TABLE, is_file
from .._values.encoding import Encoder, decode
from .._graph.flow import Call, ForEach, LoopVariable, Parallel, Recorded, Repeat, When, calls, flat, name_calls, parts_in
from .._runtime.functions import Function
from .._values.loops import combinations
from .._runtime.warning import warn_user
from .._graph.recording import record
from .._client.results import StepResult
from .._shipping.returned import chosen
from .._graph.steps import RESULT
from .._values.uploads import Uploads
from .._values.values import encode, with_content

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    from .._graph.flow import Part
    from .._client.results import Row
    from .._entry.workflows import Workflow


class LocalRun:
    """The results of a local run: `run["fit"].result`."""

    state = "succeeded"

    def __init__(self, results: dict[str, StepResult], result: object, world: World) -> None:
        self._results = results
        self._world = world
        self._result = result

    @property
    def result(self) -> Any:
        """What the workflow function has returned."""
        return decode(self._result)

    @property
    def aliases(self) -> dict[str, Any]:
        """The value of each alias at the end of the run."""
        return self._world.alias_values()

    def __repr__(self) -> str:
        return f"<local run with {', '.join(self._results)}>"

    def __getitem__(self, step: str) -> StepResult:
        if step not in self._results:
            raise KeyError(f"{step}; the steps are {', '.join(self._results)}")
        return self._results[step]


# Results can be paths in these folders. They are deleted when Python ends.
_files: list[Uploads] = []


def run(workflow: Workflow, given: dict[str, object], world: World) -> LocalRun:
    """Runs all steps of a workflow."""
    files = Uploads()
    declared, values = parameters.of(workflow, given, files)
    recorded = record(workflow, declared, files)
    _refuse_programs(recorded)
    parameters.declare(workflow, recorded.parameters, files)
    local = _Local(files, world)
    try:
        result = local.run_workflow(recorded, values)
    finally:
        if not files.is_empty():
            _files.append(files)
    results = {}
    looped = {call for part in parts_in(recorded.flow) if isinstance(part, ForEach) for call in calls(part)}
    for call in name_calls(recorded.flow):
        rows = local.rows.get(call, [])
        results[call.name] = StepResult(call.name, rows[-1]["state"] if rows else "skipped", call in looped, rows, decode, _logged)
    return LocalRun(results, result, world)


def _logged(rows: list[Row]) -> list[list[tuple[int, str, float]]]:
    return [row["logged"] for row in rows]


def _refuse_programs(recorded: Recorded) -> None:
    for call in calls(recorded.flow):
        if call.workflow:
            _refuse_programs(call.workflow)
        elif call.is_program and not (call.is_passing or call.is_external or call.run_locally or call.best_of or World.answers(call)) and call.fields["kind"] != "noop":
            raise MesonError(f"cannot run step {call.name}{call.place} with local(): it is not a function; use submit()")
        elif not call.is_program:
            targets.refuse_decorators_above(call.step)


class _Local:
    def __init__(self, files: Uploads, world: World) -> None:
        self.world = world
        self.rows: dict[Call, list[Row]] = {}
        self._files = files
        # The paths of `external`, which steps read in place.
        self._external: set[str] = set()
        # Whether a loop around the running step has `max_failures`.
        self._allows_failures = False
        # The newest search of each step with trials.
        self._searches: dict[Call, halving.Search] = {}
        self._warnings: list[str] = []
        self._differences = differences.Differences()

    def run_workflow(self, recorded: Recorded, values: dict[str, Any]) -> object:
        """Returns the result as JSON."""
        known: Known = {**self.world.run, **parameters.bound(recorded.workflow.name, recorded.parameters, values)}
        known[WORKFLOW] = recorded.workflow.name
        name_calls(recorded.flow)
        self.run(recorded.flow, known)
        return known[recorded.result][RESULT] if recorded.result else None

    def run(self, part: Part, known: Known) -> None:
        """Runs a part of the flow, and adds its results to `known`."""
        self._differences.report(part)
        self._run_part(part, known)

    def _run_part(self, part: Part, known: Known) -> None:
        if isinstance(part, Call):
            self._call(part, known)
        elif isinstance(part, Parallel) and part.join == "all":
            self._graph(edges.graph(part), known)
        elif isinstance(part, Parallel):
            self._race(part, known)
        elif isinstance(part, ForEach):
            self._for_each(part, known)
        elif isinstance(part, When):
            condition = self._condition(part.condition, known)
            _skip(part, known)
            branch = part if condition else part.otherwise
            self._sequence(branch.parts if branch else [], known)
        elif isinstance(part, Repeat):
            around = known.get(ROUND)
            try:
                self._repeat(part, known)
            finally:
                known[ROUND] = around
                for carried in part.carried:
                    known.pop(carried, None)
        else:
            self._sequence(part.parts, known)

    def _sequence(self, parts: list[Part], known: Known) -> None:
        failure: BaseException | None = None
        for part in flat(parts):
            _skip(part, known)
            if failure is None or edges.is_cleanup(part):
                error = self._try(part, known)
                failure = failure if error is None else error
        if failure is not None:
            raise failure

    def _graph(self, graph: edges.Graph, known: Known) -> None:
        errors: list[BaseException] = []
        started: set[int] = set()
        stopped: set[int] = set()
        for position, (part, after) in enumerate(zip(*graph)):
            _skip(part, known)
            if stopped.intersection(after):
                stopped.add(position)
            if edges.is_cleanup(part):
                may_start = not started.isdisjoint(after) or not (after or errors)
            else:
                # If a loop allows the failure, later steps can read the results of the other parts.
                is_over = any(not (self._allows_failures and isinstance(it, Exception)) for it in errors)
                may_start = position not in stopped and not is_over
            if may_start:
                started.add(position)
                error = self._try(part, known)
                if error is not None:
                    errors.append(error)
                    stopped.add(position)
        if errors:
            raise errors[0] if isinstance(errors[-1], Exception) else errors[-1]

    def _try(self, part: Part, known: Known) -> BaseException | None:
        """Runs a part, and returns its exception. That of a cleanup step is only printed."""
        try:
            self._run_part(part, known)
        except BaseException as error:
            if not (edges.is_cleanup(part) and isinstance(error, Exception)):
                return error
            print(f"a cleanup step failed: {type(error).__name__}: {error}", file=sys.stderr)
        return None

    def _race(self, part: Parallel, known: Known) -> None:
        ended: Known = {}
        errors = []
        for branch in part.parts:
            inner = dict(known)
            try:
                self._run_part(branch, inner)
            except Exception as error:
                errors.append(error)
                continue
            ended.update({call: inner[call] for call in calls(branch)})
            break
        if errors and not ended:
            raise errors[0]
        _skip(part, known)
        known.update(ended)

    def _for_each(self, loop: ForEach, known: Known) -> None:
        lists = []
        for variable, values in loop.over:
            items = typed.items(resolve(values, known))
            if is_file(items) and items[FILE].endswith(ARRAY):
                items = [part_of(items, index) for index in range(len(decode(items)))]
            if not isinstance(items, list):
                raise MesonError(
                    f"cannot loop over {variable.description}: it has the value {items!r}, which is not a list"
                )
            lists.append(items)
        steps = [call for part in loop.parts for call in calls(part)]
        iterations: list[Known] = []
        errors = []
        rounds = combinations(lists, loop.zip)
        if steps and "search" in steps[0].fields:
            return self._search(loop, steps[0], rounds, known)
        around = self._allows_failures
        for items in rounds:
            self._allows_failures = around or loop.max_failures > 0
            inner = dict(known)
            inner.update(zip((variable for variable, _ in loop.over), items))
            try:
                self._sequence(loop.parts, inner)
            except Exception as error:
                errors.append(error)
                if _are_too_many(len(errors), loop, len(rounds)):
                    raise
            finally:
                self._allows_failures = around
            iterations.append(inner)
        for call in steps:
            results = [inner.get(call, {}) for inner in iterations]
            known[call] = {name: [result.get(name) for result in results] for name in call.outputs}

    def _search(self, loop: ForEach, call: Call, rounds: list[tuple[Any, ...]], known: Known) -> None:
        variables = [variable for variable, _ in loop.over]
        params = [{it.name: value for it, value in zip(variables, items)} for items in rounds]
        search = self._searches[call] = halving.Search(call.fields["search"], params)
        rows: dict[int, Row] = {}
        for trial in search.order():
            inner = {**known, **dict(zip(variables, rounds[trial.number]))}
            try:
                self._call(call, inner, trial)
                search.finish(trial, inner[call])
            except halving.Paused:
                self.rows[call][-1]["state"] = "skipped"
            except Exception:
                self.rows[call][-1]["state"] = "failed"
                if _are_too_many(sum(row["state"] == "failed" for row in rows.values()) + 1, loop, len(rounds)):
                    raise
            rows[trial.number] = self.rows[call].pop()
            rows[trial.number]["score"] = trial.score
        for trial in search.trials:
            trial.close()
        self.rows.setdefault(call, []).extend(rows.values())
        known[call] = {name: [(it.outputs or {}).get(name) for it in search.trials] for name in call.outputs}

    def _repeat(self, loop: Repeat, known: Known) -> None:
        steps = [call for part in loop.parts for call in calls(part)]
        before = {call: len(self.rows.get(call, [])) for call in steps}
        for number in range(1, loop.max_rounds + 1):
            which = "first" if number == 1 else "next"
            known.update({carried: resolve(carried.arguments[which], known) for carried in loop.carried})
            for call in steps:
                # Only the results of the last round count.
                del self.rows.get(call, [])[before[call] :]
            known[loop.number] = known[ROUND] = number
            self._sequence(loop.parts, known)
            if self._condition(loop.condition, known):
                return
        raise MesonError(
            f"the condition of repeat() is still false after {loop.max_rounds} rounds; increase max_rounds"
        )

    def _condition(self, value: object, known: Known) -> bool:
        result = typed.plain(resolve(value, known))
        if not isinstance(result, bool):
            raise MesonError(f"cannot use {value!r} as a condition: it has the value {result!r}; return True or False")
        return result

    def _call(self, call: Call, known: Known, trial: halving.Trial | None = None) -> None:
        arguments = resolve(call.arguments, known)
        with self.recorded(call, known, trial) as (row, attempts):
            if inner := call.workflow:
                row["outputs"] = attempts.run(call, lambda: dict.fromkeys(call.outputs, self.run_workflow(inner, arguments)))
            elif call.best_of:
                row["outputs"] = self._searches[call.best_of].result()
            elif call.is_external:
                row["outputs"] = {"data": self._in_place(call, known)}
            elif World.answers(call):
                row["outputs"] = self.world.answer(call, arguments, known)
            elif call.run_locally:
                row["outputs"] = call.run_locally(arguments, self._files)
            elif call.run_dynamic:
                row["outputs"] = call.run_dynamic(arguments, self.world)
            elif call.is_program:
                row["outputs"] = {name: chosen(arguments) for name in call.outputs}
            else:
                row["outputs"] = self._function(call, arguments, known, attempts)

    @contextmanager
    def recorded(self, call: Call, known: Known, trial: halving.Trial | None = None) -> Iterator[tuple[Row, Attempts]]:
        """Adds the row of an iteration. The block sets its outputs."""
        items = {source.name: value for source, value in known.items() if isinstance(source, LoopVariable)}
        attempts = trial or Attempts()
        row: Row = {"items": items, "outputs": {}, "state": "failed", "error": None, "seconds": None, "logged": []}
        self.rows.setdefault(call, []).append(row)
        started = time.perf_counter()
        try:
            yield row, attempts
        except Exception as error:
            row["error"] = f"{type(error).__name__}: {error}"
            raise
        finally:
            row["logged"] = attempts.values
            if not (trial and trial.is_paused):
                attempts.close()
        row["state"], row["seconds"] = "succeeded", time.perf_counter() - started
        known[call] = row["outputs"]

    def _in_place(self, call: Call, known: Known) -> dict[str, str]:
        url = text(call.fields.get("inputs", call.arguments)["url"], call, known)
        if "://" in url:
            raise MesonError(f"cannot read {url} with local(): it has no client for buckets; use submit(), or a path")
        if not os.path.isabs(url):
            raise MesonError(f"cannot read {url}: it must be the absolute path of a file or folder")
        if not os.path.exists(url):
            raise MesonError(f"cannot read {url}: it does not exist, and local() does not wait")
        marker = call.fields["kind"]["command"]["external"].get("marker")
        if marker and not os.path.exists(os.path.join(url, marker)):
            raise MesonError(f"cannot read {url}: it has no {marker}, and local() does not wait")
        self._external.add(url)
        return {FILE: url}

    def _function(self, call: Call, arguments: dict[str, Any], known: Known, attempts: Attempts) -> dict[str, Any]:
        env = self.variables(call, known)

        def attempt() -> dict[str, Any]:
            with attempts.as_step(call, env), self.calling(call, arguments) as (function, given, outputs):
                return outputs(function.call(*given))

        outputs = attempts.run(call, attempt)
        self.show_warnings()
        return outputs

    def variables(self, call: Call, known: Known) -> dict[str, str]:
        return {name: text(value, call, known) for name, value in call.fields.get("env", {}).items()}

    def show_warnings(self) -> None:
        """A filter can turn a warning into an exception, which must not fail an attempt."""
        while self._warnings:
            warn_user(self._warnings.pop())

    @contextmanager
    def calling(self, call: Call, arguments: dict[str, Any]) -> Iterator[tuple[Function, Any, Callable[[object], dict[str, Any]]]]:
        """Yields the function of a step, its arguments, and a function that returns the outputs for its result."""
        step = call.step
        target = targets.locate(step)
        function = Function(step.__name__, target.value if target else step, {"value": step.returns_value, **call.options})
        # A step on an agent has its own copy of each file.
        given = function.read(self._copied(arguments))
        lost_changes = function.watch(arguments, *given, used_again.text(call))

        def outputs(result: object) -> dict[str, Any]:
            self._warnings += filter(None, [lost_changes(result)])
            try:
                values = function.outputs(result, list(call.outputs), lambda name: False)
                values.update({it["name"]: with_content(values[it["name"]]) for it in call.fields.get("produces", ())})
                encoders = {name: Encoder(name, self._files.new_path, keeps_types=True) for name in values}
                encoded = {name: encode(encoders[name], name, it, function.is_exact) for name, it in values.items()}
            except MesonError as error:
                raise MesonError(f"{step.__name__}(){call.place}: {error}") from None
            # The next step may write a file with the same name.
            copied: dict[str, Any] = self._copied(encoded)
            return copied

        try:
            yield function, given, outputs
        except SystemExit as exit:
            raise MesonError(f"{step.__name__}() has called sys.exit({exit.code!r})") from exit

    def _copied(self, value: Any) -> Any:
        """Returns JSON with copies of the files of the user."""
        if is_file(value):
            if value[FILE] in self._external:
                return value
            if value[FILE].endswith((ARRAY, TABLE, ".pickle")) and self._files.has(value[FILE]):
                return value
            copy = self._files.new_path(os.path.basename(value[FILE]))
            long.copy(value[FILE], copy)
            return {**value, FILE: copy}
        if isinstance(value, dict):
            return {key: self._copied(item) for key, item in value.items()}
        return [self._copied(item) for item in value] if isinstance(value, list) else value


def _are_too_many(failures: int, loop: ForEach, iterations: int) -> bool:
    # The small number allows for rounding errors: 0.58 * 50 is less than 29.
    return failures > loop.max_failures * iterations + 1e-9


def _skip(part: Part, known: Known) -> None:
    """Marks the steps of a part as skipped, until they run."""
    for call in calls(part):
        known[call] = dict.fromkeys(call.outputs)
