# file: report.py
import time
from meson import step, workflow

@step
def prepare() -> int:
    time.sleep(3)
    return 17

@step(retries=0)
def notify(rows: int):
    raise ConnectionError(f"cannot announce {rows} rows")

@workflow
def report():
    notify(prepare())
