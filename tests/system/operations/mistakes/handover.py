"""Two steps that share a temporary file. With `mistake`, only its name is passed on."""

from pathlib import Path

import meson


@meson.step
def prepare(file: str, mistake: bool):
    Path(file).write_text("1 2 3")
    return file if mistake else Path(file)


@meson.step(retries=0)
def total(file) -> int:
    return sum(map(int, Path(file).read_text().split()))


@meson.workflow
def handover(file: str, mistake: bool = False):
    return total(prepare(file, mistake))
