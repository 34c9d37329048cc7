"""The client of a context follows the members of its cluster."""

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from meson import MesonError, Run
from meson._client.client import Client
from meson._client.members import HEADER, Members


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.tokens.add(self.headers["Authorization"])
        self.send_response(200)
        self.send_header(HEADER, self.server.members)
        self.end_headers()
        self.wfile.write(json.dumps([] if "/events" in self.path else self.server.view).encode())


class Coordinator(HTTPServer):
    def __init__(self, **view):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = self.members = f"http://127.0.0.1:{self.server_port}"
        self.view, self.tokens = view, set()
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def stop(self):
        self.shutdown()
        self.server_close()


@pytest.fixture(autouse=True)
def environment(tmp_path, monkeypatch):
    for name in ("URL", "CONTEXT", "CA", "TOKEN"):
        monkeypatch.delenv(f"MESON_{name}", raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


@pytest.fixture
def coordinators():
    old, new = Coordinator(state="running", finished_at=None), Coordinator(state="succeeded", finished_at="now")
    old.members = f"{old.url},{new.url}"
    yield old, new
    old.stop()
    new.stop()


def test_wait_continues_on_a_new_coordinator(coordinators, mesonctl):
    old, new = coordinators
    subprocess.run([mesonctl, "context", "add", "prod", "--url", old.url, "--token", "t"], check=True)
    run = Run("a")
    assert run.state == "running"
    old.stop()
    assert run.wait(timeout=30, show=False).url == f"{new.url}/runs/a"
    assert Run("a").state == "succeeded" and new.tokens == {"Bearer t"}


def test_token_of_the_environment_stays_with_its_urls(coordinators, monkeypatch):
    old, new = coordinators
    monkeypatch.setenv("MESON_URL", old.url)
    monkeypatch.setenv("MESON_TOKEN", "t")
    run = Run("a")
    assert run.state == "running"
    old.stop()
    with pytest.raises(MesonError, match="cannot reach"):
        run.wait(timeout=1, show=False)
    assert not new.tokens


def test_client_writes_the_same_file_as_mesonctl(cluster, mesonctl, tmp_path):
    file = tmp_path / "meson" / "prod.members"
    subprocess.run([mesonctl, "context", "add", "prod", "--url", cluster.url], check=True)
    subprocess.run([mesonctl, "runs"], check=True)
    expected = file.read_text()
    file.unlink()
    Client().get("/v1/runs")
    assert file.read_text() == expected == f"{cluster.url}\n{cluster.url}"


@pytest.mark.parametrize(
    ("configured", "expected"),
    [
        ("https://a", ["https://b"]),
        ("http://a", ["https://b", "http://c"]),
        ("https://localhost", ["https://b", "https://127.0.0.1", "https://[::1]"]),
    ],
)
def test_only_safe_members_are_used(tmp_path, configured, expected):
    members = Members(str(tmp_path / "no folder" / "a.members"), [configured])
    members.learn("https://removed")
    members.learn("https://b/,http://c,https://127.0.0.1,https://[::1],file:///d,https://[,")
    members.learn(None)
    assert members.urls() == [configured, *expected]


def test_members_of_other_urls_are_ignored(tmp_path):
    file = str(tmp_path / "a.members")
    Members(file, ["https://a"]).learn("https://b")
    assert Members(file, ["https://a"]).urls() == ["https://a", "https://b"]
    assert Members(file, ["https://c"]).urls() == ["https://c"]
