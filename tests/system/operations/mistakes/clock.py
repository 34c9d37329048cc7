"""A dynamic workflow that passes the time to a step. With `mistake`, its function reads the clock itself."""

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
    return is_late(time.time() if mistake else now())
