"""Records a private and a closed owner."""

from release import Release


def store_owners(release: Release) -> None:
    release.mesonctl("owner", "set", "finance", "--private", "true", "--shares-with", "audit")
    release.mesonctl("owner", "set", "audit", "--closed", "true")
    create = ["token", "create", "--role", "viewer", "--owner", "finance", "--expires", "never", "--name", "finance"]
    release.tokens["finance"] = release.mesonctl(*create).strip()
    run = release.run("private", "private.star")
    release.wait_for_run(run, "succeeded")
    release.mesonctl("signal", "booked", "--owner", "finance")
    release.record("owner", "list")
    release.record("status", run)
    release.record("artifacts", "list", "ledger")
