"""Runs a warm `map`, and prints its seconds, and the peak memory of the coordinator and its processes in MB.

The arguments are the source of the items, their number, and the process id of `mesond dev`.
"""

import sys
import time
from pathlib import Path
from typing import Any

import psutil
import python_work

import meson


def peak_megabytes(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) * 1024 / 1e6


def main(source: str, count: int, coordinator: int) -> None:
    each = meson.step(warm=True)(python_work.add_one)
    numbers = python_work.numbers(count)

    @meson.workflow
    def items(given: list[int]) -> Any:
        if source == "result":
            return each.map(meson.step(python_work.numbers)(count))
        return each.map(given if source == "parameter" else numbers)

    meson.workflow(name="start")(lambda: each.map([1, 2, 3, 4])).submit().wait()
    start = time.perf_counter()
    results = items.submit(given=numbers if source == "parameter" else []).result
    seconds = time.perf_counter() - start
    if results != [number + 1 for number in numbers]:
        sys.exit(f"the map over a {source} has a wrong result")
    others = psutil.Process(coordinator).children(recursive=True)
    print(seconds, sum(map(peak_megabytes, [coordinator, *(it.pid for it in others)])))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
