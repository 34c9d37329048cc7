"""The client tells a refusal from an outage, because a local run survives only the outage."""

import os
import socket
import threading

import metaflow  # noqa: F401  Loads the extension.
import pytest

from metaflow_extensions.meson.plugins import client
from metaflow_extensions.meson.plugins.client import MesonClient, MesonException, MesonUnreachable


def test_refused_definition_lists_its_problems():
    definition = {"format": 1, "name": "not a name!", "nodes": [], "root": 0}
    with pytest.raises(MesonException, match="\n  - ") as error:
        MesonClient().start("/v1/runs", {"definition": definition})
    assert not isinstance(error.value, MesonUnreachable)


def test_missing_coordinator_is_unreachable(monkeypatch):
    monkeypatch.setattr(client, "PATIENCE", 0)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("MESON_URL", f"http://127.0.0.1:{closed.getsockname()[1]}")
        with pytest.raises(MesonUnreachable, match="cannot reach a coordinator"):
            MesonClient().get("/v1/cluster")


def test_request_is_repeated_if_its_response_is_cut(monkeypatch):
    def answer_once(server):
        with server, server.accept()[0] as connection:
            connection.recv(65536)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{")

    server = socket.create_server(("127.0.0.1", 0))
    monkeypatch.setenv("MESON_URL", f"http://127.0.0.1:{server.getsockname()[1]},{os.environ['MESON_URL']}")
    monkeypatch.setattr(client, "PATIENCE", 600)
    threading.Thread(target=answer_once, args=(server,), daemon=True).start()
    assert MesonClient().get("/v1/cluster")
