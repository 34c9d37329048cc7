"""A step that writes a table for all runs, unless it exists. With `mistake`, it writes the table in place."""

import os
import time
from pathlib import Path

import meson


@meson.step(retries=0)
def prepare(table: str, mistake: bool) -> int:
    if not os.path.exists(table):
        target = table if mistake else f"{table}.{os.getpid()}"
        with open(target, "w", buffering=1) as file:
            for row in range(40):
                file.write(f"{row}\n")
                time.sleep(0.1)
        os.rename(target, table)
    return len(Path(table).read_text().split())


@meson.workflow
def shared(table: str, mistake: bool = False):
    return prepare(table, mistake)
