"""By default, no coordinator serves another user of its machine without a token."""

from __future__ import annotations

import os
import pwd
import re
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest
from conftest import program
from project import Project

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket to another user")

# Starts a program for which socket(AF_NETLINK, …) fails: <https://man7.org/linux/man-pages/man2/seccomp.2.html>
_WITHOUT_SOCK_DIAG = """
import ctypes, errno, os, platform, socket, struct, sys
LOAD, IF_EQUAL, RETURN, SET_SECCOMP, FILTER = 0x20, 0x15, 0x06, 22, 2
call = {"x86_64": 41, "aarch64": 198}[platform.machine()]
rules = [(LOAD, 0, 0, 0), (IF_EQUAL, 0, 3, call), (LOAD, 0, 0, 16), (IF_EQUAL, 0, 1, socket.AF_NETLINK)]
rules += [(RETURN, 0, 0, 0x50000 | errno.EAFNOSUPPORT), (RETURN, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
assert ctypes.CDLL(None).prctl(SET_SECCOMP, FILTER, struct.pack("HP", len(rules), ctypes.addressof(code))) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""
WITHOUT_SOCK_DIAG = (sys.executable, "-c", _WITHOUT_SOCK_DIAG)


def status(port: int, user: str, request: str = "GET /v1/runs", *, tls: bool = False, **headers: str) -> int:
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as http:
        http.sock = socket.socket()
        os.fchown(http.sock.fileno(), pwd.getpwnam(user).pw_uid, -1)
        http.sock.connect(("127.0.0.1", port))
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            http.sock = context.wrap_socket(http.sock)
        method, path = request.split()
        http.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        return http.getresponse().status


@contextmanager
def started(folder: Path, http: str = "", before: tuple[str, ...] = ()) -> Iterator[int]:
    """Runs `mesond start`, and returns its port."""
    (folder / "node.toml").write_text(
        f"""
        node = {{ id = 1, cluster = "test", data = "data", shards = 1 }}
        store.url = "file://{folder}/store"
        pool = [{{ masters = ["http://127.0.0.1:1"], user = "nobody", executor.command = "meson-executor" }}]
        [http]
        listen = "127.0.0.1:0"
        {http}
        """
    )
    command = [*before, program("mesond"), "start", "--config", "node.toml"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as mesond:
        try:
            assert mesond.stdout
            yield int(mesond.stdout.readline().rpartition(":")[2])
        finally:
            mesond.terminate()


def admin(folder: Path) -> str:
    token = Project(folder, "").run("mesonctl", "token", "create", "--role", "admin", "--secret", "data/secret")
    return f"Bearer {token}"


@pytest.mark.parametrize(("http", "other"), [("", 403), ("tls = true", 403), ("insecure = true", 200)])
def test_start_serves_only_its_user_on_loopback(tmp_path: Path, http: str, other: int) -> None:
    tls = "tls" in http
    with started(tmp_path, http) as port:
        assert [status(port, user, tls=tls) for user in ("root", "nobody")] == [200, other]
        assert status(port, "nobody", "GET /livez", tls=tls) == 200
        assert status(port, "nobody", tls=tls, authorization=admin(tmp_path)) == 200


def test_forwarded_request_keeps_the_role_of_its_token(tmp_path: Path) -> None:
    with started(tmp_path) as port:
        token = Project(tmp_path, f"http://127.0.0.1:{port}").run("mesonctl", "token", "create", "--role", "viewer")
        assert status(port, "root", "GET /v1/tokens", meson_forwarded_by="2") == 200
        assert status(port, "root", "GET /v1/tokens", meson_forwarded_by="2", authorization=f"Bearer {token}") == 403


def test_start_needs_tokens_without_the_kernel_check(tmp_path: Path) -> None:
    with started(tmp_path, before=WITHOUT_SOCK_DIAG) as port:
        assert [status(port, user) for user in ("root", "nobody")] == [401, 401]
        assert status(port, "nobody", authorization=admin(tmp_path)) == 200


def test_local_needs_tokens_without_the_kernel_check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("DATA", "CONFIG"):
        monkeypatch.setenv(f"XDG_{name}_HOME", str(tmp_path))
    monkeypatch.setenv("PATH", str(Path(program("mesonctl")).parent), prepend=os.pathsep)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    flow = """
        import meson

        @meson.step
        def own_run():
            import os
            assert len(meson.list_runs().rows()) == 1
            return os.environ["MESON_RUN"]

        @meson.workflow
        def flow():
            return own_run()

        if __name__ == "__main__":
            print(flow.submit().result)
    """
    project = Project(tmp_path / "project", "")
    project.write({"../meson/local/url": f"http://127.0.0.1:{port}", "flow.py": flow})
    try:
        run = project.run(*WITHOUT_SOCK_DIAG, sys.executable, "flow.py")
        assert "succeeded" in project.start("mesonctl", "status", run).stdout
        assert status(port, "nobody") == 401
        pid = (tmp_path / "meson/local/process").read_text()
        agents = [it for file in Path(f"/proc/{pid}/task").glob("*/children") for it in file.read_text().split()]
        sockets = subprocess.check_output(["ss", "-Hltnp"], text=True)
        ports = re.findall(rf"127.0.0.1:(\d+) .*pid=(?:{'|'.join([pid, *agents])}),", sockets)
        # The master and two agents.
        mesos = [int(it) for it in ports if int(it) != port]
        assert [status(it, "nobody", "GET /health", authorization="Bearer wrong") for it in mesos] == [403] * 3
    finally:
        project.run("mesonctl", "local", "stop")
