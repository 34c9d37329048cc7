"""How the client finds the cluster, and errors without one."""

from __future__ import annotations

import subprocess
from pathlib import Path

import flows
import pytest
from meson import MesonError
from meson._client import client


@pytest.fixture(autouse=True)
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("URL", "CONTEXT", "CA", "TOKEN"):
        monkeypatch.delenv(f"MESON_{name}", raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def test_client_reads_the_contexts_of_mesonctl(mesonctl: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert client._target() == (None, ["http://127.0.0.1:7070"], None, None)
    for name, token in [("prod", "a'b"), ("te-st", 'c"d\\e')]:
        subprocess.run([mesonctl, "context", "add", name, "--url", f"https://{name}:1", "--token", token], check=True)
    assert client._target() == ("prod", ["https://prod:1"], None, "a'b")
    monkeypatch.setenv("MESON_CONTEXT", "te-st")
    assert client._target() == ("te-st", ["https://te-st:1"], None, 'c"d\\e')
    monkeypatch.setenv("MESON_URL", "http://a,http://b")
    monkeypatch.setenv("MESON_TOKEN", "t")
    assert client._target() == (None, ["http://a", "http://b"], None, "t")
    monkeypatch.delenv("MESON_URL")
    monkeypatch.setenv("MESON_CONTEXT", "other")
    with pytest.raises(MesonError, match="mesonctl context add other"):
        client._target()


def test_error_names_the_remedy_if_no_coordinator_answers(mesonctl: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(Path(mesonctl).parent))
    monkeypatch.setenv("MESON_URL", "http://127.0.0.1:1")
    with pytest.raises(
        MesonError, match=r"cannot reach a coordinator \(http://127.0.0.1:1: .*refused\); start one with"
    ):
        flows.in_order.submit()
    known = client.Client()
    known._note_answer("http://127.0.0.1:1")
    assert "has answered before" in str(known._unreachable({"http://127.0.0.1:1": ConnectionRefusedError()}))
