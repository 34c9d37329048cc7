"""`mesonctl store`, and the resources of a coordinator with default settings."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

import pytest
from conftest import Cluster
from project import Project

from meson._client.client import ApiError, Client

MIB = 1 << 20
TRAINING = """
import random, subprocess, meson

@meson.step(retries=0)
def fit(url):
    folder, frozen = meson.checkpoint_dir(), random.Random(0).randbytes(9 << 20)
    if (folder / "frozen").exists():
        assert (folder / "frozen").read_bytes() == frozen
        return (folder / "head").read_bytes()[0]
    (folder / "frozen").write_bytes(frozen)
    for epoch in range(4):
        (folder / "head").write_bytes(bytes([epoch]) * (2 << 20))
        meson.checkpoint()
        if epoch == 0:
            subprocess.run([MESONCTL, "--url", url, "backup", "backup"], check=True)
    raise ValueError

@meson.workflow
def flow(url=""):
    return fit(url)
"""


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    """A project with a coordinator whose store no other test uses."""
    folder = tmp_path_factory.mktemp("store")
    cluster = Cluster(folder, "dev", "--http", "ADDRESS", "--data", "data")
    try:
        cluster.wait()
        yield Project(folder / "project", cluster.url)
    finally:
        cluster.stop()


def store(project: Project, *arguments: str) -> Any:
    done = project.start("mesonctl", "--json", "store", *arguments)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_only_replaced_checkpoints_without_a_backup_are_freed(own: Project, mesonctl: str) -> None:
    own.write({"flow.py": TRAINING.replace("MESONCTL", repr(mesonctl))})
    assert "ValueError" in own.error("mesonctl", "run", "flow.py", "--wait", "-p", f"url={own.url}")
    before = store(own)
    assert {it["kind"]: it["bytes"] // MIB for it in before["holders"]} == {"run": 11, "backups": 11}
    assert before["used_bytes"] < 15 * MIB, "the two checkpoints share a chunk"
    assert store(own, "free", "--yes")["freed_bytes"] == before["replaced_checkpoint_bytes"] > 4 * MIB
    assert store(own)["holders"] == before["holders"]
    own.run("mesonctl", "run", "flow.py", "--from", "last", "--wait", "-p", f"url={own.url}")
    assert own.run("python", "-c", "import meson; print(meson.Run('last').result)") == "3"
    own.run("mesonctl", "delete", "--where", "workflow == 'flow'", "--yes")
    store(own, "free", "--yes")
    assert [(it["kind"], it["bytes"] // MIB) for it in store(own)["holders"]] == [("backups", 11)]


def test_unused_file_stays_while_it_may_get_a_reference(own: Project) -> None:
    own.write({"data": os.urandom(MIB), "w.star": 'go = wait_for(signal = "go")\nworkflow(name = "w", flow = go)'})
    run = own.run("mesonctl", "run", "w.star")
    own.run("mesonctl", "artifacts", "put", "data", "1", "data")
    own.run("mesonctl", "artifacts", "delete", "data", "1")
    now = ("free", "--yes", "--older-than", "0s")
    assert store(own, *now) == {"freed_bytes": 0, "kept_bytes": MIB, "active_run": run}
    own.run("mesonctl", "cancel", run)
    own.run("mesonctl", "status", "--watch", run)
    assert store(own, "free", "--yes") == {"freed_bytes": 0, "kept_bytes": MIB}
    assert store(own, *now) == {"freed_bytes": MIB, "kept_bytes": 0}


def test_upload_during_a_deletion_is_whole_or_refused(own: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    own.write({"empty": ""})
    monkeypatch.setenv("MESON_URL", own.url)
    client = Client()
    piece, whole = (f"sha256:{hashlib.sha256(it).hexdigest()}" for it in (b"a", b"aa"))
    client.put(f"/v1/files/{piece}?bytes=1", b"a")
    with ThreadPoolExecutor() as threads:
        freeing = threads.submit(store, own, "free", "--yes", "--older-than", "0s")
        while not list(own.folder.parent.glob("data/store/deleting/*")) and not freeing.done():
            wait([freeing], timeout=0.01)
        try:
            client.put(f"/v1/files/{whole}/pieces?bytes=2", {"content": [{"digest": piece, "bytes": 1}] * 2})
            code = ""
        except ApiError as error:
            code = error.code
        assert (code, freeing.result()["freed_bytes"]) in [("missing_piece", 1), ("", 0)]


def test_one_step_can_have_the_whole_machine(own: Project) -> None:
    mib = int(Path("/proc/meminfo").read_text().split()[1]) // 1024
    step = f'command(run = "true", resources = {{"cpus": 2, "mem": "{mib}m"}})'
    own.write({"large.star": f'a = {step}\nb = {step}\nworkflow(name = "large", flow = a | b)'})
    own.run("mesonctl", "run", "large.star")
    own.run("python", "-c", "import meson; meson.Run('last').wait(timeout=120)")


def test_folders_of_deleted_runs_are_freed_and_models_stay(own: Project) -> None:
    step = f'command(run = "head -c {8 * MIB} /dev/urandom > scratch; false", retries = 0)'
    own.write({"left.star": f'a = {step}\nworkflow(name = "left", flow = a)'})
    data, now = own.folder.parent / "data", ("free", "--yes", "--older-than", "0s")
    runs = [own.run("mesonctl", "run", "left.star") for _ in range(2)]
    for run in runs:
        own.start("mesonctl", "status", "--watch", run)
    model = next((data / "cache").iterdir()) / "models" / "weights"
    model.parent.mkdir(exist_ok=True)
    model.write_bytes(bytes(MIB))
    usage = store(own)
    assert (usage["local"]["attempt_bytes"] // (8 * MIB), usage["local"]["model_bytes"]) == (2, MIB)
    own.run("mesonctl", "delete", runs[0], "--yes")
    assert store(own, *now)["freed_bytes"] >= 8 * MIB
    assert [runs[1] in str(it) for it in data.rglob("scratch")] == [True]
    assert model.exists()
