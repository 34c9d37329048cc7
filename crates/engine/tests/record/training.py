"""Records checkpoints, curves and searches."""

from release import Release, wait_until


def wait_for_hold(release: Release, run: str) -> None:
    """Waits until a step of the run has saved its second checkpoint. `train.sh` stops there."""
    wait_until(f"{run} has two checkpoints", lambda: any(release.folder.glob(f"agent/**/holding-{run}")))


def store_training(release: Release) -> None:
    """Stores a search that has ended. Leaves the same search and a training in progress."""
    searched = release.run("searched", "tuning.star", "--param", "hold=0")
    training = release.run("training", "training.star")
    searching = release.run("searching", "tuning.star")
    release.wait_for_run(searched, "succeeded")
    wait_for_hold(release, training)
    wait_for_hold(release, searching)
    for command in ("status", "history", "metrics", "cost"):
        release.record(command, searched)
