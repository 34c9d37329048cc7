"""Keeps the work of a function that has returned, but whose step fails because a change would be lost."""

from __future__ import annotations

import os
import pickle
import shutil
import sys

from .._runtime import training
from .._runtime.mutation import Snapshot

FOLDER = "lost-change"


def rescue(work: dict[str, object]) -> str:
    """Commits the values as a checkpoint. Returns the end of the step's error, which is empty if that is impossible."""
    # The other tasks of a gang would have to commit too.
    if "MESON_GANG_RANK" in os.environ:
        return ""
    # The values can raise anything, and the store can fail. Neither may hide the cause.
    try:
        folder = training.checkpoint_dir() / FOLDER
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        for name, value in work.items():
            try:
                _save(value, os.path.join(folder, name))
            except Exception as error:
                print(f"meson: cannot keep `{name}`: {error}", file=sys.stderr)
        training.checkpoint()
    except Exception as error:
        print(f"meson: cannot keep the work of the step: {error}", file=sys.stderr)
        return ""
    command = f"mesonctl checkpoint {os.environ['MESON_RUN']} {os.environ['MESON_STEP']}"
    if iteration := os.environ.get("MESON_ITERATION"):
        command += f" --iteration {iteration}"
    # The error of a run keeps only the start and the end of a long line.
    return f"; get its work with `{command}`"


def _save(value: object, target: str) -> None:
    for path in filter(os.path.exists, Snapshot(value, True).paths()):
        os.makedirs(target, exist_ok=True)
        copy = os.path.join(target, os.path.basename(path))
        if os.path.isdir(path):
            shutil.copytree(path, copy, dirs_exist_ok=True)
        else:
            shutil.copy(path, copy)
    if value is not None and not isinstance(value, os.PathLike):
        with open(f"{target}.pickle", "wb") as file:
            pickle.dump(value, file)
