"""Records scripts with hashed records of reads, with placeholders, with kept files, and in place."""

from release import Release


def store_hashed_reads(release: Release) -> None:
    """Stores a script that has looked for a missing file. Its record has only a keyed hash of that name."""
    run = release.run("probed", "pipeline.py", folder="probing")
    release.wait_for_run(run, "succeeded")
    release.record("history", run)


def store_command_options(release: Release) -> None:
    """Stores a search with placeholders, and a command that has twice continued with its kept files."""
    search = ["--search", "lr=1,2", "--minimize", "loss", "--placeholders", "--", "sh", "score.sh"]
    placed = release.run("command placed", "--detach", *search, "--optimizer.lr={lr}", folder="project")
    resume = ["--detach", "--resume", "--option", "retries=1", "--", "sh", "count.sh"]
    first = release.run("command resumed", *resume, folder="project")
    release.wait_for_run(first, "failed")
    second = release.run("command resumed again", "--from", first, "--keep-checkpoints", *resume, folder="project")
    release.wait_for_run(second, "failed")
    release.wait_for_run(placed, "succeeded")
    for run in (placed, second):
        release.record("status", run)
        release.record("history", run)


def store_scripts_in_place(release: Release) -> None:
    """Registers a chain and a command that run in their real folder, and runs both."""
    release.mesonctl("deploy", "pipeline.py", folder="in_place")
    command = ["--in-place", "--keep", "out", "--keep-code", "--", "sh", "write.sh"]
    release.mesonctl("run", "--schedule", "0 6 29 2 *", "--name", "command_in_place", *command, folder="in_place")
    for workflow in ("chain_in_place", "command_in_place"):
        run = release.run(workflow, workflow)
        release.wait_for_run(run, "succeeded")
        release.record("status", run)
        release.record("history", run)
