"""Downloads the newest checkpoint of a step, as `mesonctl checkpoint` does."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, cast

from .. import MesonError
from .client import Client
from .files import read_output

if TYPE_CHECKING:
    from .._schema import IterationView, TrainingView

# See `CHECKPOINT_NOTE` in crates/protocol/src/task.rs.
_NOTE = "~meson-note.json"


def fetch(client: Client, step: str, views: list[IterationView], rank: int, to: str | os.PathLike[str] | None) -> Path:
    """`views` has the step, or its selected iterations."""
    failed = f"cannot fetch the checkpoint of step {step}"
    saved = [it for it in views if (training := it.get("training")) and training.get("folders")]
    if not saved:
        raise MesonError(f"{failed}: it has none; a checkpoint is kept from its commit until the step succeeds")
    if len(saved) > 1:
        raise MesonError(f"{failed}: several iterations have one; choose one, like iteration={saved[0]['iteration']!r}")
    folders = cast("TrainingView", saved[0]["training"])["folders"]
    if rank not in range(len(folders)):
        raise MesonError(f"{failed}: it has no rank {rank}; use one below {len(folders)}")
    if to is not None and os.path.lexists(to):
        raise MesonError(f"{failed}: {to} exists already; choose another path")
    stored = {"name": "checkpoint", "digest": folders[rank], "directory": True}
    folder = Path(read_output(client, {"$artifact": stored}))
    (folder / _NOTE).unlink(missing_ok=True)
    return folder if to is None else Path(shutil.copytree(folder, to, symlinks=True))
