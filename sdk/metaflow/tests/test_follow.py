"""Waiting calls outlast an outage, and print each line once."""

import itertools
from types import SimpleNamespace

import metaflow  # noqa: F401  Loads the extension.
import pytest

from metaflow_extensions.meson.plugins.client import MesonClient, MesonUnreachable
from metaflow_extensions.meson.plugins.deployed_flow import MesonTriggeredRun
from metaflow_extensions.meson.plugins.task_cli import follow


@pytest.fixture
def run(monkeypatch):
    """Starts a run. Then its log arrives in small parts, and each fifth request fails, beginning with the second."""
    step = {"name": "count", "kind": {"command": {"argv": ["seq", "100"]}}}
    definition = {"format": 1, "name": "follow", "nodes": [{"parent": None, "kind": {"step": step}}], "root": 0}
    started = MesonClient().start("/v1/runs", {"definition": definition})
    send, numbers = MesonClient.open, itertools.count()

    def unreliable(client, method, path, *more):
        if next(numbers) % 5 == 1:
            raise MesonUnreachable("outage")
        return send(client, method, path.replace("?offset", "?limit=50&offset"), *more)

    monkeypatch.setattr(MesonClient, "open", unreliable)
    return started


def test_each_line_is_printed_once(run, capfd):
    assert follow(MesonClient(), run)["state"] == "succeeded"
    assert capfd.readouterr().out.split() == [str(it + 1) for it in range(100)]


def test_wait_for_completion_outlasts_an_outage(run):
    MesonTriggeredRun.wait_for_completion(SimpleNamespace(run_id=run), check_interval=0.1, timeout=120)
