"""Records dynamic runs with their journals, and cached results of Python functions."""

from release import Release, wait_until


def store_dynamic_runs(release: Release) -> None:
    """Stores a run that waits and one that has failed, each of a plain and of an async function."""
    for workflow in ("cached", "cached_calls"):
        release.mesonctl("deploy", f"calls.py:{workflow}")
        release.wait_for_run(release.run(workflow, workflow), "succeeded")
    waiting = []
    for workflow in ("plain", "awaiting"):
        waiting.append(release.run(f"{workflow} waiting", f"calls.py:{workflow}", "--param", "asks=true"))
        failed = release.run(f"{workflow} failed", f"calls.py:{workflow}")
        release.wait_for_run(failed, "failed")
        release.record("status", failed)
        release.record("history", failed)

    def is_suspended(run: str) -> bool:
        states = {step["name"]: step["state"] for step in release.json("status", run)["steps"]}
        return "review" in states and states["workflow"] == "waiting"

    wait_until("the functions have ended their processes", lambda: all(map(is_suspended, waiting)))
