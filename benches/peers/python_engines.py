"""Runs the functions of `python_work.py` on each engine, and prints lines with work, engine and seconds.

`cargo xtask bench --only python` prepares everything and calls it. Arguments select work or engines by their names.

Each engine runs when the time starts, but has not imported the libraries. The time ends when the caller has all
results, which must be equal on all engines. Plain processes are started within the time. All engines use one process
for each core.
"""

import functools
import logging
import multiprocessing
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import python_work

import meson

CORES = len(os.sched_getaffinity(0))
# Runs a function with its fixed arguments for the numbers below a count.
Run = Callable[[Any, dict[str, str], int], list[Any]]


@contextmanager
def plain() -> Iterator[Run]:
    def run(function: Any, fixed: dict[str, str], count: int) -> list[Any]:
        with multiprocessing.get_context("fork").Pool(CORES) as pool:
            return pool.map(functools.partial(function, **fixed), range(count), chunksize=1)

    yield run


@contextmanager
def on_ray() -> Iterator[Run]:
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    # Ray then uses the loopback address.
    os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
    import ray

    def run(function: Any, fixed: dict[str, str], count: int) -> list[Any]:
        remote = ray.remote(function)
        return list(ray.get([remote.remote(number, **fixed) for number in range(count)]))

    with tempfile.TemporaryDirectory() as home:
        # Without this file, Ray asks the metadata servers of clouds where it runs, even without usage statistics.
        Path(home, "ray_bootstrap_config.yaml").write_text("provider: {type: local}")
        with mock.patch.dict(os.environ, HOME=home):
            ray.init(num_cpus=CORES, include_dashboard=False, logging_level=logging.ERROR, _temp_dir=home)
        try:
            run(python_work.add_one, {}, 10 * CORES)
            yield run
        finally:
            ray.shutdown()


@contextmanager
def on_dask() -> Iterator[Run]:
    from distributed import Client

    options = {"host": "127.0.0.1", "dashboard_address": None, "silence_logs": logging.CRITICAL}
    with Client(n_workers=CORES, threads_per_worker=1, **options) as client:

        def run(function: Any, fixed: dict[str, str], count: int) -> list[Any]:
            return list(client.gather(client.map(function, range(count), pure=False, **fixed)))

        run(python_work.add_one, {}, 10 * CORES)
        yield run


@contextmanager
def on_meson(warm: bool) -> Iterator[Run]:
    def run(function: Any, fixed: dict[str, str], count: int) -> list[Any]:
        each = meson.step(resources={"cpus": 0.5, "mem": "1g"}, warm=warm)(function).partial(**fixed)
        # A tiny function is shorter than the commits before and after it, so other attempts use the core meanwhile.
        parallel = None if function is python_work.add_one else CORES
        flow = meson.workflow(name="bench")(lambda: each.map(list(range(count)), max_parallel=parallel))
        return list(flow.submit().result)

    run(python_work.add_one, {}, 10 * CORES)
    yield run


def main() -> None:
    os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
    from huggingface_hub import snapshot_download

    folder = snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])
    engines: dict[str, Callable[[], AbstractContextManager[Run]]] = {
        "plain processes": plain,
        "Ray": on_ray,
        "Dask": on_dask,
        "Meson": functools.partial(on_meson, False),
        "Meson, warm": functools.partial(on_meson, True),
    }
    works = {
        "1,000 functions": (python_work.add_one, {}, 1000),
        "100 fits": (python_work.fit, {}, 100),
        "embeddings": (python_work.embed, {"folder": folder}, 20),
    }
    # Ray and Dask set this for their workers.
    os.environ["OMP_NUM_THREADS"] = "1"
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    expected: dict[str, list[Any]] = {}
    for engine in [name for name in engines if name in sys.argv] or engines:
        with engines[engine]() as run:
            for work in [name for name in works if name in sys.argv] or works:
                if work == "embeddings" and engine in ("Ray", "Dask"):
                    continue
                start = time.perf_counter()
                results = run(*works[work])
                print(work, engine, f"{time.perf_counter() - start:.3f}", sep="\t", flush=True)
                if results != expected.setdefault(work, results):
                    sys.exit(f"{engine} has other results for {work}")


if __name__ == "__main__":
    main()
