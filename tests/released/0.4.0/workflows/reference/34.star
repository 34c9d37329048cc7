report = command(run = "echo ${{ run.scheduled_at }}")

workflow(
    name = "report",
    flow = report,
    schedule = cron("0 6 * * 1", timezone = "Europe/Berlin", overlap = "queue", catchup = "6h", jitter = "5m"),
)
