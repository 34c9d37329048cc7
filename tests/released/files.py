"""Writes the files of a record."""

from __future__ import annotations

import re
from pathlib import Path

SCRIPT = re.compile(r'"([\w./-]+\.(?:py|R|scala|jar|sql|csv|txt|lock|sh))[":]')


def write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def write_lines(file: Path, lines: set[str]) -> None:
    write(file, "".join(f"{line}\n" for line in sorted(lines)))


def add_missing_scripts(workflow: Path) -> None:
    """Creates an empty file for each missing script that a Starlark workflow names."""
    for script in SCRIPT.findall(workflow.read_text()):
        # The compiler reads a script only if a step calls a function in it.
        if not script.startswith("/") and not (workflow.parent / script).exists():
            write(workflow.parent / script, "")
    if workflow.with_name("uv.lock").exists():
        workflow.with_name("pyproject.toml").touch()
