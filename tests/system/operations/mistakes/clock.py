"""A dynamic workflow that passes the time to a step. With `mistake`, its function asks `date` itself."""

import subprocess
import time

import meson


@meson.step
def now() -> float:
    return time.time()


@meson.step
def is_late(moment: float) -> bool:
    return moment > 0


@meson.workflow(dynamic=True)
def clock(mistake: bool = False):
    # A run records the clocks of Python, but not those of other programs.
    return is_late(float(subprocess.check_output(["date", "+%s.%N"])) if mistake else now())
