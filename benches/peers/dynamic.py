"""Measures dynamic workflows beside a graph and Prefect, and prints lines with a figure, its value and its goal.

`cargo xtask bench --only dynamic` prepares everything and calls it. Arguments select parts by their names.
"""

import atexit
import os
import shutil
import statistics
import sys
import tempfile
import time
import uuid
from typing import Any

import meson

CHAIN, ROUNDS = 200, 3


@meson.step
def add(number: int) -> int:
    return number + 1


def _chain(step: Any, calls: int) -> Any:
    number = 0
    for _ in range(calls):
        number = step(number)
    return number


@meson.workflow
def graph() -> Any:
    return _chain(add, CHAIN)


@meson.workflow(dynamic=True)
def dynamic(calls: int) -> Any:
    return _chain(add, calls)


@meson.workflow(dynamic=True)
def replayed(calls: int) -> float:
    """Loses its process after the last call, and returns the time of that call. The next attempt only replays."""
    assert _chain(add.with_options(warm=True), calls) == calls
    ended = now()
    if os.environ["MESON_ATTEMPT"] == "1":
        os.kill(os.getpid(), 9)
    return ended


@meson.step
def now() -> float:
    return time.time()


def _seconds(work: Any) -> float:
    start = time.perf_counter()
    assert work() == CHAIN
    return time.perf_counter() - start


def _with_prefect() -> tuple[float, float]:
    """Returns the seconds until the flow returns, and until its server has recorded all tasks.

    The tasks run in the process of the flow, and keep their results. The server learns of them in the background.
    """
    import prefect
    from prefect.client.schemas.filters import FlowFilter

    name = uuid.uuid4().hex
    task = prefect.task(persist_result=True)(add.__wrapped__)
    flow, own = prefect.flow(name=name)(lambda: _chain(task, CHAIN)), FlowFilter(name={"any_": [name]})
    start = time.perf_counter()
    returned = _seconds(flow)
    with prefect.get_client(sync_client=True) as client:
        while sum(it.state_name == "Completed" for it in client.read_task_runs(flow_filter=own)) < CHAIN:
            if time.perf_counter() - start > returned + 60:
                return returned, float("nan")
            time.sleep(1)
    return returned, time.perf_counter() - start


def _medians(measure: Any) -> list[float]:
    # The first round starts the servers and the workers.
    rounds = [measure() for _ in range(ROUNDS + 1)][1:]
    return [statistics.median(it) for it in zip(*rounds)]


def chain() -> None:
    # Prefect stops its server at the exit, and needs the folder until then.
    home = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, home)
    os.environ.update(PREFECT_HOME=home, PREFECT_SERVER_ANALYTICS_ENABLED="false", DO_NOT_TRACK="1")
    os.environ.update(PREFECT_LOGGING_LEVEL="ERROR", PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS="120")
    sides = [lambda: dynamic.submit(calls=CHAIN).result, lambda: graph.submit().result]
    # Prefect comes last, because its server would slow down the next side.
    own, *others = _medians(lambda: [_seconds(it) for it in sides]) + _medians(_with_prefect)
    for name, other, goal in zip(("a graph", "Prefect", "Prefect, until recorded"), others, ("1.3", "1", "")):
        print(f"chain of {CHAIN} dynamic calls / {name}\t{own / other:.2f} ({own:.1f} s, {other:.1f} s)\t{goal}")


def growth() -> None:
    seconds = []
    for calls in (1_000, 10_000):
        start, run = time.time(), replayed.submit(calls=calls)
        seconds.append((run.result - start, run["workflow"].rows()[0]["seconds"]))
    for name, few, many in zip(("dynamic calls", "replayed calls"), *seconds):
        print(f"10,000 {name} / 1,000\t{many / few:.1f} ({many:.1f} s, {few:.1f} s)\t12")


def crowd() -> None:
    start = time.perf_counter()
    runs = [dynamic.submit(calls=3) for _ in range(100)]
    assert all(run.result == 3 for run in runs)
    print(f"100 dynamic runs at once, with three calls each\t{time.perf_counter() - start:.0f} s\t")


if __name__ == "__main__":
    for part in (growth, crowd, chain):
        if part.__name__ in (sys.argv[1:] or [part.__name__]):
            part()
