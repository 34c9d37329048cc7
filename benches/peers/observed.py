"""Measures what the observer adds to the work of a script. Prints figures, values and goals.

Each script times itself, with and without `observe`, in pairs of changing order.
"""

import os
import statistics
import tempfile
from pathlib import Path

import meson

PAIRS = 5 * int(os.environ.get("MESON_BENCH_ROUNDS", 3))
TIMED = "import os, sys, time; now = time.perf_counter; start = now(); {}; print(now() - start, file=open('time', 'w'))"
READ = "[open(it.path, 'rb').read() for folder in os.scandir(sys.argv[1]) for it in os.scandir(folder)]"


def seconds(command: list[str], observe: bool) -> float:
    def timed() -> object:
        return meson.Script(command, observe=observe, in_place=False)().files

    files = meson.workflow(name="observed")(timed).submit().wait(show=False).result
    return float((files / "time").read_text())


def compare(figure: str, command: list[str], goal: float) -> None:
    seconds(command, False)
    orders = [(True, False), (False, True)] * PAIRS
    pairs = [{it: seconds(command, it) for it in order} for order in orders[:PAIRS]]
    own, other = (statistics.median(it[side] for it in pairs) for side in (True, False))
    ratio = statistics.median(it[True] / it[False] for it in pairs)
    print(f"{figure}: with / without the observer\t{ratio:.2f} ({own:.2f} s / {other:.2f} s)\t{goal}", flush=True)


if __name__ == "__main__":
    compare("import torch", [f"{os.environ['MESON_TORCH']}/bin/python3", "-c", TIMED.format("import torch")], 1.03)
    with tempfile.TemporaryDirectory() as data:
        for number in range(100_000):
            file = Path(data, str(number // 1_000), str(number))
            file.parent.mkdir(exist_ok=True)
            file.write_bytes(bytes(1_000))
        compare("reading 100,000 files of 1 kB", ["python3", "-c", TIMED.format(READ), data], 1.05)
