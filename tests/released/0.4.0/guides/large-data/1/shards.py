# file: shards.py
from pathlib import Path
from meson import step, workflow

@step
def prepare() -> Path:
    Path("rows.txt").write_text("row\n" * 1_000_000)
    return Path("rows.txt")

@step(read_only_inputs=True)
def count(rows: Path) -> int:
    return rows.read_text().count("\n")

@workflow
def shards():
    count(prepare())
