"""mesonctl and the package follow one rule: docs/reference/clients.md. Proxies add faults to a real coordinator."""

import hashlib
import json
import os
import re
import subprocess
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import flows
import pytest
from conftest import program

from meson import MesonError, Run
from meson._client import patience, silence
from meson._client.client import Client


class Handler(BaseHTTPRequestHandler):
    def relay(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = f"{self.command} {self.path}"
        self.server.requests.append((request, time.monotonic()))
        fault = self.server.fault(request)
        if isinstance(fault, tuple):
            status, headers = fault
            body = json.dumps({"error": {"code": "starting", "message": "not now"}}).encode()
        else:
            with closing(HTTPConnection(self.server.coordinator)) as connection:
                connection.request(self.command, self.path, body, dict(self.headers))
                response = connection.getresponse()
                status, body = response.status, response.read()
                headers = {name: it for name, it in response.getheaders() if name.lower().startswith("meson")}
        if fault == "freeze":
            self.server.ended.wait()
        elif fault != "close":
            with suppress(OSError):
                self.send_response_only(status)
                for name, value in {**headers, "Content-Length": len(body)}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body[: len(body) // 2] if fault == "cut" else body)

    do_GET = do_POST = do_PUT = relay  # noqa: N815


class Proxy(ThreadingHTTPServer):
    """`fault` returns a status with headers, or what happens to the real response: freeze, close or cut."""

    def __init__(self, coordinator):
        super().__init__(("127.0.0.1", 0), Handler)
        self.coordinator, self.requests, self.ended = coordinator, [], threading.Event()
        self.url, self.fault = f"http://127.0.0.1:{self.server_port}", lambda _: None
        threading.Thread(target=self.serve_forever, args=[0.02]).start()

    def times(self, text):
        return [at for request, at in self.requests if text in request]

    def fail(self, text, *faults):
        left = iter(faults)
        self.fault = lambda request: next(left, None) if text in request else None


@pytest.fixture
def proxies(cluster, monkeypatch):
    both = Proxy(cluster.address), Proxy(cluster.address)
    monkeypatch.setenv("MESON_URL", ",".join(it.url for it in both))
    yield both
    for proxy in both:
        proxy.ended.set()
        proxy.shutdown()
        proxy.server_close()


def command(*arguments):
    return subprocess.run([program("mesonctl"), *arguments], capture_output=True, text=True, timeout=120, check=False)


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    path = tmp_path_factory.mktemp("patience") / "flow.star"
    path.write_text('count = command("seq 100")\nworkflow(name = "patience", flow = count)')
    return path


@pytest.fixture(scope="module")
def run(cluster, file):
    return command("run", file, "--wait", "--url", cluster.url).stdout.split()[0]


@pytest.fixture(params=["mesonctl", "python"])
def do(request, run, file, capsys, monkeypatch):
    """Returns a function that acts with one client. It returns whether that has succeeded, and the messages."""
    actions = {
        "wait": (["status", "--watch", run], lambda: Run(run).wait(show=False)),
        "submit": (["run", file], flows.in_order.submit),
        "cancel": (["cancel", run], lambda: Run(run).cancel()),
        "retry": (["retry", run], lambda: Run(run).retry()),
    }

    def act(action, timeout=patience.TIMEOUT):
        arguments, call = actions[action]
        if request.param == "mesonctl":
            done = command(*arguments, "--timeout", str(timeout))
            act.code = done.returncode
            return done.returncode == 0, done.stderr
        monkeypatch.setattr(patience, "TIMEOUT", timeout)
        try:
            call()
        except MesonError as error:
            return False, capsys.readouterr().err + str(error)
        return True, capsys.readouterr().err

    act.code = None
    return act


def test_both_clients_have_the_same_limits():
    files = ["mesonctl/src/api/patience.rs", "http/src/silence/mod.rs"]
    source = "".join((Path(__file__).parents[3] / "crates" / it).read_text() for it in files)
    found = re.findall(r"const (\w+): \w+ = (?:Duration::from_(\w+)\()?([\d_]+)", source)
    limits = {name: int(number) / (1000 if unit == "millis" else 1) for name, unit, number in found}
    limits["TIMEOUT"] = int(re.search(r"(?s)--timeout.*?default:\s+(\d+)", command("--help").stdout)[1])
    # A Python client stays with the coordinator that has answered last, and so needs no list of silent ones.
    del limits["AVOID"]
    names = {**vars(patience), **vars(silence)}
    assert limits == {name: it for name, it in names.items() if name.isupper() and name != "TYPE_CHECKING"}


def test_wait_outlasts_an_outage(do, proxies):
    proxies[0].fail("/v1/runs/", "cut", *["close"] * patience.ROUNDS)
    proxies[1].fault = lambda _: "close"
    is_ok, text = do("wait")
    assert is_ok and text.count("waiting up to 300 s") == 1, text


def test_wait_without_a_first_answer_fails(do, proxies):
    proxies[0].fault = proxies[1].fault = lambda _: "close"
    is_ok, text = do("wait")
    assert not is_ok and "cannot reach" in text and "continues" not in text and do.code in (3, None)


def test_client_that_gives_up_names_the_run(do, proxies, run):
    proxies[0].fault = lambda _: "close"
    proxies[1].fault = lambda _: (503, {"Retry-After": patience.OUTAGE + 1})
    is_ok, text = do("wait")
    assert not is_ok and "not now" in text and f"run {run} continues" in text and do.code in (3, None)
    assert "cannot reach" not in text


def test_starting_coordinator_is_skipped(do, proxies):
    proxies[0].fault = lambda _: (503, {})
    do("retry")
    assert len(proxies[1].times("/retry")) == 1


def test_frozen_address_is_left_before_the_time_limit(do, proxies):
    proxies[0].fault = lambda _: "freeze"
    start = time.monotonic()
    assert do("submit", timeout=200)[0] and time.monotonic() - start < 100
    # mesonctl gives its optional read of the profile one second, too little to call a coordinator frozen.
    optional = len(proxies[0].times("/profile"))
    assert optional <= 1 and len(proxies[0].times("/v1/")) == 1 + optional


def test_upload_leaves_an_address_that_freezes(proxies, tmp_path):
    def freeze(request):
        return "freeze" if proxies[0].times("PUT /v1/files") else None

    proxies[0].fault = freeze
    (tmp_path / "data").write_bytes(content := os.urandom(300_000))
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    Client().put_file(digest, tmp_path / "data")
    assert proxies[1].times("/livez") and len(proxies[1].times("PUT /v1/files")) == 1
    with Client().open("GET", f"/v1/files/{digest}") as response:
        assert response.read() == content


def test_frozen_address_gets_no_write(do, proxies):
    proxies[0].fault = lambda _: "freeze"
    do("cancel")
    assert [len(it.times("/cancel")) for it in proxies] == [0, 1]


@pytest.mark.parametrize(("action", "fault"), [("cancel", "freeze"), ("retry", "close"), ("retry", (504, {}))])
def test_write_with_unknown_result_is_not_sent_again(do, proxies, action, fault):
    for proxy in proxies:
        proxy.fail("POST", fault)
    is_ok, text = do(action, timeout=3 if fault == "freeze" else 30)
    assert not is_ok and "may still take effect" in text
    assert sum(len(it.times("POST")) for it in proxies) == 1


def test_submission_waits_for_retry_after_within_a_limit(do, proxies, monkeypatch):
    monkeypatch.setenv("MESON_URL", proxies[0].url)
    proxies[0].fail("POST /v1/runs", (507, {"Retry-After": 1}), (429, {"Retry-After": patience.TIMEOUT}))
    is_ok, text = do("submit")
    first, second = proxies[0].times("POST /v1/runs")
    assert not is_ok and second - first >= 1 and do.code in (3, None)
    assert "waiting up to 30 s: not now" in text and text.strip().endswith("not now")


def test_mesonctl_prints_each_line_of_a_cut_log_once(proxies, run):
    for proxy in proxies:
        proxy.fail("/logs/stdout", "cut")
    assert command("logs", "--follow", run).stdout.split() == [str(it + 1) for it in range(100)]


def test_python_result_outlasts_an_outage_after_the_end(proxies, run):
    proxies[0].fail("/definition", "cut")
    assert Run(run).result is None


def test_python_timeout_ends_a_wait_during_an_outage(proxies, run):
    proxies[0].fault = proxies[1].fault = lambda _: "cut"
    with pytest.raises(TimeoutError, match=f"run {run} continues"):
        Run(run).wait(timeout=0.1)
