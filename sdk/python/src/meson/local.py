"""Runs a workflow in this process, for tests and debuggers.

Steps run one after the other. Each gets the same arguments as on an agent: results are stored and read again. An exception
is raised as it is, so that a debugger can stop at its line.
"""

from __future__ import annotations

import os
import re
import sys
import time
from contextlib import contextmanager
from datetime import datetime, timezone

from . import MesonError
from ._graph import edges, parameters
from ._local import halving
from ._values import long
from ._shipping import targets
from ._runtime import training
from ._values.forms import ARRAY, FILE, FLOAT, OBJECT, PART, TABLE, is_file
from ._values.encoding import Encoder, decode
from .flow import Call, ForEach, LoopVariable, Parallel, Parameter, Recorded, Repeat, When, calls, flat, name_calls, parts_in
from ._runtime.functions import Function
from ._values.loops import combinations
from .placeholders import RUN_ID, SCHEDULED, Computed, Placeholder, Source, Text, keys_of, source_of
from ._graph.recording import record
from .results import StepResult
from .returned import chosen
from .steps import RESULT
from ._values.uploads import Uploads
from .values import encode

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from .flow import Part
    from .results import Row
    from .workflows import Workflow

    # The values of parameters and loop variables, and the outputs of steps.
    Known = dict[Source, Any]


class LocalRun:
    """The results of a local run: `run["fit"].result`."""

    state = "succeeded"

    def __init__(self, results: dict[str, StepResult], result: object) -> None:
        self._results = results
        self._result = result

    @property
    def result(self) -> Any:
        """What the workflow function has returned."""
        return decode(self._result)

    def __repr__(self) -> str:
        return f"<local run with {', '.join(self._results)}>"

    def __getitem__(self, step: str) -> StepResult:
        if step not in self._results:
            raise KeyError(f"{step}; the steps are {', '.join(self._results)}")
        return self._results[step]


# Results can be paths in these folders. They are deleted when Python ends.
_files: list[Uploads] = []


def run(workflow: Workflow, given: dict[str, object]) -> LocalRun:
    """Runs all steps of a workflow."""
    files = Uploads()
    declared, values = parameters.of(workflow, given, files)
    recorded = record(workflow, declared, files)
    _refuse_programs(recorded)
    local = _Local(files)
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
    return LocalRun(results, result)


def _logged(rows: list[Row]) -> list[list[tuple[int, str, float]]]:
    return [row["logged"] for row in rows]


def _refuse_programs(recorded: Recorded) -> None:
    for call in calls(recorded.flow):
        if call.workflow:
            _refuse_programs(call.workflow)
        elif call.is_program and not (call.is_passing or call.is_external or call.run_locally or call.best_of) and call.fields["kind"] != "noop":
            raise MesonError(f"cannot run step {call.name}{call.place} with local(): it is not a function; use submit()")


class _Local:
    def __init__(self, files: Uploads) -> None:
        self.rows: dict[Call, list[Row]] = {}
        self._files = files
        # The paths of `external`, which steps read in place.
        self._external: set[str] = set()
        # Whether a loop around the running step has `max_failures`.
        self._allows_failures = False
        # The newest search of each step with trials.
        self._searches: dict[Call, halving.Search] = {}
        now = datetime.now(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        self._run: Known = {RUN_ID: "local", SCHEDULED: {OBJECT: {"type": "datetime", "value": now}}}

    def run_workflow(self, recorded: Recorded, values: dict[str, Any]) -> object:
        """Returns the result as JSON."""
        known: Known = {**self._run, **parameters.bound(recorded.workflow.name, recorded.parameters, values)}
        self.run(recorded.flow, known)
        return known[recorded.result][RESULT] if recorded.result else None

    def run(self, part: Part, known: Known) -> None:
        """Runs a part of the flow, and adds its results to `known`."""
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
            self._repeat(part, known)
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
            self.run(part, known)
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
                self.run(branch, inner)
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
            items = _resolve(values, known)
            if is_file(items) and items[FILE].endswith(ARRAY):
                items = [_part(items, index) for index in range(len(decode(items)))]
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
                if len(errors) > loop.max_failures * len(rounds):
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
                if sum(row["state"] == "failed" for row in rows.values()) + 1 > loop.max_failures * len(rounds):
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
            known.update({carried: _resolve(carried.arguments[which], known) for carried in loop.carried})
            for call in steps:
                # Only the results of the last round count.
                del self.rows.get(call, [])[before[call] :]
            known[loop.number] = number
            self._sequence(loop.parts, known)
            if self._condition(loop.condition, known):
                return
        raise MesonError(
            f"the condition of repeat() is still false after {loop.max_rounds} rounds; increase max_rounds"
        )

    def _condition(self, value: object, known: Known) -> bool:
        result = _resolve(value, known)
        if not isinstance(result, bool):
            raise MesonError(f"cannot use {value!r} as a condition: it has the value {result!r}; return True or False")
        return result

    def _call(self, call: Call, known: Known, trial: halving.Trial | None = None) -> None:
        arguments = _resolve(call.arguments, known)
        items = {source.name: value for source, value in known.items() if isinstance(source, LoopVariable)}
        attempt = trial or training.Attempt()
        row: Row = {"items": items, "outputs": {}, "state": "failed", "error": None, "seconds": None, "logged": attempt.values}
        self.rows.setdefault(call, []).append(row)
        started = time.perf_counter()
        try:
            if call.workflow:
                row["outputs"] = dict.fromkeys(call.outputs, self.run_workflow(call.workflow, arguments))
            elif call.best_of:
                row["outputs"] = self._searches[call.best_of].result()
            elif call.is_external:
                row["outputs"] = {"data": self._in_place(_text(call.arguments["url"], known))}
            elif call.run_locally:
                row["outputs"] = call.run_locally(arguments, self._files)
            elif call.is_program:
                row["outputs"] = {name: chosen(arguments) for name in call.outputs}
            else:
                with _as_step(call, known, attempt):
                    row["outputs"] = self._outputs(call, arguments)
        except Exception as error:
            row["error"] = f"{type(error).__name__}: {error}"
            raise
        attempt.close()
        row["state"], row["seconds"] = "succeeded", time.perf_counter() - started
        known[call] = row["outputs"]

    def _in_place(self, url: str) -> dict[str, str]:
        if "://" in url:
            raise MesonError(f"cannot read {url} with local(): it has no client for buckets; use submit(), or a path")
        if not os.path.isabs(url) or not os.path.exists(url):
            raise MesonError(f"cannot read {url}: it must be the absolute path of a file or folder")
        self._external.add(url)
        return {FILE: url}

    def _outputs(self, call: Call, arguments: dict[str, Any]) -> dict[str, Any]:
        step = call.step
        target = targets.locate(step)
        function = Function(step.__name__, target.value if target else step, {**call.options, "value": step.returns_value})
        # A step on an agent has its own copy of each file.
        positional, named = function.read(self._copied(arguments))
        try:
            result = function.call(positional, named)
        except SystemExit as exit:
            raise MesonError(f"{step.__name__}() has called sys.exit({exit.code!r})") from exit
        try:
            outputs = function.outputs(result, list(call.outputs), lambda name: False)
            encoded = {name: encode(Encoder(name, self._files.new_path), name, it) for name, it in outputs.items()}
        except MesonError as error:
            raise MesonError(f"{step.__name__}(){call.place}: {error}") from None
        # The next step may write a file with the same name.
        copied: dict[str, Any] = self._copied(encoded)
        return copied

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


@contextmanager
def _as_step(call: Call, known: Known, attempt: training.Attempt) -> Iterator[None]:
    """Gives a function the command line and the variables that it has on an agent, and restores its folder."""
    variables = {name: _text(value, known) for name, value in call.fields.get("env", {}).items()}
    argv, folder, before = sys.argv, os.getcwd(), {name: os.environ.get(name) for name in variables}
    sys.argv = argv[:1]
    os.environ.update(variables)
    training.local_attempts.append(attempt)
    try:
        yield
    finally:
        training.local_attempts.pop()
        sys.argv = argv
        os.chdir(folder)
        for name, value in before.items():
            os.environ.pop(name, None)
            os.environ.update({} if value is None else {name: value})


def _text(value: object, known: Known) -> str:
    """Returns the value of a variable. Of the expressions in `${{ … }}`, it knows parameters and loop variables."""
    if isinstance(value, Text):
        return "".join(_text(part, known) for part in value.parts)
    if isinstance(value, Placeholder):
        found = _resolve(value, known)
        found = found[OBJECT]["value"] if source_of(value) is SCHEDULED else found[FILE] if is_file(found) else found
        return found if isinstance(found, str) else "" if found is None else long.to_text(found)
    sources = {it.expression(): it for it in known if isinstance(it, (Parameter, LoopVariable)) or it is RUN_ID}
    sources[SCHEDULED.name] = SCHEDULED

    def replace(match: re.Match[str]) -> str:
        return _text(Placeholder(sources[match[1]]), known) if match[1] in sources else match[0]

    return re.sub(r"(?<!\$)\$\{\{\s*([\w.]+)\s*\}\}", replace, str(value)).replace("$${{", "${{")


def _skip(part: Part, known: Known) -> None:
    """Marks the steps of a part as skipped, until they run."""
    for call in calls(part):
        known[call] = dict.fromkeys(call.outputs)


def _part(value: Any, key: Any) -> Any:
    if is_file(value) and value[FILE].endswith((ARRAY, TABLE)):
        pointer = str(key).replace("~", "~0").replace("/", "~1")
        return {FILE: value[FILE], PART: f"{value.get(PART, '')}/{pointer}"}
    if not isinstance(value, dict if isinstance(key, str) else list) or is_file(value):
        raise MesonError(f"cannot take [{key!r}] of {str(value)[:80]}; take the part in a step")
    return value[key]


def _resolve(value: object, known: Known) -> Any:
    """Replaces placeholders by their values."""
    if isinstance(value, Placeholder):
        source = source_of(value)
        if isinstance(source, Computed):
            operands = _resolve(source.operands, known)
            return source.compute(*(float(it[FLOAT]) if isinstance(it, dict) and FLOAT in it else it for it in operands))
        result = known[source]
        for key in keys_of(value):
            result = _part(result, key)
        return result
    if isinstance(value, list):
        return [_resolve(item, known) for item in value]
    if isinstance(value, dict):
        return {key: _resolve(item, known) for key, item in value.items()}
    return value
