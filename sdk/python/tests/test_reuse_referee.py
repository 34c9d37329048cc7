"""After a failure and any edit, each way to continue gives the result and the effects of a fresh run.

The fresh run uses plain Python, sh and R, so the referee needs no rule about reuse. It also counts needless repeats.
Each way gets its own copy of the project, and its own failed run.

The projects are the same in each run. MESON_EXAMPLES=20 tries 500 of them. MESON_SEEDS=7,100-199 selects seeds.
Many of them need the packages in `FOR_REFEREE` of xtask/src/test/python.rs.
"""

from __future__ import annotations

import functools
import importlib.util
import os
import re
from collections import Counter, defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from project import Project
from reuse_cases import Case, generate
from reuse_runs import Copy, Outcome, fail_and_continue
from reuse_sources import State
from reuse_verdicts import FIGURES, NEEDLESS, UNAFFECTED, Referee, Verdict

# A change of the generator gives each seed another meaning, so choose them again then.
QUICK_SEEDS = [
    23,  # the user adds a file to the project, which a retry does not get
    48,  # the user edits a database that the step also writes
    86,  # a cached step reads settings
    127,  # a graph has a cleanup step
    200,  # a child process reads changed data
    291,  # R appends to a file, and so do later steps
    601,  # R reads changed data
    771,  # an alert declares that it undoes nothing
    908,  # only the last script changes
    1082,  # the class of an argument changes
    1220,  # the released folder is in a tuple
    1558,  # the user exports a key, and a cached step imports tqdm
    1575,  # a library reads a changed variable
    1947,  # a shell script computes the name of a variable
    2624,  # outside data changes
    3272,  # `finally` removes the shared folder
    3783,  # an alert in `except` follows a step with an effect
    5450,  # an argument names the file that a child process reads
    5668,  # the user creates a missing table
    8661,  # two steps insert into SQLite, and the third fails
    8193,  # the other client pickles a function of the workflow's file
    27403,  # the client changes, and an import sets a variable
]
APART_SEEDS = [
    235,  # `with` removes the shared folder
    1707,  # a graph lists a folder
    1787,  # the agents get a new version of a package
    6536,  # the helpers of two scripts change
    8300,  # the data of a cached step changes, and a step inserts into SQLite
]
# Projects on separate machines take much longer.
MAX_APART = 75
WAYS = ("retry", "from", "cache")
MAX_NEEDLESS_SHARE = 0.05
# With fewer unaffected steps, a single project could exceed that share.
MIN_SAMPLE = 200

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


class Totals:
    """The figures of all projects in one place."""

    def __init__(self) -> None:
        self.projects = self.faulty = 0
        self.figures: dict[str, Counter] = {it: Counter() for it in WAYS}
        # The seeds with needless repeats, by Meson's reason.
        self.causes: dict[str, set[int]] = defaultdict(set)

    def add(self, seed: int, verdicts: dict[str, Verdict]) -> None:
        self.projects += 1
        self.faulty += any(it.faults for it in verdicts.values())
        for way, verdict in verdicts.items():
            self.figures[way].update(verdict.figures)
            if verdict.cause:
                reason = verdict.cause.split(": ", 1)[-1].partition(";")[0]
                self.causes[re.sub(r"\d+", "#", re.sub(r"(?<= )/\S*/", "…/", reason))].add(seed)

    def total(self, figure: str) -> int:
        return sum(it[figure] for it in self.figures.values())

    @property
    def needless_share(self) -> float:
        return self.total(NEEDLESS) / max(1, self.total(UNAFFECTED))

    def __str__(self) -> str:
        lines = [f"{self.projects} projects, {self.faulty} with a fault, {self.needless_share:.1%} needless repeats"]
        lines.append("".join(f"{it:>7}" for it in WAYS))
        lines += ["".join(f"{self.figures[way][it]:7}" for way in WAYS) + f"  {it}" for it in FIGURES]
        lines += [f"needless in seeds {sorted(seeds)}: {cause}" for cause, seeds in sorted(self.causes.items())]
        return "\n".join(lines)


@pytest.fixture(scope="module")
def compiled(cluster, tmp_path_factory):
    """Compiles the package of the client and of the executor once. The projects write no bytecode."""
    project = Project(tmp_path_factory.mktemp("warm-up"), cluster.url)
    project.write({"flow.py": WARM_UP})
    project.run("python", "flow.py", PYTHONDONTWRITEBYTECODE="")


@pytest.fixture(scope="module")
def empty_mlflow(tmp_path_factory):
    """Returns a function that returns a database of MLflow. It creates the tables once, which takes seconds."""
    project = Project(tmp_path_factory.mktemp("mlflow"), "")

    @functools.cache
    def create() -> Path:
        code = "import mlflow; mlflow.MlflowClient('sqlite:///mlflow.db').get_experiment('0')"
        project.run("python", "-c", code, MLFLOW_DISABLE_TELEMETRY="true")
        return project.folder / "mlflow.db"

    return create


@pytest.fixture(scope="module")
def totals(pytestconfig):
    places: dict[str, Totals] = defaultdict(Totals)
    yield places
    with pytestconfig.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled():
        for place, it in places.items():
            print(f"\n{place}: {it}")
    for place, it in places.items():
        is_usual_sample = place == "one machine" and "MESON_SEEDS" not in os.environ
        if int(os.environ.get("MESON_EXAMPLES", 0)) >= 3:
            assert it.total(UNAFFECTED) >= MIN_SAMPLE, f"too few steps on {place} for a share"
        if is_usual_sample or it.total(UNAFFECTED) >= MIN_SAMPLE:
            assert it.needless_share < MAX_NEEDLESS_SHARE, f"too many needless repeats on {place}"


@pytest.mark.parametrize("seed", seeds(QUICK_SEEDS))
def test_continued_run_equals_fresh_run(seed, cluster, compiled, empty_mlflow, tmp_path, monkeypatch, totals):
    monkeypatch.setenv("MESON_URL", cluster.url)
    case = generate(seed)

    def copy(name):
        return Copy(case, tmp_path / name, f"referee-{seed}-{name}", cluster.url, empty_mlflow)

    compare(seed, case, copy, totals["one machine"])


@pytest.mark.parametrize("seed", seeds(APART_SEEDS)[:MAX_APART])
def test_continued_run_equals_fresh_run_on_machines(seed, machines, empty_mlflow, tmp_path, monkeypatch, totals):
    monkeypatch.setenv("MESON_URL", machines.url)
    case, shared = generate(seed, is_apart=True), machines.shared_folder()

    def copy(name):
        """The agents see the files around the project, but not the project."""
        for folder in tmp_path, shared:
            (folder / name).mkdir()
        (shared / name / "project").symlink_to(tmp_path / name)
        return Copy(case, shared / name, f"referee-{seed}-{name}", machines.url, empty_mlflow)

    compare(seed, case, copy, totals["separate machines"])


def compare(seed: int, case: Case, copy: Callable[[str], Copy], totals: Totals) -> None:
    """`copy` returns a new copy of the case with the given name."""
    if missing := sorted(it for it in case.packages if not importlib.util.find_spec(it)):
        pytest.skip(f"the project needs {', '.join(missing)}")
    plain: dict[str, Outcome] = {}

    def run_plainly(state: State) -> Outcome:
        if repr(state) not in plain:
            plain[repr(state)] = copy(f"plain-{len(plain)}").run_plainly(state)
        return plain[repr(state)]

    copies = [copy(it) for it in WAYS]
    with ThreadPoolExecutor() as pool:
        outcomes = dict(zip(WAYS, pool.map(fail_and_continue, copies, WAYS)))
    verdicts = {way: Referee(case, way, *it, run_plainly).decide() for way, it in outcomes.items()}
    totals.add(seed, verdicts)

    lines = []
    for way, verdict in verdicts.items():
        if verdict.faults:
            continued = outcomes[way][1]
            lines += [f"{way}: {it}" for it in verdict.faults]
            lines += [f"    Meson: {it}" for it in [*continued.decisions, *continued.warnings]]
    if lines:
        head = [f"seed {seed}: {case.kind} project in {copies[0].root.parent}", f"edit: {case.describe_edit()}"]
        pytest.fail("\n".join([*head, *lines]), pytrace=False)
