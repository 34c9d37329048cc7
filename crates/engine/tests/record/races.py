"""Records async workflows with races and timers, a warning, and parameters with declared types."""

from release import Release


def store_races(release: Release) -> None:
    """Stores a run that has ended, and registers a workflow with each form of a declared type."""
    run = release.run("raced", "races.py:races")
    release.wait_for_run(run, "succeeded")
    release.record("status", run)
    release.record("history", run)
    release.mesonctl("deploy", "races.py:typed")


def store_sleeping_run(release: Release) -> None:
    """Stores a run that only waits for a timer. The coordinator must be killed within two minutes."""
    run = release.run("sleeping", "races.py:races", "--param", "seconds=120")
    release.wait_for_step(run, "workflow", "waiting")
