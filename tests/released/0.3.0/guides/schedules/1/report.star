# file: report.star
"""Reports on the visits of one day."""
count = command(run = "echo report for ${{ run.scheduled_at }}")

workflow(name = "report", flow = count, schedule = cron("0 6 * * *", timezone = "Europe/Berlin"))
