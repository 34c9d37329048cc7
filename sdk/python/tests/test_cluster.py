"""Runs of the SDK on a real cluster."""

from __future__ import annotations

from pathlib import Path

import pipeline
import pytest
from conftest import Cluster
from meson import MesonError, Run, RunFailed
from meson._client.client import ApiError


@pytest.fixture(autouse=True)
def address(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESON_URL", cluster.url)
    # Local runs write files.
    monkeypatch.chdir(tmp_path)


def test_run_gives_the_same_results_as_a_local_one(capfd: pytest.CaptureFixture[str]) -> None:
    run = pipeline.train.submit(month="x").wait(timeout=60)
    local = pipeline.train.local(month="x")
    assert run["split"].result == local["split"].result == ["x-a", "x-b"]
    found = run["best"].result
    assert found["error"] == local["best"].result["error"] == 0.75
    assert (found["folder"] / "model.txt").read_text() == "x-a 4"
    assert [model.read_text() for model in run["fit"].model] == ["x-a 2", "x-a 4", "x-b 2", "x-b 4"]
    rows = run["fit"].rows()
    assert [(row["part"], row["depth"], row["rmse"], row["state"]) for row in rows][3] == ("x-b", 4, 0.75, "succeeded")
    assert Run(run.id).state == "succeeded"
    assert f"run {run.id} succeeded" in capfd.readouterr().err


def test_values_arrive_as_they_are() -> None:
    run = pipeline.echo.submit().wait(timeout=60, show=False)
    names = ["same", "same_2", "same_3", "same_4"]
    assert [run[name].result for name in names] == pipeline.VALUES
    local = pipeline.echo.local()
    assert [local[name].result for name in names] == pipeline.VALUES


def test_results_of_a_repeat_are_those_of_the_last_round() -> None:
    run = pipeline.rounds.submit().wait(timeout=60, show=False)
    assert run["multiply"].result == pipeline.rounds.local()["multiply"].result == [2, 20]


def test_failed_run_names_the_line_of_the_user() -> None:
    run = pipeline.fail.submit()
    with pytest.raises(RunFailed, match=r"pipeline.py:\d+: ZeroDivisionError: division by zero"):
        run.wait(timeout=60, show=False)
    assert "ZeroDivisionError" in (run["divide"].error or "")


def test_run_with_the_same_key_starts_once() -> None:
    once = pipeline.fail.with_options(key="first", tags={"team": "ads"})
    assert once.submit().id == once.submit().id


def test_deploy_returns_the_version() -> None:
    assert pipeline.train.deploy(note="first") == "train@1"
    assert pipeline.train.deploy() == "train@1"


def test_errors_have_the_words_of_the_server() -> None:
    with pytest.raises(ApiError, match="workflow train does not have it") as error:
        pipeline.train.submit(mnoth="x")
    assert error.value.status == 400
    with pytest.raises(MesonError, match="no-1"):
        _ = Run("no-1").state


def test_wrong_token_is_an_error(cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "store").mkdir()
    (tmp_path / "node.toml").write_text(
        f"""
        [node]
        id = 1
        cluster = "test"
        data = "data"
        shards = 1
        [http]
        listen = "ADDRESS"
        tokens = true
        [store]
        url = "file://{tmp_path}/store"
        [[pool]]
        masters = ["http://127.0.0.1:1"]
        user = "meson"
        executor = {{ command = "meson-executor" }}
        """
    )
    secured = Cluster(tmp_path, "start", "--config", "node.toml")
    try:
        secured.wait()
        monkeypatch.setenv("MESON_URL", secured.url)
        monkeypatch.setenv("MESON_TOKEN", "meson_ada_0000")
        with pytest.raises(ApiError) as error:
            pipeline.train.submit()
        assert error.value.status == 401
        with monkeypatch.context() as in_step:
            (tmp_path / "meson").mkdir()
            (tmp_path / "meson/contexts.toml").write_text(f'current = "a"\n[context.a]\nurls = ["{cluster.url}"]\n')
            in_step.setenv("XDG_CONFIG_HOME", str(tmp_path))
            in_step.setenv("MESON_CLUSTER_URL", secured.url)
            in_step.delenv("MESON_URL")
            in_step.delenv("MESON_TOKEN")
            assert pipeline.fail.submit().url.startswith(cluster.url)
    finally:
        secured.stop()


def test_notebook_runs_its_own_functions_and_shows_a_table(monkeypatch: pytest.MonkeyPatch) -> None:
    nbclient = pytest.importorskip("nbclient")
    nbformat = pytest.importorskip("nbformat")
    cells = [
        "import math\nfrom meson import step, workflow\nbase = 10",
        "@step(resources={'cpus': 0.1, 'mem': '64m'})\ndef log(number: int) -> float:\n    return math.log(number, base)",
        "@workflow\ndef logs():\n    log.map([10, 100])",
        "run = logs.submit().wait(timeout=60)\nrun['log'].result",
    ]
    # For the kernel, which is another process.
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[1] / "src"))
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(cell) for cell in cells])
    nbclient.NotebookClient(notebook, kernel_name="python3").execute()
    table, result = notebook.cells[-1].outputs
    assert "succeeded, 2 of 2" in table["data"]["text/html"]
    assert result["data"]["text/plain"] == "[1.0, 2.0]"
