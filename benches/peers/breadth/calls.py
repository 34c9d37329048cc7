"""Probes for the package `meson`. An argument of a function gets the value `world[name]`."""

import contextlib
import inspect
import os
from collections.abc import Callable
from functools import partial

import flows
from probe import ONE, WHOLE, Probe, check_coverage
from world import World

import meson
from meson import Run
from meson._client.results import StepResult
from meson._client.run_list import RunList

# The name of a probe, the public names that it covers, its limit, and its function.
Call = tuple[str, str, int, Callable[..., object]]
READS: list[Call] = [
    ("Run(short id)", "Run", ONE, lambda short: Run(short)),
    ("Run.state, url", "Run.state Run.url", ONE, lambda one: repr(Run(one))),
    ("Run.result", "Run.result", ONE, lambda one: Run(one).result),
    ("Run.result of files", "", WHOLE, lambda big: Run(big).result),
    ("Run.wait of an ended loop", "Run.wait", WHOLE, lambda loop: Run(loop).wait()),
    ("Run.params", "Run.params", WHOLE, lambda heavy: Run(heavy).params),
    ("Run.logs of a small run", "Run.logs", ONE, lambda one: Run(one).logs()),
    ("Run.logs of a loop", "", WHOLE, lambda loop: Run(loop).logs()),
    ("Run.logs of many steps", "", WHOLE, lambda wide: Run(wide).logs()),
    ("Run.logs of a long log", "", WHOLE, lambda big: Run(big).logs()),
    ("Run.checkpoint", "Run.checkpoint", WHOLE, lambda crashed: Run(crashed).checkpoint("train")),
    ("run[step].outputs", "StepResult.outputs", WHOLE, lambda loop: Run(loop)["fit"].outputs),
    ("run[step].error", "StepResult.error", WHOLE, lambda loop: Run(loop)["fit"].error),
    ("run[step].table", "StepResult.rows StepResult.table", WHOLE, lambda loop: Run(loop)["fit"].table()),
    ("run[step].metrics of a loop", "StepResult.metrics", WHOLE, lambda loop: Run(loop)["fit"].metrics()),
    ("run[step].metrics of a long curve", "", WHOLE, lambda big: Run(big)["train"].metrics()),
    ("list_runs(limit=5).table", "RunList.table", ONE, lambda many: meson.list_runs(many, limit=5).table()),
    ("list_runs", "list_runs", WHOLE, lambda: meson.list_runs()),
    ("list_runs().rows", "RunList.rows", WHOLE, lambda many: meson.list_runs(many).rows()),
    ("alias", "alias", ONE, lambda: meson.alias("little@best")),
    ("definition of many steps", "Workflow.definition", WHOLE, lambda steps: flows.chain(steps).definition()),
    ("local of a loop", "Workflow.local", WHOLE, lambda rows: flows.loop.local(xs=[*range(rows)])),
]
CHANGES: list[Call] = [
    ("submit of a function", "step workflow Workflow.submit", ONE, lambda: flows.small.submit().result),
    ("submit of a name", "submit", ONE, lambda: meson.submit("small").result),
    ("submit with a long list", "", WHOLE, lambda ids: flows.small.submit(ids=[*range(ids)]).result),
    ("deploy", "Workflow.deploy", ONE, lambda: flows.promotion.deploy()),
    ("Run.cancel", "Run.cancel", ONE, lambda waiting: Run(waiting).cancel()),
    ("Run.retry", "Run.retry", ONE, lambda finished: Run(finished).retry("fit").wait()),
    ("Run.promote", "Run.promote", ONE, lambda one, new: Run(one).promote(f"{new}@best")),
    ("promote in a run", "promote", ONE, lambda: flows.promotion.submit().wait()),
    ("map", "Step.map Step.partial", WHOLE, lambda batch: flows.loop.submit(xs=[*range(batch)]).wait()),
    ("batches, concat", "batches concat", WHOLE, lambda ids: flows.gather.submit(xs=[*range(ids // 20)]).result),
    ("search", "Step.search integers", WHOLE, lambda batch: flows.search(batch).submit().wait()),
    ("a chain of steps", "Step.with_options", WHOLE, lambda steps: flows.chain(steps).submit().wait()),
    (
        "futures with as_completed",
        "start as_completed Step.start Future.result Future.cancel",
        WHOLE,
        lambda calls: flows.futures.submit(count=calls).result,
    ),
    (
        "futures with as_completed and from_run",
        "Workflow.with_options",
        WHOLE,
        lambda calls, dynamic: flows.futures.with_options(from_run=dynamic).submit(count=calls).result,
    ),
    ("print in a step", "", WHOLE, lambda lines: flows.training.submit(lines=lines).wait()),
    ("log, progress", "log progress must_stop", WHOLE, lambda points: flows.training.submit(points=points).wait()),
    (
        "checkpoint, report",
        "checkpoint checkpoint_dir report",
        WHOLE,
        lambda files, count: flows.training.submit(seed=count, files=files, then="save").wait(),
    ),
]
LEFT_OUT = {
    "is a type or an exception": "Cancelled File Future MesonError RunFailed StepFailed StepOutOfMemory StepTimeout",
    "only builds a part of a graph, whose submission has probes": """
        after approval artifact auto cache_key command cron docker every external for_each gang hive log_uniform noop
        on_artifact on_signal otherwise parallel pickle python r repeat run_id run_workflow scala scheduled_at secret
        sequence spark text uniform wait_for when Script Script.map Script.partial Script.search Script.start
        Script.with_options Step.after Workflow.start
    """,
    "only reads or writes a local file of a script": "inputs items output params",
    "is a helper of the submission": """
        Script.files Step.defaults Step.name Workflow.call_locally Workflow.compile Workflow.fields Workflow.of_function
    """,
}


def _prepare(function: Callable[..., object], world: World) -> Callable[[], None]:
    arguments = [world[it] for it in inspect.signature(function).parameters]

    def work() -> None:
        with open(os.devnull, "w") as sink, contextlib.redirect_stdout(sink), contextlib.redirect_stderr(sink):
            function(*arguments)

    return work


def probes() -> list[Probe]:
    found = [
        Probe(f"Python: {name}", covers.split(), limit, partial(_prepare, function), table is CHANGES)
        for table in (READS, CHANGES)
        for name, covers, limit, function in table
    ]
    classes = (Run, RunList, StepResult, meson.Future, meson.Script, type(flows.fit), type(flows.small))
    methods = [
        f"{it.__name__}.{name}" for it in classes for name in dir(it) if name[0] != "_" and name not in dir(list)
    ]
    left_out = {reason: names.split() for reason, names in LEFT_OUT.items()}
    check_coverage("calls", [*meson._NAMES, *vars(meson)["__all__"], *methods], found, left_out)
    return found
