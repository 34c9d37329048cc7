"""Workers get short attempts ahead. Each call still runs once, and affects no other."""

import time

import pytest
from conftest import Cluster
from project import Project

from meson import Run, RunFailed

CALLS = 300
FLOW = """
import os, sys, time
from meson import step, workflow

@step(warm=True, retries=1)
def call(x: int, folder: str, waits: int, crashes: int) -> int:
    attempt = os.environ["MESON_ATTEMPT"]
    with open(f"{folder}/starts", "a") as file:
        file.write(f"{x}.{attempt}\\n")
    while x == waits and not os.path.exists(f"{folder}/gate"):
        time.sleep(0.02)
    if x == crashes and attempt == "1":
        os._exit(3)
    return x + 1

@workflow
def flow(folder: str, waits: int, crashes: int):
    return call.partial(folder=folder, waits=waits, crashes=crashes).map(x=list(range(CALLS)))

if __name__ == "__main__":
    print(flow.submit(folder=os.getcwd(), waits=int(sys.argv[1]), crashes=int(sys.argv[2])).id)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Has room for two workers."""
    command = ("dev", "--http", "ADDRESS", "--data", "data", "--agents", "1", "--resources", "cpus:1.2;mem:4096")
    cluster = Cluster(tmp_path_factory.mktemp("windows"), *command)
    try:
        cluster.wait()
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def submit(project: Project, waits: int = -1, crashes: int = -1) -> Run:
    project.write({"flow.py": FLOW.replace("CALLS", str(CALLS)), "starts": ""})
    return Run(project.run("python", "flow.py", str(waits), str(crashes)).split()[-1])


def starts(project: Project, at_least: int = 0) -> list[str]:
    deadline = time.monotonic() + 180
    while len(found := (project.folder / "starts").read_text().split()) < at_least:
        assert time.monotonic() < deadline, found
        time.sleep(0.02)
    return sorted(found)


def test_hanging_and_crashing_calls_affect_no_other(project):
    run = submit(project, waits=200, crashes=100)
    try:
        starts(project, CALLS + 1)
    finally:
        (project.folder / "gate").touch()
    assert run.wait(timeout=180, show=False).result == list(range(1, CALLS + 1))
    assert starts(project) == sorted([f"{x}.1" for x in range(CALLS)] + ["100.2"])


def test_no_attempt_runs_twice_after_a_restart(cluster, project):
    run = submit(project)
    starts(project, CALLS // 2)
    cluster.kill_and_restart()
    assert run.wait(timeout=180, show=False).result == list(range(1, CALLS + 1))
    assert len(starts(project)) == len(set(starts(project)))


def test_failed_loop_names_its_cause_after_a_late_success(project):
    code = """
        import os, time, meson

        @meson.step(warm=True, retries=0)
        def call(x, gate):
            print("item", x)
            assert x != 3, "bad item"
            while x == 11 and not os.path.exists(gate):
                time.sleep(0.02)

        @meson.workflow
        def flow(gate: str):
            call.partial(gate=gate).map(x=list(range(12)))

        if __name__ == "__main__":
            print(flow.submit(gate=os.path.abspath("gate")).id)
    """
    project.write({"flow.py": code})
    run = Run(project.run("python", "flow.py").split()[-1])
    deadline = time.monotonic() + 180
    while not (run._step("call")["iterations"] or {}).get("failed"):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    (project.folder / "gate").touch()
    with pytest.raises(RunFailed, match=r"call\[3\]: .*bad item"):
        run.wait(timeout=180, show=False)
    assert "bad item" in project.run("mesonctl", "explain", run.id)
    assert [it for it in run.logs().splitlines() if it.startswith("item")] == [f"item {x}" for x in range(12)]
