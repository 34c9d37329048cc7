"""The progress that `run.wait()` prints."""

import pytest

from meson._client.display import Lines


def test_step_that_is_called_again_ends_with_its_totals(capsys: pytest.CaptureFixture[str]) -> None:
    lines = Lines("url")
    for calls, end in [(1, None), (2, None), (3, "2026-12-01T00:00:00Z")]:
        steps = [
            {"name": name, "state": "succeeded", "iterations": {"total": total, "succeeded": total, "failed": 0}}
            for name, total in [("load", 1), ("fit", calls)]
        ]
        lines.update({"id": "tune-1", "state": "succeeded" if end else "running", "finished_at": end, "steps": steps})
    assert capsys.readouterr().err.splitlines() == [
        "url",
        "load: succeeded, 1 of 1",
        "fit: succeeded, 1 of 1",
        "fit: succeeded, 3 of 3",
        "run tune-1 succeeded",
    ]
