"""Records confined data in a cluster. Its runs are in the group that `change_shape` has added."""

from release import Release


def store_confined_runs(release: Release) -> None:
    """Stores a confined owner, with a cached result, a run that has ended and one that has failed."""
    release.mesonctl("owner", "set", "clinic", "--residency", "us")
    release.mesonctl("deploy", "patients.star")
    ended = release.run("confined", "patients", "--key", "once", "--param", "failures=0")
    release.wait_for_run(ended, "succeeded")
    failed = release.run("confined failed", "patients")
    release.wait_for_run(failed, "failed")
    release.record("owner", "list")
    for run in (ended, failed):
        release.record("status", run)
        release.record("history", run)
    release.record("logs", ended, "read")
