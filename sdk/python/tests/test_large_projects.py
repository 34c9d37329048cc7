"""Projects that go to the store in chunks."""

from __future__ import annotations

import io
import json
import os
import tarfile
import tempfile
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from meson import MesonError
from meson._client import sending
from meson._client.client import Client
from meson._shipping import bundle as bundles
from meson._shipping import memo
from meson._shipping.chunks import Chunks, digest_of


def fill(folder: Path) -> None:
    (folder / "data").mkdir()
    for number in range(40):
        (folder / "data" / str(number)).write_bytes(os.urandom(40_000))
    (folder / "data" / ("é" * 70)).write_bytes(os.urandom(1_100_000))


def read(folder: Path) -> bundles.Bundle:
    bundle = bundles.Bundle(str(folder))
    bundle.add("data", "the data")
    return bundle


def test_only_changed_files_are_read_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    fill(tmp_path)
    opened, original = [], bundles._read
    monkeypatch.setattr(bundles, "_read", lambda file, size: opened.append(file) or original(file, size))

    def count(settled_seconds: int) -> int:
        monkeypatch.setattr(memo, "_SETTLED_SECONDS", settled_seconds)
        opened.clear()
        read(tmp_path).memo.save()
        return len(opened)

    assert [count(it) for it in (3600, -3600, -3600)] == [41, 41, 0]
    earlier, file = read(tmp_path), tmp_path / "data/7"
    before = file.stat()
    while file.stat().st_ctime_ns == before.st_ctime_ns:
        file.write_bytes(bytes(before.st_size))
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert count(-3600) == 1
    with pytest.raises(MesonError, match="data/7: it changed while the project was read"):
        Chunks(earlier)


def test_project_goes_as_a_whole_without_the_store(tmp_path: Path) -> None:
    sent = []

    class WithoutStore:
        def open(self, method: str, path: str, query: object, body: bytes) -> io.BytesIO:
            sent.append(body)
            return io.BytesIO(b'{"missing": [], "problem": "the store does not respond"}')

    fill(tmp_path)
    with pytest.warns(UserWarning, match="as a whole: the store does not respond"):
        assert sending.upload(WithoutStore(), read(tmp_path), {}) == digest_of(sent[-1])
    with tarfile.open(fileobj=io.BytesIO(sent[-1])) as archive:
        assert len(archive.getnames()) == 41


def test_both_clients_send_only_the_edit(project: Any, cluster: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    flow = 'workflow(name = "chunked", flow = command("true", name = "a", files = ["data"]))'
    project.write({"flow.star": flow})
    fill(project.folder)

    def send(method: str) -> Any:
        index = Chunks(read(project.folder)).index
        headers = {"Content-Type": "application/octet-stream"}
        body = None if method == "GET" else index
        return urlopen(Request(f"{cluster.url}/v1/bundles/{digest_of(index)}", body, headers, method=method))

    project.run("mesonctl", "deploy", "flow.star")
    assert json.load(send("POST")) == {"missing": []}
    with tarfile.open(fileobj=io.BytesIO(send("GET").read())) as archive:
        assert len(archive.getnames()) == 41
    (project.folder / "data/7").write_bytes(os.urandom(40_000))
    assert len(json.load(send("POST"))["missing"]) == 1
    with pytest.raises(HTTPError, match="409"):
        send("PUT")
    monkeypatch.setenv("MESON_URL", cluster.url)
    sending.upload(Client(), read(project.folder), {})
    assert json.load(send("POST")) == {"missing": []}
    project.run("mesonctl", "deploy", "flow.star")
    assert "data/7" in project.start("mesonctl", "workflow", "diff", "chunked").stdout


def test_step_gets_the_edit_but_no_earlier_writes(project: Any) -> None:
    script = "echo {} $(ls) $(cat data/* | wc -c); echo x > data/3; rm data/25; touch new"
    project.write({"old/a": "", "run.sh": script.format(1)})
    fill(project.folder)
    command = ("mesonctl", "run", "--copy", "--", "sh", "run.sh")
    assert "1 data old run.sh 2700000" in project.start(*command).stdout.splitlines()
    project.write({"run.sh": script.format(2)})
    (project.folder / "old/a").unlink()
    assert "2 data run.sh 2700000" in project.start(*command).stdout.splitlines()
