"""Prints the seconds of a cached `map` whose steps read outside files, and those of a run with one task."""

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

from meson import Run, step, workflow


@step(cache=True)
def read(folder: str, number: int) -> str:
    return Path(folder, str(number)).read_text()


@step
def nothing() -> None:
    pass


@workflow
def cached_map(folder: str, numbers: list[int]) -> None:
    read.partial(folder=folder).map(number=numbers)


@workflow
def one_task() -> None:
    nothing()


def measure(work: str, submit: Callable[[], Run]) -> None:
    start = time.monotonic()
    submit().wait(show=False)
    print(f"{work}\tMeson\t{time.monotonic() - start}", flush=True)


def main(folder: str) -> None:
    numbers = list(range(round(1_000 * float(os.environ["MESON_BENCH_WORK"]))))
    for number in numbers:
        Path(folder, str(number)).write_text(str(number))
    # It comes first, so that it needs a new job like a check, and gets no worker.
    measure("run with one task", one_task.submit)
    cached_map.submit(folder=folder, numbers=numbers).wait(show=False)
    measure("cached map of 1,000 steps", lambda: cached_map.submit(folder=folder, numbers=numbers))


if __name__ == "__main__":
    main(sys.argv[1])
