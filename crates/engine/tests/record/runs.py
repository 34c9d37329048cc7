"""Records runs in each state."""

from release import Release, wait_until


def store_runs(release: Release) -> None:
    """Starts runs that end, run and wait."""
    everything = release.run("succeeded", "everything.star")
    release.wait_for_run(everything, "succeeded")
    failing = release.run("failed", "failing.star")
    release.wait_for_run(failing, "failed")
    release.mesonctl("retry", failing)
    release.wait_for_run(failing, "failed")
    cancelled = release.run("cancelled", "waiting.star")
    release.mesonctl("cancel", cancelled, "--reason", "not needed")
    release.wait_for_run(cancelled, "cancelled")
    release.wait_for_step(release.run("waiting", "waiting.star"), "elsewhere", "requested")
    active = release.run("active", "active.star")
    wait_until("the second iteration runs", lambda: any(release.folder.glob("agent/**/holding")))
    release.wait_for_step(active, "hold", "running")
    for run in (everything, failing, cancelled):
        release.record("status", run)
        release.record("history", run)
    for workflow in ("everything", "child", "failing"):
        release.record("runs", "--workflow", workflow)
    for name in ("model", "tables"):
        release.record("artifacts", "list", name)
    release.record("profile", "everything")
    release.record("logs", everything, "split", "--stream", "stdout")
    release.record("logs", everything, "split", "--stream", "stderr")
    release.record("logs", everything, "fit", "--iteration", "2")
    release.record("logs", failing, "third", "--attempt", "1")
