"""Runs the functions of `python_work.py` on each engine, and prints lines with work, engine and seconds.

`cargo xtask bench --only python` prepares everything and calls it. Arguments select work or engines by their names.

Each engine runs when the time starts, but has not imported the libraries. The time ends when the caller has all
results, which must be equal on all engines. Plain processes are started within the time. The peers use one process
with one thread for each core, and all cores for a single call. Meson has its default settings.
"""

import functools
import importlib.metadata
import logging
import multiprocessing
import os
import pickle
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
WORK = float(os.environ.get("MESON_BENCH_WORK", 1))
# Runs a function with its fixed arguments for the numbers below a count.
Run = Callable[[Any, dict[str, Any], int], list[Any]]


@contextmanager
def plain() -> Iterator[Run]:
    def run(function: Any, fixed: dict[str, Any], count: int) -> list[Any]:
        threads = {"OMP_NUM_THREADS": "1"} if count > 1 else {}
        with mock.patch.dict(os.environ, threads), multiprocessing.get_context("fork").Pool(CORES) as pool:
            return pool.map(functools.partial(function, **fixed), range(count), chunksize=1)

    yield run


def in_fork(function: Any, number: int) -> Any:
    if function is python_work.fit:
        # The forks share the import, as those of Meson do.
        importlib.import_module("sklearn.datasets")
        importlib.import_module("sklearn.svm")
    source, sink = os.pipe()
    if (child := os.fork()) == 0:
        os.write(sink, pickle.dumps(function(number)))
        os._exit(0)
    os.close(sink)
    with open(source, "rb") as pipe:
        result = pickle.load(pipe)
    os.waitpid(child, 0)
    return result


@contextmanager
def forks() -> Iterator[Run]:
    """The limit for any engine that gives each call a new process."""
    with plain() as run:
        yield lambda function, fixed, count: run(functools.partial(in_fork, function), fixed, count)


def on_all_cores(function: Any) -> Any:
    """Lifts the limit of one thread, which Ray and Dask set for the libraries in their workers."""

    def call(number: int, **fixed: Any) -> Any:
        import numpy  # noqa: F401 (threadpoolctl changes only loaded libraries)
        from threadpoolctl import threadpool_limits  # type: ignore[import-not-found]

        with threadpool_limits(CORES):
            return function(number, **fixed)

    return call


@contextmanager
def on_ray(**options: int) -> Iterator[Run]:
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    # Ray then uses the loopback address.
    os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
    import ray

    def run(function: Any, fixed: dict[str, Any], count: int) -> list[Any]:
        remote = ray.remote(num_cpus=1, **options)(function if count > 1 else on_all_cores(function))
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

        def run(function: Any, fixed: dict[str, Any], count: int) -> list[Any]:
            each = function if count > 1 else on_all_cores(function)
            return list(client.gather(client.map(each, range(count), pure=False, **fixed)))

        run(python_work.add_one, {}, 10 * CORES)
        yield run


@contextmanager
def on_meson(warm: bool) -> Iterator[Run]:
    def run(function: Any, fixed: dict[str, Any], count: int) -> list[Any]:
        each = meson.step(warm=warm)(function).partial(**fixed)
        flow = meson.workflow(name="bench")(lambda: each.map(list(range(count))) if count > 1 else [each(0)])
        return list(flow.submit().result)

    if warm:
        os.environ["MESON_URL"] = os.environ["MESON_BENCH_WARM_URL"]
    run(python_work.add_one, {}, 10 * CORES)
    yield run


def with_version(engine: str) -> str:
    if engine not in ("Ray", "Dask"):
        return engine
    return f"{engine} {importlib.metadata.version(engine).rpartition('.')[0]}"


def scaled(amount: int) -> int:
    return max(2, round(amount * WORK))


def main() -> None:
    os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
    from huggingface_hub import snapshot_download

    folder = snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])
    engines: dict[str, Callable[[], AbstractContextManager[Run]]] = {
        "plain processes": plain,
        "plain forks": forks,
        "Ray": on_ray,
        "Dask": on_dask,
        "Meson": functools.partial(on_meson, False),
        "Meson, warm": functools.partial(on_meson, True),
    }
    works: dict[str, tuple[Any, dict[str, Any], int]] = {
        "1,000 functions": (python_work.add_one, {}, scaled(1000)),
        "10,000 functions": (python_work.add_one, {}, scaled(10_000)),
        "short and long calls": (python_work.spin, {}, scaled(1004)),
        "12 SVDs": (python_work.decompose, {}, scaled(12)),
        "one product": (python_work.multiply, {"size": scaled(6000)}, 1),
        "100 fits": (python_work.fit, {}, scaled(100)),
        "embeddings": (python_work.embed, {"folder": folder}, scaled(20)),
    }
    print("short and long calls", "ideal", max(5, 21 / CORES), sep="\t")
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    expected: dict[str, list[Any]] = {"short and long calls": list(range(scaled(1004)))}
    for engine in [name for name in engines if name in sys.argv] or engines:
        # Ray and Dask set variables, which steps would inherit.
        with mock.patch.dict(os.environ), engines[engine]() as run:
            for work in [name for name in works if name in sys.argv] or works:
                if engine == "plain forks" and work not in ("1,000 functions", "100 fits"):
                    continue
                start = time.perf_counter()
                results = run(*works[work])
                print(work, with_version(engine), f"{time.perf_counter() - start:.3f}", sep="\t", flush=True)
                if results != expected.setdefault(work, results):
                    sys.exit(f"{engine} has other results for {work}")


if __name__ == "__main__":
    main()
