"""Records a start that the cluster has refused."""

from release import Release, wait_until


def store_refused_start(release: Release) -> None:
    """Stores the failed run of a trigger whose workflow has lost its secret."""
    release.mesonctl("secret", "set", "lost", text="made-up key")
    release.mesonctl("deploy", "refused.star")
    release.mesonctl("secret", "remove", "lost")
    release.mesonctl("signal", "refuse", "rows=5")
    wait_until("a refused run", lambda: "failed" in release.mesonctl("runs", "--workflow", "refused"))
    run = release.runs["refused"] = release.json("runs", "--workflow", "refused")["items"][0]["id"]
    release.record("status", run)
    release.record("history", run)
