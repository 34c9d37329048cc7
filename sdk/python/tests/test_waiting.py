"""What clients show in a pseudo-terminal while they wait, and the short names of runs."""

from __future__ import annotations

import os
import select
import signal
import subprocess
import sys

import pytest
from project import PACKAGE, Project

import meson
from meson._client.client import Client

FLOW = """
import signal, meson

@meson.step
def fit():
    print("epoch \\x1b[2Jone")
    print("1 of 9\\r2 of 9", end="", flush=True)
    meson.log(step=1, loss=0.25)
    signal.pause()

@meson.step(resources={"mem": "900g"})
def huge():
    pass

@meson.workflow
def watched():
    with meson.parallel():
        fit()
        huge()

if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)
    watched.submit().result
"""
SECOND_TIME = """
a = command(run = "test $MESON_ATTEMPT = 2", retries = 0)
workflow(name = "again", flow = a)
"""


@pytest.fixture(autouse=True)
def address(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESON_URL", project.url)


def expect(terminal: int, *texts: str) -> None:
    seen = b""
    while not all(text.encode() in seen for text in texts):
        assert select.select([terminal], [], [], 60)[0], seen
        assert len(seen) < 100_000, seen
        seen += os.read(terminal, 4096)


@pytest.mark.parametrize("is_python", [True, False])
def test_terminal_shows_the_run_and_how_to_cancel_it(project: Project, mesonctl: str, *, is_python: bool) -> None:
    project.write({"flow.py": FLOW})
    command = [sys.executable, "flow.py"] if is_python else [mesonctl, "run", "flow.py", "--wait"]
    terminal, stderr = os.openpty()
    variables = {**os.environ, "PYTHONPATH": str(PACKAGE), "TERM": "xterm"}
    client = subprocess.Popen(command, cwd=project.folder, env=variables, stdout=subprocess.PIPE, stderr=stderr)
    try:
        expect(terminal, f"{project.url}/runs/watched-", "fit | epoch one", "loss=0.25  2 of 9", "900g")
        run = meson.Run("last")
        client.send_signal(signal.SIGINT)
        expect(terminal, f"mesonctl cancel {run.id}")
        assert client.communicate()[0].decode().strip() == ("" if is_python else run.id)
        assert run.state == "running"
    finally:
        client.kill()
        project.start("mesonctl", "cancel", "last")
        os.close(terminal)
        os.close(stderr)


def test_run_with_a_short_id_follows_a_retry(project: Project) -> None:
    project.write({"flow.star": SECOND_TIME})
    full = project.run("mesonctl", "run", "flow.star")
    short = full.removeprefix("again-")[:6]
    run = meson.Run(short)
    assert run.id == meson.Run(f"again-{short}").id == full
    with pytest.raises(meson.RunFailed):
        run.wait()
    assert project.run("mesonctl", "retry", short) == f"run {full} continues"
    assert run.wait().state == "succeeded"


def test_short_id_of_two_runs_is_refused(project: Project) -> None:
    project.write({"flow.star": SECOND_TIME})
    definition = Client().get(f"/v1/runs/{project.run('mesonctl', 'run', 'flow.star')}/definition")
    for end in "12":
        Client().post("/v1/runs", {"id": f"again-twin0000000{end}", "definition": definition})
    assert "again-twin00000001" in project.error("mesonctl", "delete", "twin00")
    with pytest.raises(meson.MesonError, match="use more characters"):
        meson.Run("twin00")
