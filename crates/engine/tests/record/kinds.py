"""Records registered workflows with each kind of step, from both languages."""

from release import Release, wait_until


def deploy(release: Release, folder: str, target: str, name: str) -> None:
    release.mesonctl("deploy", target, folder=folder)
    release.record("workflow", "versions", name)


def store_kinds(release: Release) -> None:
    """Registers all workflows in `kinds`, and runs those that need only Python."""
    for name in ("language", "programs", "others"):
        deploy(release, "kinds", f"{name}.star", name)
    for name in ("functions", "python_programs", "python_others"):
        deploy(release, "kinds", f"flows.py:{name}", name)
    for name in ("language", "functions"):
        run = release.run(name, name)
        release.mesonctl("signal", "ready", "rows=3")
        wait_until("an approval", lambda: "review" in release.mesonctl("approvals"))
        release.mesonctl("approve", run, "review")
        release.wait_for_run(run, "succeeded")
        release.record("status", run)


def store_spark_run(release: Release) -> None:
    deploy(release, "kinds", "counting.star", "counting")
    run = release.run("spark", "counting")
    release.wait_for_run(run, "succeeded")
    release.record("status", run)
    release.record("history", run)
