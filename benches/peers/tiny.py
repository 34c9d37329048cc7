"""Measures tiny functions beside Ray, and a tiny command. Prints figures, values and goals.

Both sides run in turns. Ray passes its prints to the caller, and stores them in files without fsync.
"""

import contextlib
import multiprocessing
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

import python_work
from python_engines import Run, on_meson, on_ray

ROUNDS = int(os.environ.get("MESON_BENCH_ROUNDS", 3))
Engine = Callable[[], AbstractContextManager[Run]]


def seconds(engine: Engine, function: Any, count: int) -> float:
    with open(os.devnull, "w") as sink, contextlib.redirect_stdout(sink), engine() as run:
        start = time.perf_counter()
        results = run(function, {}, count)
        took = time.perf_counter() - start
    assert results == [it + 1 for it in range(count)]
    return took


def in_new_process(engine: Engine, function: Any, count: int) -> float:
    """Ray cannot start twice in one process."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        return pool.submit(seconds, engine, function, count).result()


def compare(figure: str, engines: tuple[Engine, Engine], function: Any, count: int, goal: str) -> None:
    rounds = [[in_new_process(it, function, count) for it in engines] for _ in range(ROUNDS)]
    own, other = map(statistics.median, zip(*rounds))
    print(f"{figure}\t{own / other:.2f} ({own:.2f} s / {other:.2f} s)\t{goal}", flush=True)


def command_seconds(folder: str) -> float:
    start = time.perf_counter()
    subprocess.run([os.environ["MESON_BENCH_CLIENT"], "run", "--", "true"], cwd=folder, check=True, capture_output=True)
    return time.perf_counter() - start


if __name__ == "__main__":
    os.environ["MESON_BENCH_WARM_URL"] = os.environ["MESON_URL"]
    with tempfile.TemporaryDirectory() as empty:
        took = statistics.median(command_seconds(empty) for _ in range(5 * ROUNDS))
    print(f"`mesonctl run -- true`\t{took:.2f} s\t0.3 s", flush=True)
    warm = (partial(on_meson, True), on_ray)
    compare("10,000 warm functions that print a line / Ray", warm, python_work.add_one_aloud, 10_000, "0.5")
    compare("10,000 silent warm functions / Ray", warm, python_work.add_one, 10_000, "0.5")
    apart = (partial(on_meson, False), partial(on_ray, max_calls=1))
    compare("100 functions, a process for each / Ray with `max_calls=1`", apart, python_work.add_one, 100, "below 1")
