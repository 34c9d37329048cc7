"""Gives the steps on this machine the interpreter and the variables of this process.

See crates/protocol/src/shell.rs.
"""

from __future__ import annotations

import hashlib
import json
import os
import shlex
import shutil
import sys
from typing import Any

from .. import MesonError


class Shell:
    """Uses the folder of `mesond dev`. If it is missing or not private, the coordinator runs elsewhere."""

    def __init__(self, cluster: dict[str, Any], given: dict[str, str] | None = None) -> None:
        self._given = given
        folder = cluster.get("shells")
        self._folder = folder if folder and _is_private(folder) else None
        self.is_shared = self._folder is not None

    def give_to_run(self, run: str) -> None:
        self._write(os.path.join("runs", f"{run}.json"))

    def give_to_workflow(self, workflow: str) -> None:
        """For the runs that have no variables of their own."""
        self._write(f"{workflow}.json")

    def give_to_deployment(self, workflow: str) -> None:
        self._write(f"{workflow}.deployed.json")

    def lend(self, run: str | None = None) -> dict[str, str]:
        """Returns the fields for a request whose run has no id yet. `run` is an id that `mesonctl` has lent."""
        if not self.is_shared:
            return {}
        run = run or f"client-{os.urandom(8).hex()}"
        self.give_to_run(run)
        return {"variables_of": run}

    def _write(self, name: str) -> None:
        # The coordinator refuses such a name later, with a better message.
        if self._folder is None or os.path.dirname(name) not in ("", "runs"):
            return
        try:
            texts = _with_interpreter(self._folder) if self._given is None else self._given
            _replace(os.path.join(self._folder, name), json.dumps(texts), 0o600)
        except OSError as error:
            raise MesonError(f"cannot write the variables for the steps to {self._folder}: {error}") from None


def _with_interpreter(shells: str) -> dict[str, str]:
    path = os.pathsep.join([*_interpreter(shells), os.environ.get("PATH", os.defpath)])
    return {**variables(), **({"PATH": path} if _is_text(path) else {})}


def variables() -> dict[str, str]:
    """Returns the variables of this process that steps can get. Imports may have set some."""
    own = {name: value for name, value in os.environ.items() if not name.startswith("MESON_")}
    return {name: value for name, value in own.items() if (name + value).isprintable() or _is_text(name + value)}


def _is_text(value: str) -> bool:
    return not any("\ud800" <= character <= "\udfff" for character in value)


def _is_private(folder: str) -> bool:
    if not hasattr(os, "getuid") or not os.path.isdir(os.path.join(folder, "runs")):
        return False
    status = os.stat(folder)
    return status.st_uid == os.getuid() and not status.st_mode & 0o077


def _interpreter(shells: str) -> list[str]:
    """Returns the folders for the beginning of PATH, so that `python3` is this interpreter."""
    folder = os.path.dirname(sys.executable)
    python3 = os.path.join(folder, "python3")
    if os.path.exists(python3) and os.path.samefile(python3, sys.executable):
        return [] if shutil.which("python3") == python3 else [folder]
    # A link would leave a virtual environment.
    folder = os.path.join(shells, "python-" + hashlib.sha256(os.fsencode(sys.executable)).hexdigest()[:16])
    os.makedirs(folder, exist_ok=True)
    _replace(os.path.join(folder, "python3"), f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n', 0o700)
    return [folder]


def _replace(file: str, text: str, mode: int) -> None:
    part = f"{file}.{os.urandom(4).hex()}"
    with open(os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "w", encoding="utf-8") as opened:
        opened.write(text)
    os.replace(part, file)
