"""Runs a generated case with Meson, and with plain Python, sh and R."""

from __future__ import annotations

import json
import os
import re
import shutil
import sqlite3
import sysconfig
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from project import Project
from reuse_cases import Case
from reuse_projects import Layout
from reuse_sources import State

import meson
from meson._client.client import Client, path

FAILED = "the run fails"
TIMEOUT_SECONDS = 300
_DOUBT = re.compile(r"step \w+ is in doubt")

# Replaces the package `meson` in a plain run.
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
_ROWS = {"rows.db": "select line from rows", "mlflow.db": "select value from tags where key = 'row'"}


@dataclass
class Outcome:
    # What the workflow has returned, or `FAILED`.
    result: object
    # The rows in `effects`, also those of an earlier run. Each begins with its call, like `step2.0`.
    rows: list[str]
    # The calls that have succeeded in this run.
    executions: set[str]
    error: str = ""
    warnings: list[str] = field(default_factory=list)
    # The lines about reuse, each of which begins with the name of its step.
    decisions: list[str] = field(default_factory=list)
    # Why Meson has refused to continue without a decision of the user.
    question: str = ""


def step_of(text: str) -> str:
    """Returns the name of the step for a call or a row."""
    return text.split()[0].partition(".")[0]


class Copy:
    """The files of a case in one folder. `empty_mlflow` returns a database of MLflow without runs."""

    def __init__(self, case: Case, root: Path, name: str, url: str, empty_mlflow: Callable[[], Path]) -> None:
        self.case, self.root, self.name = case, root, name
        self.project = Project(root / "project", url)
        self._files: dict[str, object] = {}
        self._variables: dict[str, str] = {}
        self._counted = 0
        if "mlflow" in case.packages:
            (root / "effects").mkdir(parents=True)
            shutil.copy(empty_mlflow(), root / "effects/mlflow.db")

    def change_to(self, state: State) -> None:
        """Writes only the files that differ, as a user does."""
        files = Layout(self.case, self.root, self.name, state).files()
        if self.case.is_apart:
            # The client has a library of its own, which nobody upgrades.
            first = Layout(self.case, self.root, self.name, self.case.before).files()
            files.update({f"laptop/{name}": it for name, it in first.items() if name.startswith("site-packages/")})
        for file in (self.root / it for it in self._files.keys() - files.keys()):
            file.unlink()
            if not any(file.parent.iterdir()):
                file.parent.rmdir()
        for name, content in files.items():
            if self._files.get(name) != content:
                file = self.root / name
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(content) if isinstance(content, str) else content.write(file)
                # pip does the same. Python would use the old bytecode after an edit of equal size in the same second.
                for bytecode in file.parent.glob(f"__pycache__/{file.stem}.*.pyc"):
                    bytecode.unlink()
        self._files, self._variables = files, self.case.variables(state)

    def submit(self, client: str, from_run: str = "", *flags: str) -> meson.Run:
        commands = {
            "python": ["flow.py", from_run],
            "mesonctl": ["run", "flow.py", *["--from", from_run] * bool(from_run), *flags],
        }
        library = self.root / ("laptop/site-packages" if self.case.is_apart else "site-packages")
        return meson.Run(self.project.run(client, *commands[client], path=[library], **self._variables), Client())

    def wait(self, run: meson.Run) -> Outcome:
        try:
            returned, error = run.wait(TIMEOUT_SECONDS, show=False).result.items(), ""
            result = {name: (it / f"{name}.txt").read_text() if isinstance(it, Path) else it for name, it in returned}
        except meson.RunFailed as failure:
            result, error = FAILED, str(failure)
        view = Client().get(path("runs", run.id))
        decisions = [
            *view.get("taken_over", ()),
            *(f"{it['name']}: {it['reuse']}" for it in view["steps"] if it.get("reuse")),
        ]
        return Outcome(
            result, self._rows(), self._executions(), error, view.get("warnings", []), [*dict.fromkeys(decisions)]
        )

    def run_plainly(self, state: State) -> Outcome:
        """Runs the workflow without Meson."""
        self.change_to(state)
        self.project.write({"meson.py": PLAIN_MESON})
        command = "python", "-S", "-c", "import flow, json; print(json.dumps(flow.flow()))"
        libraries = os.pathsep.join([str(self.root / "site-packages"), sysconfig.get_path("purelib")])
        variables = {**({} if self.case.is_apart else self._variables), "PYTHONPATH": libraries}
        if state.is_broken:
            result, error = FAILED, self.project.error(*command, **variables)
        else:
            result, error = json.loads(self.project.run(*command, **variables)), ""
        return Outcome(result, self._rows(), self._executions(), error)

    def _lines(self, name: str) -> list[str]:
        file = self.root / name
        return [it.strip() for it in file.read_text().splitlines()] if file.exists() else []

    def _executions(self) -> set[str]:
        """Returns the calls since the last use of this method."""
        lines = self._lines(".cache/executions")
        new, self._counted = lines[self._counted :], len(lines)
        return set(new)

    def _rows(self) -> list[str]:
        rows = self._lines("effects/rows.txt")
        for name, select in _ROWS.items():
            if (file := self.root / "effects" / name).exists():
                with closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
                    rows += [row[0] for row in database.execute(select)]
        return rows


def fail_and_continue(copy: Copy, way: str) -> tuple[Outcome, Outcome]:
    """Returns the outcomes of the first run, and of the one that continues it after the edit."""
    case = copy.case
    copy.change_to(case.before)
    failed = copy.submit(case.clients[0])
    first = copy.wait(failed)
    is_planned = first.result == FAILED and set(map(step_of, first.executions)) == {it.name for it in case.finished}
    assert is_planned, f"the first run ends after {sorted(first.executions)}, not in {case.failing.name}: {first.error}"

    copy.change_to(case.after)
    if way == "cache":
        return first, copy.wait(copy.submit(case.clients[1]))
    try:
        continued = copy.wait(failed.retry() if way == "retry" else copy.submit(case.clients[1], failed.id))
        question = continued.error if _DOUBT.search(continued.error) else ""
    except (meson.MesonError, AssertionError) as refusal:
        if not _DOUBT.search(question := str(refusal)):
            raise
    if question:
        continued = _answer(copy, way, failed, question)
    if way == "retry":
        # A miss of the cache in the first run explains no repeat.
        continued.decisions = [it for it in continued.decisions if it not in first.decisions]
    return first, continued


def _answer(copy: Copy, way: str, failed: meson.Run, question: str) -> Outcome:
    """Decides as a user who knows the edit: a step is repeated if it reads a changed source."""
    case = copy.case
    changes = case.changes(case.retried if way == "retry" else case.after)
    stale = {it.name for source in changes for it in case.readers(source)}
    if case.lease:
        # The release has removed its folder.
        stale.add("acquire")
    asked = dict.fromkeys(re.findall(r"--reuse (\w+)", question))
    repeat = [it for it in asked if re.match(r"step\d+|\w+", it)[0] in stale]
    reuse = [it for it in asked if not repeat or it < repeat[0]]
    if way == "retry":
        run = failed.retry(*repeat[:1], reuse=reuse)
    else:
        flags = [f"--repeat={it}" for it in repeat] + [f"--reuse={it}" for it in reuse]
        run = copy.submit("mesonctl", failed.id, *flags)
    outcome = copy.wait(run)
    outcome.question = question
    outcome.decisions += [f"{it}: the user has asked to repeat it" for it in repeat]
    return outcome
