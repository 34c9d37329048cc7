"""Submits a function with Meson and submitit in turns to a full partition, and prints the median wait of each.

`cargo xtask bench --only slurm` starts a Slurm with two processors, and calls it. The arguments are a folder for
submitit, the number of rounds, and the seconds of a foreign job.
"""

import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

import meson


@meson.step(resources={"cpus": 2})
def now() -> float:
    return time.time()


@meson.workflow
def flow() -> Any:
    return now()


def waited(submit: Callable[[], float], job_seconds: float) -> float:
    """Returns the wait behind four foreign jobs. Further jobs arrive as fast as the partition can run them."""
    job = ["sbatch", "--parsable", "--mem=100", "--output=/dev/null", f"--wrap=sleep {job_seconds}"]
    # An idle worker of Meson would start the next function without a wait.
    while subprocess.check_output(["squeue", "--noheader"]):
        time.sleep(1)
    jobs = [subprocess.check_output(job, text=True).strip() for _ in range(4)]
    with ThreadPoolExecutor() as pool:
        start, started = time.time(), pool.submit(submit)
        while not wait([started], job_seconds / 2).done:
            # Otherwise a tool that waits for a free node would never end.
            if len(jobs) < 60:
                jobs.append(subprocess.check_output(job, text=True).strip())
    subprocess.run(["scancel", *jobs], check=True)
    return started.result() - start


def main(folder: str, rounds: int, job_seconds: float) -> None:
    import submitit  # type: ignore[import-not-found]

    executor = submitit.SlurmExecutor(folder)
    executor.update_parameters(cpus_per_task=2, time=60)
    tools: dict[str, Callable[[], float]] = {
        "Meson": lambda: flow.submit().result,
        f"submitit {submitit.__version__}": lambda: executor.submit(time.time).result(),
    }
    waits = [[waited(submit, job_seconds) for submit in tools.values()] for _ in range(rounds)]
    for name, seconds in zip(tools, zip(*waits)):
        print(f"{name}\t{statistics.median(seconds):.1f} s")


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]))
