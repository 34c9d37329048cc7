"""Records artifacts in pieces, and aliases."""

from release import Release, wait_until


def store_pieces(release: Release) -> None:
    release.wait_for_run(release.run("large", "large.star"), "succeeded")
    for name in ("corpus", "shards"):
        release.record("artifacts", "show", name, "v1")


def store_aliases(release: Release) -> None:
    """Moves an alias from the command line and from a run. Each move starts `serve`."""
    release.mesonctl("deploy", "serve.star")
    (release.folder / "ranker").write_text("uploaded\n")
    release.mesonctl("artifacts", "put", "ranker", "first", "ranker")
    release.mesonctl("alias", "set", "ranker@champion", "first")
    release.wait_for_run(release.run("promoted", "promotion.star"), "succeeded")
    wait_until("two triggers", lambda: release.mesonctl("runs", "--workflow", "serve").count("succeeded") == 2)
    release.record("alias", "list")
    release.record("alias", "history", "ranker@champion")
    release.record("artifacts", "list", "ranker")
    release.record("runs", "--workflow", "serve")
    release.record("status", release.runs["promoted"])
    release.record("history", release.runs["promoted"])
