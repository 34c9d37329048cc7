"""Requests to this machine never use a proxy, and other requests do. test_wheels.py covers the quick start."""

from __future__ import annotations

import subprocess

import pipeline
import pytest
from conftest import Cluster
from recorder import Recorder

from meson import MesonError
from meson._client.client import Client
from meson._client.proxy import is_loopback

# Only the proxy gets this name, so no test resolves it.
REMOTE = "http://meson.invalid"


@pytest.fixture
def proxy(monkeypatch):
    with Recorder() as recorder:
        for name, value in recorder.as_proxy().items():
            monkeypatch.setenv(name, value)
        yield recorder


@pytest.fixture
def target():
    with Recorder() as recorder:
        yield recorder


def test_only_names_of_this_machine_are_loopback():
    for host in ["localhost", "localhost.", "a.localhost", "127.0.0.1", "127.8.9.10", "::1", "::ffff:127.0.0.1"]:
        assert is_loopback(host), host
    for host in ["", "128.0.0.1", "localhost.example.test", "127.0.0.1.example.test", "notlocalhost", "::2"]:
        assert not is_loopback(host), host


def test_package_uses_the_proxy_only_for_other_machines(cluster, proxy, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url.replace("127.0.0.1", "localhost"))
    assert pipeline.echo.submit().wait(timeout=300, show=False).state == "succeeded"
    assert proxy.requests == []
    monkeypatch.setenv("MESON_URL", REMOTE)
    with pytest.raises(MesonError, match="403"):
        Client().get("/v1/cluster")
    assert proxy.requests == [f"GET {REMOTE}/v1/cluster"]


def test_mesonctl_uses_the_proxy_only_for_other_machines(cluster, proxy, mesonctl):
    subprocess.run([mesonctl, "runs", "--url", cluster.url], check=True)
    assert proxy.requests == []
    for url, request in [(REMOTE, f"GET {REMOTE}/v1/"), ("https://meson.invalid", "CONNECT meson.invalid:443")]:
        assert subprocess.run([mesonctl, "runs", "--url", url, "--timeout", "5"], check=False).returncode != 0
        proxy.wait_for(request)


def start_coordinator(folder, store, more=""):
    (folder / "node.toml").write_text(
        f"""
        [node]
        id = 1
        cluster = "test"
        data = "data"
        shards = 1
        [http]
        listen = "ADDRESS"
        tokens = false
        [store]
        {store}
        [[pool]]
        masters = ["http://127.0.0.1:1"]
        user = "nobody"
        executor = {{ command = "meson-executor" }}
        {more}
        """
    )
    return Cluster(folder, "start", "--config", "node.toml")


@pytest.mark.parametrize("is_local", [True, False])
def test_notifications_and_traces_follow_the_same_rule(tmp_path, proxy, target, mesonctl, is_local):
    url, used, unused = (target.url, target, proxy) if is_local else (REMOTE, proxy, target)
    (tmp_path / "chat").write_text(f"{url}/chat")
    (tmp_path / "chat").chmod(0o600)
    (tmp_path / "w.star").write_text(
        "check = noop()\n"
        'workflow(name = "w", flow = repeat(do = check, until = "false", max_rounds = 1), notify = ["a"])'
    )
    more = f'[traces]\nendpoint = "{url}"\n[notify.a]\nchat_file = "{tmp_path}/chat"'
    coordinator = start_coordinator(tmp_path, f'url = "file://{tmp_path}/store"', more)
    try:
        coordinator.wait()
        for arguments in [["deploy", "w.star"], ["run", "w"]]:
            subprocess.run([mesonctl, *arguments, "--url", coordinator.url], cwd=tmp_path, check=True)
        used.wait_for("/chat")
        used.wait_for("/v1/traces")
    finally:
        coordinator.stop()
    assert unused.requests == []


@pytest.mark.parametrize("is_local", [True, False])
def test_object_store_follows_the_same_rule(tmp_path, proxy, target, is_local):
    url, used, unused = (target.url, target, proxy) if is_local else (REMOTE, proxy, target)
    options = f'endpoint = "{url}", allow_http = "true", access_key_id = "a", secret_access_key = "b"'
    coordinator = start_coordinator(tmp_path, f'url = "s3://bucket"\noptions = {{ {options} }}')
    try:
        used.wait_for("/bucket")
    finally:
        coordinator.stop()
    assert unused.requests == []
