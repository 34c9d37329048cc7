"""Daily workflows, for nightly.rs."""

import os

import meson

# The benchmark can run at 0:30. With "allow", the run of that night does not delay a backfill.
DAILY = meson.cron("30 0 * * *", timezone="Europe/Berlin", overlap="allow")


@meson.workflow(schedule=DAILY)
def empty() -> None:
    meson.noop()


@meson.step
def nothing() -> None:
    pass


@meson.workflow(schedule=DAILY)
def function() -> None:
    nothing()


@meson.workflow(schedule=DAILY)
def waiting() -> None:
    folder = meson.text("/data/that/never/comes/day=", meson.scheduled_at().date())
    meson.external(folder, wait="6h", marker="_SUCCESS", retry_delay=os.environ["MESON_BENCH_PAUSE"])
