"""Measures five scripts that hand on 1 GB, beside `sh` and one synced copy. Prints the figure, its value and its goal.

The first script writes the data. Each of the others reads all of it, and writes a small file.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROUNDS = 3
SCRIPTS = ["head -c 1000000000 /dev/urandom > data", *(f"cksum data > sum-{it}" for it in range(4))]
FLOW = f"""
import meson

@meson.workflow
def chain():
    for script in {SCRIPTS}:
        meson.Script(["sh", "-c", script])()

if __name__ == "__main__":
    chain.submit().wait(show=False)
"""


def seconds(*command: str) -> float:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "flow.py").write_text(FLOW)
        os.sync()
        start = time.perf_counter()
        subprocess.run(command, cwd=folder, check=True)
        return time.perf_counter() - start


if __name__ == "__main__":
    shell = "; ".join([*SCRIPTS, "cp --reflink=never data copy", "sync copy"])
    rounds = [(seconds(sys.executable, "flow.py"), seconds("sh", "-ec", shell)) for _ in range(ROUNDS)]
    own, other = (statistics.median(it) for it in zip(*rounds))
    print(f"five scripts that hand on 1 GB / sh and a synced copy\t{own / other:.2f} ({own:.1f} s, {other:.1f} s)\t1.2")
