"""`mesond dev` deletes nothing by age, unless the user asks for it."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from conftest import Cluster
from project import Project


@contextmanager
def days_ago(folder: Path, days: int) -> Iterator[Project]:
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    clock = {"LD_PRELOAD": str(library), "FAKETIME": f"-{days}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    with patch.dict(os.environ, clock):
        cluster = Cluster(folder, "dev", "--http", "ADDRESS", "--data", "data", "--agents", "1")
    try:
        cluster.wait()
        yield Project(folder / "project", cluster.url)
    finally:
        cluster.stop()


def run(project: Project, name: str, options: str = "") -> Any:
    project.write({"w.star": f'workflow(name = "{name}", {options} flow = command("true", name = "a", cache = True))'})
    return json.loads(project.start("mesonctl", "run", "w.star", "--wait", "--json").stdout)


def test_old_runs_and_results_stay_until_the_user_acts(tmp_path: Path) -> None:
    with days_ago(tmp_path, 400) as project:
        kept, freed, short = run(project, "kept"), run(project, "freed"), run(project, "short", 'retention = "1d",')
    # A start deletes expired runs only if their shard has a leader by then. The next round is ten minutes later.
    deadline, is_swept = time.monotonic() + 120, False
    while not is_swept:
        assert time.monotonic() < deadline, "the run with a retention has not expired"
        with days_ago(tmp_path, 0) as project:
            is_swept = any(project.start("mesonctl", "status", short["id"]).returncode for _ in range(10))
    with days_ago(tmp_path, 0) as project:
        assert kept["id"] in run(project, "kept")["steps"][0]["reuse"]
        project.run("mesonctl", "store", "free", "--yes")
        assert "no earlier result" in run(project, "freed")["steps"][0]["reuse"]
        for old in kept, freed:
            project.run("mesonctl", "status", old["id"])
