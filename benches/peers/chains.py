"""Measures five scripts that hand on 1 GB, in copies and in place, beside `sh`. Prints figures, values and goals.

The first script writes the data. Each of the others reads all of it, and writes a small file.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROUNDS = int(os.environ.get("MESON_BENCH_ROUNDS", 3))
SCRIPTS = ["head -c 1000000000 /dev/urandom > data", *(f"cksum data > sum-{it}" for it in range(4))]
FLOW = f"""
import os, meson

@meson.workflow
def chain():
    for script in {SCRIPTS}:
        meson.Script(["sh", "-c", script], in_place=os.environ["IN_PLACE"] == "True")()

if __name__ == "__main__":
    chain.submit().wait(show=False)
"""


def seconds(*command: str, in_place: bool = False) -> float:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "flow.py").write_text(FLOW)
        os.sync()
        start = time.perf_counter()
        subprocess.run(command, cwd=folder, check=True, env={**os.environ, "IN_PLACE": str(in_place)})
        return time.perf_counter() - start


def compare(figure: str, shell: list[str], in_place: bool, goal: float) -> None:
    own_command, shell_command = (sys.executable, "flow.py"), ("sh", "-ec", "; ".join(shell))
    rounds = [(seconds(*own_command, in_place=in_place), seconds(*shell_command)) for _ in range(ROUNDS)]
    own, other = (statistics.median(it) for it in zip(*rounds))
    print(f"{figure}\t{own / other:.2f} ({own:.1f} s, {other:.1f} s)\t{goal}", flush=True)


if __name__ == "__main__":
    copy = ["cp --reflink=never data copy", "sync copy"]
    compare("five scripts that hand on 1 GB / sh and a synced copy", [*SCRIPTS, *copy], False, 1.3)
    compare("five scripts that hand on 1 GB in place / sh", SCRIPTS, True, 1.05)
