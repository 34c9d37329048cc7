"""Programs for the tests: MESON_BIN names the folder with `mesonctl` and `mesond`, or they are in target/debug or PATH."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest

_TARGET = Path(__file__).parents[3] / "target"


def program(name: str) -> str:
    folders = [os.environ.get("MESON_BIN", ""), str(_TARGET / "debug"), str(_TARGET / "release"), os.environ["PATH"]]
    found = shutil.which(name, path=os.pathsep.join(filter(None, folders)))
    if found is None:
        pytest.skip(f"there is no program {name}; build it, or set MESON_BIN")
    return found


@pytest.fixture
def mesonctl() -> str:
    return program("mesonctl")


class Cluster:
    """A coordinator on this machine."""

    def __init__(self, folder: Path, *command: str) -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.address = f"127.0.0.1:{probe.getsockname()[1]}"
        self.url = f"http://{self.address}"
        self._log = folder / "mesond.log"
        config = folder / "node.toml"
        if config.exists():
            config.write_text(config.read_text().replace("ADDRESS", self.address))
        self._start([program("mesond"), *(argument.replace("ADDRESS", self.address) for argument in command)])

    def _start(self, command) -> None:
        with self._log.open("a") as log:
            self._process = subprocess.Popen(command, cwd=self._log.parent, stdout=log, stderr=log)

    def kill_and_restart(self) -> None:
        self._process.kill()
        self._process.wait()
        self._start(self._process.args)
        self.wait()

    def wait(self) -> None:
        """Waits until the coordinator serves."""
        for _ in range(600):
            assert self._process.poll() is None, self._log.read_text()
            try:
                urlopen(f"{self.url}/readyz", timeout=5).close()
                return
            except OSError:
                time.sleep(0.1)
        raise AssertionError(self._log.read_text())

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """`mesond dev` for all tests."""
    folder = tmp_path_factory.mktemp("dev")
    cluster = Cluster(
        folder, "dev", "--http", "ADDRESS", "--data", "data", "--agents", "1", "--resources", "cpus:4;mem:4096"
    )
    try:
        cluster.wait()
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    from apart import Machines

    machines = Machines(tmp_path_factory.mktemp("machines"))
    yield machines
    machines.stop()


@pytest.fixture(params=["dev", "machines"])
def restartable(request, tmp_path):
    """A cluster whose coordinator a test may kill, and a folder that its steps see."""
    if request.param == "machines":
        machines = request.getfixturevalue("machines")
        yield machines, machines.shared_folder()
        return
    cluster = Cluster(tmp_path, "dev", "--http", "ADDRESS", "--data", "data", "--resources", "cpus:2;mem:16384")
    try:
        cluster.wait()
        yield cluster, tmp_path
    finally:
        cluster.stop()


@pytest.fixture(scope="session")
def bytecode(tmp_path_factory):
    """Compiles IPython and the package in `mesonctl` once. Projects write no bytecode: tests edit files quickly."""
    from project import Project

    project = Project(tmp_path_factory.mktemp("bytecode"), "")
    project.write({"flow.py": "import meson\n@meson.step\ndef one(): pass\n@meson.workflow\ndef flow(): one()"})
    for command in project.notebook(""), ("mesonctl", "check", "flow.py"):
        project.start(*command, PYTHONDONTWRITEBYTECODE="")


@pytest.fixture
def project(cluster, bytecode, tmp_path):
    from project import Project

    return Project(tmp_path, cluster.url)
