"""Generates small workflows whose first run fails, with the edits that their user makes afterwards.

A `Source` is anything that a step reads, and a `State` has the values of all sources. Each step returns the values that
it has seen, so a stale step changes the result. This module knows what each step reads, but no rule of reuse.
"""

from __future__ import annotations

import random
import shutil
from dataclasses import dataclass, field
from importlib.util import find_spec
from typing import NamedTuple

from reuse_sources import KINDS, LATER_KINDS, Source, State


class Lease(NamedTuple):
    """The expressions that take the path of the scratch folder from step to step."""

    returned: str  # by `acquire`
    used: str  # the argument of the steps
    released: str  # the argument of `release`
    folder: str  # the path in `release`


_GRAPH_LEASES = [
    Lease("folder", "lease", "lease", "lease"),
    Lease('{"folder": folder}', 'lease["folder"]', "lease", 'lease["folder"]'),
    Lease("folder, 7", "lease[0]", "lease[0]", "lease"),
    Lease('{"top": folder, "work": f"{folder}/work"}', 'lease["work"]', 'lease["top"]', "lease"),
]
_DYNAMIC_LEASES = [
    *_GRAPH_LEASES[:3],
    Lease("folder", 'f"{lease}/work"', "lease", "lease"),
    Lease("folder", "lease", '{"folders": (lease,)}', 'lease["folders"][0]'),
    Lease('f"{folder}/work"', "lease", "os.path.dirname(lease)", "lease"),
]


class Alert(NamedTuple):
    """A call that only prints a message."""

    # "except" or "finally".
    clause: str
    # The index of the first step in the `try`.
    start: int
    # Whether its step has `undoes=False`.
    is_declared: bool


@dataclass
class Step:
    name: str
    # "function", or the extension of a script.
    language: str
    sources: list[Source] = field(default_factory=list)
    # The earlier step whose result it gets.
    after: Step | None = None
    writes_scratch: bool = False
    reads_scratch: bool = False
    # Where each call adds a row: "", "file", "SQLite" or "MLflow".
    effect: str = ""
    # Whether it asks SQLite which earlier steps have inserted.
    reads_rows: bool = False
    is_cached: bool = False
    is_warm: bool = False
    calls: int = 1

    @property
    def is_python(self) -> bool:
        return self.language in ("function", "py")

    @property
    def uses_library(self) -> bool:
        return self.is_python and any(it.name in ("library", "computed variable") for it in self.sources)

    @property
    def starts_program(self) -> bool:
        return not self.is_python or self.effect == "MLflow" or any(it.kind.starts_program for it in self.sources)


@dataclass
class Case:
    # "graph", "dynamic" or "scripts".
    kind: str
    steps: list[Step]
    # "", "shared", or how it is released: "cleanup", "finally" or "with".
    scratch: str
    lease: Lease | None
    alert: Alert | None
    # The step of a graph that lists the `files`. `None`: the workflow lists them.
    lists_files: Step | None
    failing: Step
    # "outage", "typo", "missing key" or "missing table".
    failure: str
    # The programs that submit the first and the second run: "python" or "mesonctl".
    clients: tuple[str, str]
    # Whether the steps run on other machines, which lack the variables of the user.
    is_apart: bool
    before: State
    after: State

    @property
    def retried(self) -> State:
        """The submitted project and variables, with the present world around them."""
        values = {it: (self.after if it.is_outside else self.before).values[it] for it in self.before.values}
        return State(values, self.failure in ("typo", "missing key"))

    @property
    def finished(self) -> list[Step]:
        """The steps that succeed in the first run."""
        return self.steps[: self.steps.index(self.failing)]

    @property
    def packages(self) -> set[str]:
        """The modules from PyPI that the steps import."""
        of_sources = {source.kind.package for it in self.steps for source in it.sources} - {""}
        return of_sources | {"mlflow" for it in self.steps if it.effect == "MLflow"}

    def changes(self, state: State) -> list[Source]:
        return [it for it, value in state.values.items() if value != self.before.values[it]]

    def readers(self, source: Source) -> list[Step]:
        if source.name == "settings at import":
            return self.steps
        if source.name == "library":
            return [it for it in self.steps if it.uses_library]
        if source.kind.variable and self.is_apart:
            return []
        return [it for it in self.steps if source in it.sources]

    def has_own_file(self, source: Source) -> bool:
        """Whether the source is the content of an existing file that only its `readers` open."""
        exists = None not in (self.before.values[source], self.after.values[source])
        code = ("helper", "constant", "code") if self.kind == "scripts" else ()
        is_data = source.is_outside and source.name != "library"
        return exists and (is_data or source.name in ("settings", "optional file", *code))

    def variables(self, state: State) -> dict[str, str]:
        """Returns the variables in the shell of the user."""
        present = [it for it, value in state.values.items() if it.kind.variable and value is not None]
        key = {"UPLOAD_KEY": "key"} if self.failure == "missing key" and not state.is_broken else {}
        return {**key, **{state.fill(it.kind.variable, it): str(state.values[it]) for it in present}}

    def describe_edit(self) -> str:
        edits = [f"the {self.failure} in {self.failing.name} is gone"]
        for it in self.changes(self.after):
            readers = ", ".join(step.name for step in self.readers(it)) or "no step"
            edits.append(f"{it.name} {it.number} of {readers}: {self.before.values[it]} -> {self.after.values[it]}")
        if len(set(self.clients)) > 1:
            edits.append("client: {} -> {}".format(*self.clients))
        return "; ".join(edits)


def generate(seed: int, is_apart: bool = False) -> Case:
    """Returns the same case for the same seed. Without `Rscript`, sh replaces R."""
    rng = random.Random(seed)
    kind = rng.choice(["graph", "graph", "dynamic", "dynamic", "dynamic", "scripts", "scripts"])
    releases = {"graph": ["cleanup"], "dynamic": ["finally", "with"]}
    scratch = "" if kind == "scripts" else rng.choice(["", "", "", "shared", *releases[kind]])
    lease = None if scratch in ("", "shared") else rng.choice(_GRAPH_LEASES if kind == "graph" else _DYNAMIC_LEASES)
    values: dict[Source, int | None] = {Source("library", 0): 1}
    steps = _choose_steps(rng, kind, bool(scratch), rng.randint(2, 3) if lease else rng.choice([3, 3, 4, 5]), values)

    unread = Source("settings", len(values))
    values[unread] = 1
    failing = steps[-1] if rng.random() < 0.7 else rng.choice(steps[1:])
    has_table = failing.is_python and any(it.effect == "SQLite" for it in steps)
    failure = rng.choice(["outage"] * 4 + ["typo", "typo", "missing key"] + ["missing table"] * 2 * has_table)
    alert = Alert(rng.choice(["except", "except", "finally"]), rng.randint(0, steps.index(failing)), rng.random() < 0.6)
    clients = rng.choice([("python", "python")] * 5 + [("python", "mesonctl"), ("mesonctl", "python")])
    case = Case(
        kind=kind,
        steps=steps,
        scratch=scratch,
        lease=lease,
        alert=alert if kind == "dynamic" and not lease and rng.random() < 0.35 else None,
        lists_files=rng.choice(steps) if kind == "graph" and rng.random() < 0.5 else None,
        failing=failing,
        # No export reaches an agent.
        failure="outage" if is_apart and failure == "missing key" else failure,
        clients=clients,
        is_apart=is_apart,
        before=State(values, True),
        after=State(dict(values), False),
    )
    _add_trap(rng, case)
    _choose_edit(rng, case, unread)
    return case


def _choose_steps(
    rng: random.Random, kind: str, has_scratch: bool, count: int, values: dict[Source, int | None]
) -> list[Step]:
    """Adds their sources to `values`."""
    effects = rng.choices([[], ["file"], ["SQLite"], ["file", "SQLite"], ["MLflow"]], [8, 3, 5, 3, 1])[0]
    steps: list[Step] = []
    for index in range(count):
        step = Step(f"step{index + 1}", rng.choice(["py", "py", "sh", "sh", "R"]) if kind == "scripts" else "function")
        for _ in range(rng.randint(1, 3)):
            source = _choose_source(rng, step.language, list(values))
            values.setdefault(source, None if source.may_be_absent and rng.random() < 0.4 else 1)
            if source not in step.sources:
                step.sources.append(source)
        if step.language == "R" and not shutil.which("Rscript"):
            step.language = "sh"
        if has_scratch:
            step.writes_scratch = index == 0 or (index < count - 1 and rng.random() < 0.4)
            step.reads_scratch = index == count - 1 or (index > 0 and rng.random() < 0.5)
        if effects and rng.random() < 0.65:
            effect = rng.choice(effects)
            step.effect = effect if step.is_python else "file"
        step.reads_rows = step.is_python and any(it.effect == "SQLite" for it in steps) and rng.random() < 0.3
        writes = step.writes_scratch or step.effect or any(it.name == "own table" for it in step.sources)
        step.is_cached = not writes and rng.random() < 0.55
        if kind != "scripts":
            step.after = rng.choice(steps) if steps and rng.random() < 0.5 else None
            step.is_warm = rng.random() < 0.25
            # The second call can get the process of the first, which has already read its files.
            step.calls = rng.randint(1, 2) if step.is_warm else 1
        steps.append(step)
    return steps


def _choose_source(rng: random.Random, language: str, known: list[Source]) -> Source:
    shared = [it for it in known if it.number and it.kind.read(language) and not it.has_one_reader]
    if shared and rng.random() < 0.2:
        return rng.choice(shared)
    weights = {name: it.weight for name, it in KINDS.items() if it.read(language)}
    name = rng.choices(list(weights), list(weights.values()))[0]
    later = [it for it, kind in LATER_KINDS.items() if kind.read(language)]
    # This draws no number. Without its package, a later kind leaves the earlier one.
    other = [name, *later][hash(rng.getstate()[1]) % (len(later) + 1)]
    if name.startswith("data") and find_spec(Source(other, 0).kind.package or "os"):
        name = other
    return Source(name, 0 if name == "library" else len(known))


def _add_trap(rng: random.Random, case: Case) -> None:
    """Often gives a finished step the source that an export or another client can disturb. Chance alone rarely does."""
    traps = ["tqdm"] * (case.failure == "missing key") + ["default of a variable"] * (len(set(case.clients)) > 1)
    step = rng.choice(case.finished)
    if rng.random() < 0.5 and step.is_python:
        for name in traps:
            source = Source(name, len(case.before.values))
            step.sources.append(source)
            case.before.values[source] = case.after.values[source] = 1


def _choose_edit(rng: random.Random, case: Case, unread: Source) -> None:
    read = sorted({source for it in case.steps for source in it.sources})
    of_last = [it for it in read if case.has_own_file(it) and case.readers(it) == case.steps[-1:]][:1]
    # An edit is most likely to be missed if a finished step has read the source.
    one = [rng.choice(rng.choice(case.finished).sources)]
    outside = [source for it in case.finished for source in it.sources if source.is_outside]
    one_outside = [rng.choice(outside or one)]
    two = rng.sample(read, min(2, len(read)))
    edits = [[], [], [unread], of_last or one, of_last or one, one, one, one, one, one_outside, one_outside, two, two]
    for source in rng.choice(edits):
        is_removed = source.may_be_absent and case.before.values[source] is not None and rng.random() < 0.3
        # 2 keeps the size of a file.
        case.after.values[source] = None if is_removed else rng.choice([2, 30])
