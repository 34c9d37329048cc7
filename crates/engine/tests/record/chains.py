"""Records a chain of scripts in a large project, with the records of what the scripts have read."""

from release import Release


def store_chain(release: Release) -> None:
    """Stores a run whose second script has failed, and has left a file."""
    # Above 1 MiB, a project is stored in chunks. Equal lines keep the archive small.
    (release.folder / "chain/corpus.txt").write_text("corpus\n" * 160_000)
    run = release.run("chain failed", "pipeline.py", folder="chain")
    release.wait_for_run(run, "failed")
    release.record("status", run)
    release.record("history", run)
