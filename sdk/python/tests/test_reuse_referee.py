"""After a failure and any edit, each way to continue gives the result of a fresh run.

The fresh result comes from plain Python, sh and R, so the referee needs no rule about reuse. It also counts needless
repeats. Each way gets its own copy of the project, and its own failed run.

The projects are the same in each run. MESON_EXAMPLES=20 tries 500 of them. MESON_SEEDS=7,100-199 selects seeds.
"""

from __future__ import annotations

import json
import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from project import Project
from reuse_projects import Case, State, generate

import meson
from meson.client import Client

QUICK_SEEDS = [
    6,  # a shell script computes the name of a variable
    9,  # the released folder is in a tuple
    13,  # outside data changes
    20,  # only the last script changes
    21,  # a graph has a cleanup step
    29,  # a cached step reads settings
    143,  # a library reads a changed variable
    195,  # `finally` removes the shared folder
    393,  # the class of an argument changes
]
APART_SEEDS = [
    4,  # a graph lists a folder
    69,  # the helpers of two scripts change
    112,  # `with` removes the shared folder
]
WAYS = ("retry", "from", "cache")
FAILED = "the run fails"
TIMEOUT_SECONDS = 300

# Replaces the package `meson` in a fresh run.
PLAIN_MESON = """
    import pathlib, subprocess, sys, types

    def step(**options):
        return lambda function: function

    workflow = step

    def Script(program, **options):
        command = [sys.executable, "-S", program] if isinstance(program, str) else program

        def run():
            subprocess.run(command, check=True)
            return types.SimpleNamespace(files=pathlib.Path(command[-1]).with_suffix(".txt").read_text())

        return run
"""

# Uses the parts of the package that the projects use.
WARM_UP = """
    import meson

    @meson.step(cache=True, warm=True)
    def one(value):
        return 1

    @meson.workflow(dynamic=True)
    def inner():
        return one(range(1))

    @meson.workflow(name="referee-warm-up")
    def flow():
        return one(inner())

    if __name__ == "__main__":
        flow.with_options(from_run=flow.submit().wait()).submit().wait()
"""


def seeds(quick: list[int]) -> list[int]:
    if "MESON_SEEDS" in os.environ:
        ranges = [it.split("-") for it in os.environ["MESON_SEEDS"].split(",")]
        return [seed for it in ranges for seed in range(int(it[0]), int(it[-1]) + 1)]
    if "MESON_EXAMPLES" in os.environ:
        return list(range(25 * int(os.environ["MESON_EXAMPLES"])))
    return quick


def fits_a_cluster(seed: int) -> bool:
    """Agents lack the user's shell and library, and do not compare outside data."""
    case = generate(seed)
    has_variables = case.variables(case.before) or case.variables(case.after)
    needs_laptop = has_variables or any(it.uses_library for it in case.steps)
    return not needs_laptop and not any(it.is_outside for it in case.changes(case.after))


class Copy:
    """The files of a case in one folder."""

    def __init__(self, case: Case, root: Path, name: str, url: str) -> None:
        self.case, self.root, self.name = case, root, name
        self.project = Project(root / "project", url)
        self._files: dict[str, str] = {}
        self._variables: dict[str, str] = {}

    def change_to(self, state: State) -> None:
        """Writes only the files that differ, as a user does. Clears the log."""
        files = self.case.files(self.root, self.name, state)
        for path in (self.root / it for it in self._files.keys() - files.keys()):
            path.unlink()
            if not any(path.parent.iterdir()):
                path.parent.rmdir()
        changed = {path: text.encode() for path, text in files.items() if self._files.get(path) != text}
        Project(self.root, "").write({**changed, "log/executions": ""})
        self._files, self._variables = files, self.case.variables(state)

    @property
    def executions(self) -> list[str]:
        return (self.root / "log/executions").read_text().split()

    def submit(self, from_run: str = "") -> meson.Run:
        printed = self.project.run("python", "flow.py", from_run, path=["../site-packages"], **self._variables)
        return meson.Run(printed, Client())

    def run_plainly(self, state: State) -> object:
        """Returns the result without Meson."""
        self.change_to(state)
        self.project.write({"meson.py": PLAIN_MESON})
        command = "python", "-S", "-c", "import flow, json; print(json.dumps(flow.flow()))"
        variables = {**self._variables, "PYTHONPATH": str(self.root / "site-packages")}
        if state.is_broken:
            self.project.error(*command, **variables)
            return FAILED
        return json.loads(self.project.run(*command, **variables))


def outcome(run: meson.Run) -> tuple[object, str]:
    """Returns the result, and the reason of a failure."""
    try:
        run.wait(TIMEOUT_SECONDS, show=False)
    except meson.RunFailed as error:
        return FAILED, str(error)
    result = run.result
    return {name: (it / f"{name}.txt").read_text() if isinstance(it, Path) else it for name, it in result.items()}, ""


def fail_and_continue(copy: Copy, way: str) -> tuple[object, str, set[str]]:
    """Returns the outcome of the continued run, and the steps that have succeeded in both runs."""
    case = copy.case
    copy.change_to(case.before)
    failed = copy.submit()
    result, reason = outcome(failed)
    first = set(copy.executions)
    planned = {it.name for it in case.steps[: case.steps.index(case.failing)]}
    if result != FAILED or step_names(first) != planned:
        return f"the first run ends after {sorted(first)}, and not in {case.failing.name}", reason, set()

    copy.change_to(case.after)
    continued = failed.retry() if way == "retry" else copy.submit(failed.id if way == "from" else "")
    return *outcome(continued), step_names(first & set(copy.executions))


def step_names(executions: set[str]) -> set[str]:
    return {it.partition(".")[0] for it in executions}


def unaffected(case: Case, state: State, way: str) -> set[str]:
    """Returns the steps whose repeat is needless: no change can reach them or an earlier step."""
    reached = [it for source in case.changes(state) for it in case.readers(source)]
    if case.lease:
        # The release has removed the work of the first step.
        reached.append(case.steps[0])
    if way == "cache":
        # A new run writes the shared folder again.
        reached += [it for it in case.steps if it.reads_scratch]
    steps = case.steps[: min(map(case.steps.index, [*reached, case.failing]))]
    return {it.name for it in steps if it.is_cached or way != "cache"}


def edits_only_files_of_last_step(case: Case) -> bool:
    last, changes = case.steps[-1], case.changes(case.after)
    if case.failure == "typo" and not (case.kind == "scripts" and case.failing is last):
        return False
    is_edited = bool(changes) or case.failure == "typo"
    return is_edited and all(case.has_own_file(it) and case.readers(it) == [last] for it in changes)


@pytest.fixture(scope="module")
def compiled(cluster, tmp_path_factory):
    """Compiles the package of the client and of the executor once. The projects write no bytecode."""
    project = Project(tmp_path_factory.mktemp("warm-up"), cluster.url)
    project.write({"flow.py": WARM_UP})
    project.run("python", "flow.py", PYTHONDONTWRITEBYTECODE="")


@pytest.fixture(scope="module")
def totals(pytestconfig):
    counts = Counter()
    yield counts
    with pytestconfig.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled():
        print(f"\n{counts['projects']} projects, {counts['wrong projects']} with a wrong result")
        for way in WAYS:
            repeats = f"{counts[way, 'needless']} needless repeats of {counts[way, 'unaffected']} unaffected steps"
            print(f"{way}: {counts[way, 'wrong']} wrong results, {repeats}")


@pytest.mark.parametrize("seed", seeds(QUICK_SEEDS))
def test_continued_run_equals_fresh_run(seed, cluster, compiled, tmp_path, monkeypatch, totals):
    monkeypatch.setenv("MESON_URL", cluster.url)
    compare(seed, cluster.url, tmp_path, tmp_path, totals)


@pytest.mark.parametrize("seed", list(filter(fits_a_cluster, seeds(APART_SEEDS))))
def test_continued_run_equals_fresh_run_on_machines(seed, machines, tmp_path, monkeypatch, totals):
    monkeypatch.setenv("MESON_URL", machines.url)
    compare(seed, machines.url, tmp_path, machines.shared_folder(), totals)


def compare(seed: int, url: str, tmp_path: Path, shared: Path, totals: Counter) -> None:
    """The projects are in `tmp_path`, and the files around them in `shared`."""
    case = generate(seed)

    def copy(name):
        if shared != tmp_path:
            for folder in tmp_path, shared:
                (folder / name).mkdir()
            (shared / name / "project").symlink_to(tmp_path / name)
        return Copy(case, shared / name, f"referee-{seed}-{name}", url)

    fresh = copy("fresh").run_plainly(case.after)
    fresh_of_retry = fresh if case.retried == case.after else copy("fresh-retry").run_plainly(case.retried)
    with ThreadPoolExecutor() as pool:
        outcomes = list(pool.map(lambda way: fail_and_continue(copy(way), way), WAYS))

    wrong, repeats = [], []
    for way, (result, reason, repeated) in zip(WAYS, outcomes):
        state, expected = (case.retried, fresh_of_retry) if way == "retry" else (case.after, fresh)
        keepable = unaffected(case, state, way)
        needless = sorted(repeated & keepable)
        totals.update({(way, "unaffected"): len(keepable), (way, "needless"): len(needless)})
        if result != expected:
            totals[way, "wrong"] += 1
            wrong.append(f"{way}: wrong result\n  continued: {result}\n  fresh:     {expected}\n  {reason}".rstrip())
        if needless and edits_only_files_of_last_step(case):
            repeats.append(f"{way}: repeated {', '.join(needless)}, but only the last step reads the edited files")
    totals.update({"projects": 1, "wrong projects": int(bool(wrong))})
    if wrong or repeats:
        head = [f"seed {seed}: {case.kind} project in {tmp_path}", f"edit: {case.describe_edit()}"]
        pytest.fail("\n".join([*head, *wrong, *repeats]), pytrace=False)
