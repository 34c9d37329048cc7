# file: scores.py
import functools
from pathlib import Path
from meson import step, workflow

@functools.cache
def load(path: Path) -> str:
    return path.read_text()

@step(warm=True)
def score(model: Path, text: str) -> int:
    return text.count(load(model))

@workflow
def scores(model: Path):
    score.partial(model=model).map(text=["banana", "pear", "fig"])
