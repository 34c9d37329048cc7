# file: sales.py
from pathlib import Path
from meson import external, step, workflow

@step(cache=True)
def total(days: Path) -> int:
    return sum(int(line) for day in days.iterdir() for line in day.open())

@workflow
def sales():
    total(external("days"))
