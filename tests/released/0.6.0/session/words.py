"""A Python workflow with a file and a list as parameters."""

import os
from pathlib import Path

from meson import step, workflow


@step(cold=True)
def join(file: Path, others: list[str]) -> str:
    print(f"variable MESON_START={os.environ['MESON_START']}")
    return " ".join([file.read_text().strip(), *others])


@workflow
def words(file: Path, others: list[str]) -> None:
    join(file, others)
