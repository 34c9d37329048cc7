"""Measures async dynamic workflows beside Temporal's development server, and prints a figure, its value and its goal.

`cargo xtask bench --only awaiting` prepares everything and calls it. Arguments select parts by their names.
"""

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import awaiting_work as work

# `--previous` runs this file with the package of another release.
if TYPE_CHECKING:
    from meson._entry.workflows import Workflow

ROUNDS = int(os.environ.get("MESON_BENCH_ROUNDS", 3))


def _seconds(function: Callable[[], object]) -> float:
    start = time.perf_counter()
    function()
    return time.perf_counter() - start


def _beside_temporal(figure: str, name: str, own: Callable[[], object], goal: str) -> None:
    """The sides take turns. The first round starts the workers, and does not count."""
    command = [sys.executable, "temporal_worker.py"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as temporal:
        assert temporal.stdout
        rounds = []
        for _ in range(ROUNDS + 1):
            print(name, file=temporal.stdin, flush=True)
            rounds.append((float(temporal.stdout.readline()), _seconds(own)))
    other, ours = (statistics.median(it) for it in zip(*rounds[1:]))
    print(f"{figure} / Temporal\t{ours / other:.2f} ({ours:.1f} s, {other:.1f} s)\t{goal}", flush=True)


def waiting() -> None:
    def run() -> None:
        assert work.waiting.submit(calls=200).result == 200

    _beside_temporal("200 async steps that wait a second", "waiting", run, "1.2")


def crowd() -> None:
    def run() -> None:
        runs = [work.three_calls.submit() for _ in range(100)]
        assert all(it.result == 3 for it in runs)

    _beside_temporal("100 dynamic runs of three calls", "crowd", run, "1")


def fan_out() -> None:
    def run(flow: "Workflow") -> None:
        assert len(flow.submit(calls=1_000).result) == 1_000

    rounds = [(_seconds(lambda: run(work.started)), _seconds(lambda: run(work.mapped))) for _ in range(ROUNDS + 1)]
    own, other = (statistics.median(it) for it in zip(*rounds[1:]))
    print(f"1,000 warm dynamic calls at once / a map\t{own / other:.2f} ({own:.1f} s, {other:.1f} s)\t2", flush=True)


def sleeping() -> None:
    runs, processes = [work.sleeping.submit() for _ in range(1_000)], set()
    for run in runs:
        while "frees its resources" not in (log := run.logs()):
            assert run.state == "running"
            time.sleep(0.1)
        processes.add(next(filter(str.isdigit, log.split())))
    time.sleep(1)
    print(
        f"processes of 1,000 runs that sleep for a day\t{sum(Path('/proc', it, 'cwd').exists() for it in processes)}\t0"
    )


if __name__ == "__main__":
    for part in (waiting, fan_out, crowd, sleeping):
        if part.__name__ in (sys.argv[1:] or [part.__name__]):
            part()
