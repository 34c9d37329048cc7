"""A waiting script outlasts a restart of its coordinator."""

import threading
from concurrent.futures import ThreadPoolExecutor

from conftest import Cluster
from project import Project

from meson import MesonError, Run
from meson._client.client import Client


class WatchedClient(Client):
    def __init__(self):
        super().__init__()
        self.answered, self.failed = threading.Event(), threading.Event()

    def get(self, path, query=None):
        try:
            return super().get(path, query)
        except MesonError:
            self.failed.set()
            raise
        finally:
            self.answered.set()


def test_wait_continues_after_a_restart(tmp_path, monkeypatch):
    command = ("dev", "--data", "data", "--agents", "1", "--http")
    cluster = Cluster(tmp_path, *command, "ADDRESS")
    try:
        cluster.wait()
        monkeypatch.setenv("MESON_URL", cluster.url)
        project = Project(tmp_path / "project", cluster.url)
        wait = f'command("until [ -e {tmp_path}/gate ]; do sleep 0.05; done", name = "gated")'
        project.write({"flow.star": f'workflow(name = "gated", flow = {wait})'})
        client = WatchedClient()
        run = Run(project.run("mesonctl", "run", "flow.star").split()[0], client)
        with ThreadPoolExecutor() as threads:
            waiting = threads.submit(run.wait, timeout=180, show=False)
            assert client.answered.wait(60)
            cluster.stop()
            assert client.failed.wait(60)
            (tmp_path / "gate").touch()
            cluster = Cluster(tmp_path, *command, cluster.address)
            assert waiting.result().state == "succeeded"
    finally:
        cluster.stop()
