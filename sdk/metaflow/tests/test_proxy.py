"""The client reaches a coordinator on this machine without the proxy, and other coordinators through it."""

import os

import metaflow  # noqa: F401  Loads the extension.
import pytest

from metaflow_extensions.meson.plugins.client import MesonClient, MesonException


def test_only_other_machines_are_reached_through_the_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "")
    # Nothing listens on this port.
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    assert MesonClient().get("/v1/cluster")

    # The coordinator acts as the proxy. The name does not exist, so a direct request would get no response.
    monkeypatch.setenv("http_proxy", os.environ["MESON_URL"])
    monkeypatch.setenv("MESON_URL", "http://meson.invalid")
    with pytest.raises(MesonException) as error:
        MesonClient().get("/v1/unknown")
    assert "cannot reach" not in str(error.value)
