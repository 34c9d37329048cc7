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


# It may get a worker that is left, whereas a check needs a new job.
@step
def nothing() -> None:
    pass


@workflow
def cached_map(folder: str, numbers: list[int]) -> None:
    read.partial(folder=folder).map(number=numbers)


@workflow
def one_task() -> None:
    nothing()


def main(folder: str) -> None:
    numbers = list(range(round(1_000 * float(os.environ["MESON_BENCH_WORK"]))))
    for number in numbers:
        Path(folder, str(number)).write_text(str(number))
    cached_map.submit(folder=folder, numbers=numbers).wait(show=False)
    starts: dict[str, Callable[[], Run]] = {
        "cached map of 1,000 steps": lambda: cached_map.submit(folder=folder, numbers=numbers),
        "run with one task": one_task.submit,
    }
    for work, submit in starts.items():
        start = time.monotonic()
        submit().wait(show=False)
        print(f"{work}\tMeson\t{time.monotonic() - start}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
