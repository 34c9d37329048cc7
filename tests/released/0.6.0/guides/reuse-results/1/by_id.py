# file: by_id.py
from pathlib import Path
from meson import artifact, step, workflow

@step(produces=artifact("features", id="features-v1-${{ params.month }}"))
def prepare(month: str) -> Path:
    Path("features").write_text(f"data of {month}")
    return Path("features")

@workflow
def by_id(month: str = "2026-11"):
    prepare(month)
