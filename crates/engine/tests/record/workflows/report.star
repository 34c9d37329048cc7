"""Has a schedule, a secret, a cached step, a report and an artifact that starts another workflow."""

prepare = command(run = "sh prepare.sh", files = ["prepare.sh"], outputs = ["rows"], cache = True)
write = command(
    run = "echo ${#PASSWORD} characters; echo '# Report' > $MESON_REPORT; echo page > $MESON_ARTIFACT_PAGE",
    env = {"PASSWORD": secret("password")},
    produces = artifact("page", id = "${{ run.id }}"),
)
workflow(name = "report", owner = "ml", flow = prepare >> write, schedule = cron("0 6 * * *", timezone = "Europe/Berlin"))
