"""Async steps start only while their measured memory fits."""

from itertools import accumulate

from conftest import Cluster
from dynamic import load, noted


def test_large_async_steps_do_not_exceed_the_memory(tmp_path, monkeypatch):
    text = """
        import asyncio

        @step(retries=0)
        async def hold(number):
            block = b"x" * (300 << 20)
            note("+")
            await asyncio.sleep(2.5)
            note("-")
            return len(block) >> 20

        @workflow
        def flow():
            return hold.map(range(6))
    """
    # Each reserves 256 MiB, so all six could start. Half a core is the need of an unknown step.
    resources = "cpus:1.2;mem:1700"
    cluster = Cluster(tmp_path, "dev", "--http", "ADDRESS", "--data", "data", "--agents", "1", "--resources", resources)
    monkeypatch.setenv("MESON_URL", cluster.url)
    try:
        cluster.wait()
        assert load(tmp_path, text).submit().result == [300] * 6
    finally:
        cluster.stop()
    assert max(accumulate(1 if it == "+" else -1 for it in noted(tmp_path))) * 300 < 1700
