"""A long row of `start()` does not wait for each commit."""

import pytest
from dynamic import load, noted, retry, until

import meson

_HEAD = """
        quick = same.with_options(warm=True)
"""


@pytest.fixture
def flow(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("MESON_URL", cluster.url)
    return lambda text: load(tmp_path, _HEAD + text)


def test_each_call_runs_once_after_lost_processes_and_a_retry(flow, tmp_path):
    text = """
        @workflow(dynamic=True)
        def flow():
            futures = []
            for number in range(90):
                futures.append(quick.start(number))
                if number in (30, 70) and is_first(str(number)):
                    os.kill(os.getpid(), 9)
            results = [it.result() for it in futures]
            assert os.path.exists(FOLDER + "/corrected")
            return results
    """
    run = flow(text).submit()
    with pytest.raises(meson.RunFailed, match="AssertionError"):
        run.wait(show=False)
    (tmp_path / "corrected").touch()
    assert retry(run).result == list(range(90))
    assert sorted(map(int, noted(tmp_path))) == list(range(90))


def test_calls_begin_without_a_wait_and_a_cancel_cleans_up(flow, tmp_path):
    text = """
        @workflow(dynamic=True)
        def flow():
            try:
                for number in range(40):
                    quick.start(number)
                await_file("never")
            finally:
                same("cleaned")
    """
    run = flow(text).submit()
    until(lambda: len(noted(tmp_path)) == 40)
    run.cancel()
    with pytest.raises(meson.RunFailed, match="cancelled"):
        run.wait(show=False)
    assert noted(tmp_path)[40:] == ["cleaned"]


@pytest.mark.parametrize("then", ["pass", "__import__('signal').pause()"])
def test_refused_call_in_a_row_fails_the_run_with_its_line(flow, tmp_path, then):
    text = """
        @workflow(dynamic=True, defaults={"env": {"KEY": meson.secret("row-key")}})
        def flow():
            for value in [*range(30), os.environ["KEY"], "later"]:
                quick.start(value)
            THEN
    """.replace("THEN", then)
    meson._client.client.Client().put("/v1/secrets/row-key", {"value": "open-sesame-123"})
    with pytest.raises(meson.RunFailed, match=r"quick.start\(value\).: it contains the value of a secret"):
        flow(text).submit().wait(show=False, timeout=120)
    assert set(noted(tmp_path)) <= set(map(str, range(30)))
