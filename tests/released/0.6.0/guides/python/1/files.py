# file: files.py
from pathlib import Path

from meson import step, workflow


@step
def split(data: Path):
    header, *rows = data.read_text().splitlines()
    Path("rows.txt").write_text("\n".join(rows))
    return header, Path("rows.txt")


@step
def count(rows: Path) -> int:
    return len(rows.read_text().splitlines())


@workflow
def lines(data: Path):
    header, rows = split(data)
    return count(rows)


if __name__ == "__main__":
    print(lines.submit(data=Path("sales.csv")).result)
