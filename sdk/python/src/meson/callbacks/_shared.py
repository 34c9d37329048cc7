"""What the callbacks of all libraries need."""

from __future__ import annotations

import os
import shutil
import time
import uuid
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from .._runtime.script import progress
from .._runtime.training import checkpoint_dir


def folders(number: int) -> tuple[Path, Path]:
    """Returns the folders of a training in the checkpoints of this task and of rank 0."""
    name = f"training-{number}"
    return checkpoint_dir() / name, checkpoint_dir(of_rank_0=True) / name


def scalars(values: Mapping[str, Any]) -> dict[str, float]:
    """Leaves out the values that are not one number."""
    found = {}
    for name, value in values.items():
        with suppress(TypeError, ValueError, RuntimeError):
            found[name] = float(value)
    return found


def copy(source: Path, target: Path, *, may_link: bool = False) -> None:
    """Copies a file or merges a folder, if it exists. Several machines can copy to the same place."""
    if source.is_dir():
        for entry in source.iterdir():
            copy(entry, target / entry.name, may_link=may_link)
    elif source.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        partial = target.with_name(f".{uuid.uuid4()}")
        if may_link:
            with suppress(OSError):
                os.link(source.resolve(), partial)
        if not partial.exists():
            shutil.copyfile(source, partial)
        partial.replace(target)


def keep(files: Mapping[str, Path], folder: Path) -> None:
    """Replaces the content of a folder of the checkpoint with these files, by their names in it."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for name, source in files.items():
        copy(source, folder / name, may_link=True)


class Progress:
    """Reports progress at most once per second. So a long epoch does not count as silence."""

    def __init__(self) -> None:
        self._next = 0.0

    def report(self, share: float, message: str) -> None:
        if time.monotonic() >= self._next and "MESON_PROGRESS" in os.environ:
            self._next = time.monotonic() + 1
            progress(100 * min(max(share, 0), 1), message)
