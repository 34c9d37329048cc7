"""Records runs that continue earlier ones, and runs of commands."""

from release import Release, wait_until


def start_training(release: Release, label: str, *arguments: str) -> str:
    """Starts `corrected.py`, and returns the run when it waits for its approval."""
    run = release.run(label, "corrected.py", *arguments)
    wait_until("an approval", lambda: run in release.mesonctl("approvals"))
    return run


def store_continued_runs(release: Release) -> None:
    """Continues a failed training twice with corrected code, and a dynamic run once. Two of these runs wait."""
    broken = start_training(release, "broken")
    release.mesonctl("approve", broken, "review")
    release.wait_for_run(broken, "failed")
    file = release.folder / "corrected.py"
    file.write_text(file.read_text().replace("FAILS_AT = 3", "FAILS_AT = 0"))
    continued = start_training(release, "continued", "--from", broken)
    release.mesonctl("approve", continued, "review")
    release.wait_for_run(continued, "succeeded")
    for command in ("status", "history", "metrics"):
        release.record(command, continued)
    start_training(release, "continuing", "--from", broken)

    arguments = ["calls.py:awaiting", "--from", release.runs["awaiting failed"], "--param", "asks=true"]
    release.wait_for_run(release.run("continuing calls", *arguments, "--pause-before", "workflow"), "paused")


def store_commands(release: Release) -> None:
    """Stores a search of a command's flags, and a command that has failed after a checkpoint."""
    search = ["--search", "optimizer.lr=1,2", "--minimize", "loss", "--", "sh", "score.sh"]
    for label, state, arguments in [
        ("command searched", "succeeded", search),
        ("command failed", "failed", ["--checkpoint", "out", "--data", "rows.csv", "--", "sh", "resume.sh"]),
    ]:
        run = release.run(label, "--detach", *arguments, folder="project")
        release.wait_for_run(run, state)
        release.record("status", run)
        release.record("history", run)
    release.record("metrics", release.runs["command searched"])
