"""A dynamic function reads the same times in each replay."""

import textwrap
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from conftest import Cluster
from dynamic import load, noted, retry

import meson

_HEAD = """
import asyncio, dataclasses, datetime as dt, logging, threading
from datetime import date, datetime, timezone
from time import monotonic, perf_counter as counter

@dataclasses.dataclass
class Job:
    start: datetime = dataclasses.field(default_factory=datetime.now)
    clock = time.time

def is_first_attempt():
    return os.environ["MESON_ATTEMPT"] == "1"

def lose_process():
    if is_first_attempt():
        time.sleep(1.1)
        os.kill(os.getpid(), 9)
"""
Start = Callable[[str], Any]


@pytest.fixture
def start(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Start:
    monkeypatch.setenv("MESON_URL", cluster.url)

    def submit(body: str) -> Any:
        head = f"@workflow(dynamic=True)\n{'async ' * ('await' in body)}def flow():\n"
        return load(tmp_path, _HEAD + head + textwrap.indent(textwrap.dedent(body), "    ")).submit()

    return submit


def test_all_clocks_give_the_same_values_in_a_replay(start: Start, tmp_path: Path) -> None:
    body = """
        import pandas
        walls = [time.time(), time.time_ns() / 1e9, Job().start.timestamp(), Job().clock()]
        walls += [it.timestamp() for it in (dt.datetime.now(timezone.utc), datetime.today())]
        walls += [time.mktime(time.localtime()), pandas.Timestamp.now("UTC").timestamp()]
        walls.append(datetime.utcnow().replace(tzinfo=timezone.utc).timestamp())
        others = [monotonic(), counter(), time.monotonic_ns(), time.strftime("%c"), time.ctime(), date.today()]
        others += [time.clock_gettime(time.CLOCK_MONOTONIC), time.clock_gettime_ns(time.CLOCK_REALTIME)]
        assert type(datetime.now()) is datetime and type(date.today()) is date and time.gmtime(0).tm_year == 1970
        note([walls, others])
        same(0)
        lose_process()
        return walls
    """
    before = time.time()
    assert all(before - 1 <= it <= time.time() for it in start(body).result)
    first, _, second = noted(tmp_path)
    assert first == second


@pytest.mark.parametrize("pause", ["same(time.sleep(0.3))", "await asyncio.sleep(0.3); same(0)"])
def test_stopwatch_includes_the_time_before_a_replay(start: Start, pause: str) -> None:
    body = f"""
        began = counter()
        assert 0 < counter() - began < 60
        {pause}
        first = same(counter() - began)
        lose_process()
        return first, counter() - began
    """
    first, whole = start(body).result
    assert first >= 0.3 and whole >= first + 1.1


@pytest.mark.parametrize("wait", ["time.sleep(0.05)", "slow.result()"])
def test_deadline_is_committed_without_a_further_call(start: Start, tmp_path: Path, wait: str) -> None:
    body = f"""
        slow = meson.start(meson.command, "while [ ! -e " + FOLDER + "/second ]; do sleep 0.05; done")
        note(deadline := time.time() + 3)
        if is_first_attempt():
            threading.Timer(2.5, os.kill, [os.getpid(), 9]).start()
        else:
            is_first("second")
        while time.time() < deadline:
            {wait}
    """
    start(body).wait(show=False)
    assert len(noted(tmp_path)) == 2 and len(set(noted(tmp_path))) == 1


def test_busy_loop_has_the_same_rounds_and_few_moments(start: Start) -> None:
    body = """
        from meson._runtime import context
        end, rounds, total = monotonic() + 1.5, 0, 0
        while (began := monotonic()) < end:
            rounds, total = rounds + 1, total + monotonic() - began
        same([rounds, total])
        lose_process()
        return len(context.caller()._journal.readings)
    """
    assert start(body).result < 1_000


def test_other_readings_of_a_replay_shift_nothing(start: Start) -> None:
    body = """
        for _ in range(3 if is_first_attempt() else 1):
            logging.warning("polled at %s", time.time())
        if not is_first_attempt():
            time.monotonic()
        same(time.time())
        lose_process()
    """
    start(body).wait(show=False)


def test_retry_reads_the_clock_again(start: Start, tmp_path: Path) -> None:
    run = start("same(time.time())\nassert not is_first('failure')")
    with pytest.raises(meson.RunFailed):
        run.wait(show=False)
    retry(run).wait(show=False)
    assert len(set(noted(tmp_path))) == 2
