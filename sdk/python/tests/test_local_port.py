"""Without a URL, clients send nothing to another user that listens on the local port."""

import os
import pwd
import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from project import Project

from meson import MesonError
from meson._client.client import Client

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket to another user")


class Recorder(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"items": []}')


@pytest.fixture
def server(request, tmp_path, monkeypatch, mesonctl):
    """Takes the place of the usual port."""
    host = getattr(request, "param", "127.0.0.1")
    monkeypatch.setattr(HTTPServer, "address_family", socket.AF_INET6 if ":" in host else socket.AF_INET)
    monkeypatch.setattr(socket, "getfqdn", str)
    for name in ("URL", "CONTEXT", "TOKEN"):
        monkeypatch.delenv(f"MESON_{name}", raising=False)
    for name in ("DATA", "CONFIG"):
        monkeypatch.setenv(f"XDG_{name}_HOME", str(tmp_path))
    monkeypatch.setenv("PATH", str(Path(mesonctl).parent), prepend=os.pathsep)
    with HTTPServer((host, 0), Recorder) as server:
        server.paths, server.url = [], f"http://127.0.0.1:{server.server_port}"
        server.project = Project(tmp_path, "")
        server.project.write({"meson/local/url": server.url})
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        yield server
        server.shutdown()
        server.project.run("mesonctl", "local", "stop")


def give_away(server):
    os.fchown(server.fileno(), pwd.getpwnam("nobody").pw_uid, -1)


@pytest.mark.parametrize("server", ["127.0.0.1", "0.0.0.0", "::", "::ffff:127.0.0.1"], indirect=True)
def test_each_request_checks_the_user_of_the_port(server):
    client = Client()
    client.get("/v1/runs")
    server.project.run("mesonctl", "runs")
    server.paths.clear()
    give_away(server)
    with pytest.raises(MesonError, match="belongs to the user nobody"):
        client.get("/v1/runs")
    for command in ("runs", "run train --token t", "login", "context add here"):
        assert "belongs to the user nobody" in server.project.error("mesonctl", *command.split())
    assert not server.paths


def test_named_url_may_belong_to_another_user(server):
    give_away(server)
    for command in (["mesonctl", "run", "train"], ["python", "-c", "import meson; meson.list_runs()"]):
        server.paths.clear()
        assert "started" not in server.project.start(*command, MESON_URL=server.url).stderr
        assert server.paths


def test_own_coordinator_starts_on_a_free_port(server):
    give_away(server)
    done = server.project.start("python", "-c", "import meson; meson.list_runs()")
    assert done.returncode == 0 and "belongs to another user" in done.stderr, done.stderr
    server.project.run("mesonctl", "runs")
    assert "stopped" in server.project.run("mesonctl", "local", "stop")
    assert not server.paths
