"""Records registered workflows, and what starts or delays their runs."""

from release import Release, wait_until


def store_automation(release: Release) -> None:
    """Stores tokens, secrets, limits, registered workflows and their runs."""
    for name in ("author", "revoked"):
        create = ["token", "create", "--role", "author", "--owner", "ml", "--expires", "never", "--name", name]
        release.tokens[name] = release.mesonctl(*create).strip()
    release.mesonctl("token", "revoke", "revoked")
    release.mesonctl("secret", "set", "password", "--owner", "ml", text="made-up password")
    release.mesonctl("limit", "set", "warehouse", "0")
    for name in ("report", "summary", "tick", "gated"):
        release.mesonctl("deploy", f"{name}.star", "--note", "first version")
    report = release.folder / "report.star"
    report.write_text(report.read_text().replace("0 6 * * *", "0 7 29 2 *"))
    release.mesonctl("deploy", "report.star", "--note", "leap days only")
    release.mesonctl("backfill", "report", "--from", "2024-02-29", "--to", "2024-02-29")
    release.wait_for_run("report-20240229t060000z", "succeeded")
    release.wait_for_run(release.run("registered", "report", "--key", "once", "--tag", "team=ads"), "succeeded")
    release.mesonctl("schedule", "pause", "report", "--note", "the database moves")
    release.mesonctl("signal", "go", "rows=3")
    # Two runs of `report`, their artifacts, and the signal.
    wait_until("five triggers", lambda: release.mesonctl("runs", "--workflow", "summary").count("succeeded") == 5)
    wait_until("a scheduled run", lambda: "succeeded" in release.mesonctl("runs", "--workflow", "tick"))
    gated = release.run("gated", "gated")
    wait_until("an approval", lambda: gated in release.mesonctl("approvals"))
    release.wait_for_run(release.run("queued", "gated"), "queued")
    limited = release.run("limited", "limited.star")
    wait_until("a waiter", lambda: "waiting for limit" in release.mesonctl("explain", limited))
    release.wait_for_run(release.run("paused", "child.star", "--pause-before", "say"), "paused")
    deleted = release.run("deleted", "child.star")
    release.wait_for_run(deleted, "succeeded")
    release.mesonctl("delete", deleted)
    release.record("status", release.runs["registered"])
    release.record("history", release.runs["registered"])
    release.record("logs", release.runs["registered"], "write")
    release.record("runs", "--workflow", "summary")
    release.record("workflow", "versions", "report")
    release.record("workflow", "diff", "report")
    for subject in ("secret", "token", "limit"):
        release.record(subject, "list")
