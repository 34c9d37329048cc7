# file: report.py
from meson import cron, scheduled_at, step, workflow

@step
def count(day):
    print(f"report for {day:%F}")

@workflow(schedule=cron("0 6 * * *", timezone="Europe/Berlin"))
def report():
    count(scheduled_at())
