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


def _with_prefect() -> Any:
    """Returns the chain as a flow. Its tasks run in the process of the flow, and keep their results."""
    import prefect

    task = prefect.task(persist_result=True)(add.__wrapped__)
    return prefect.flow(name="chain")(lambda: _chain(task, CHAIN))


def chain() -> None:
    # Prefect stops its server at the exit, and needs the folder until then.
    home = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, home)
    os.environ.update(PREFECT_HOME=home, PREFECT_SERVER_ANALYTICS_ENABLED="false", DO_NOT_TRACK="1")
    os.environ.update(PREFECT_LOGGING_LEVEL="ERROR", PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS="120")
    sides = [lambda: dynamic.submit(calls=CHAIN).result, lambda: graph.submit().result, _with_prefect()]
    # The first round starts the servers and the workers.
    rounds = [[_seconds(it) for it in sides] for _ in range(ROUNDS + 1)][1:]
    own, *others = map(statistics.median, zip(*rounds))
    for name, other, goal in zip(("a graph", "Prefect"), others, ("1.3", "1")):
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
