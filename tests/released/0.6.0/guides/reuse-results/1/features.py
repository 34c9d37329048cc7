# file: features.py
from meson import step, workflow

@step(cache=True)
def prepare(month: str) -> str:
    return f"data of {month}"

@workflow
def features(month: str = "2026-11"):
    prepare(month)
