# file: sales.py
from meson import report, step, workflow

@step
def count():
    report("# 42 sales")

@workflow
def sales():
    count()
