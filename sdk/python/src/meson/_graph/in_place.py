"""Decides whether a script runs in the folder of its project, and finds that folder."""

from __future__ import annotations

import json
import os
import re
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from .. import MesonError
from .._runtime.context import CATALOG
from .._shipping.environment import decode
from .._shipping.targets import home_of
from .._values import toml
from . import flow


class Folder(NamedTuple):
    path: str
    # Another folder with the same path, as on a machine without the mount, has another number.
    inode: int
    # Whether its scripts run in place, unless they say otherwise. `None`: the project does not say.
    is_default: bool | None


def folder_at(path: str) -> Folder:
    return Folder(path, os.stat(path).st_ino, _is_default(Path(path)))


def current(file: str = "") -> Folder | None:
    """Returns the folder for a script of the recorded workflow. `None`: an earlier release has submitted it."""
    recording = flow.recording()
    if recording.folder and CATALOG in os.environ:
        return _of_catalog()
    home = recording.folder or home_of(recording.workflows[0])
    # As for a copy, the project around `src` is used if only it has the file.
    is_around = home.startswith(os.path.join(os.getcwd(), "")) and os.path.exists(file)
    return folder_at(os.getcwd() if is_around and not os.path.exists(os.path.join(home, file)) else home)


@cache
def _of_catalog() -> Folder | None:
    """A dynamic function runs on an agent, so the machine of the user has looked."""
    catalog: dict[str, Any] = json.loads(Path(os.environ["MESON_SANDBOX"], "work", os.environ[CATALOG]).read_bytes())
    return Folder(*catalog["place"]) if "place" in catalog else None


def _is_default(start: Path) -> bool | None:
    """Reads the nearest `pyproject.toml` of the repository."""
    for folder in [start, *start.parents]:
        if os.path.isfile(folder / "pyproject.toml"):
            return _read(folder / "pyproject.toml")
        if os.path.lexists(folder / ".git"):
            break
    return None


def _read(file: Path) -> bool | None:
    try:
        text = decode(file.read_bytes())
    except OSError:
        return None
    # A project without settings for Meson needs no parser, which Python before 3.11 lacks.
    if not re.search(r"\bmeson(?![\w-])", text):
        return None
    tools = toml.parse(text, str(file)).get("tool")
    settings = tools.get("meson", {}) if isinstance(tools, dict) else {}
    remedy = "write in-place = true, or in-place = false, once below [tool.meson]"
    if not isinstance(settings, dict):
        raise MesonError(f"cannot read {file}: tool.meson is not a table; {remedy}")
    values = [settings.pop(key) for key in ("in-place", "in_place") if key in settings]
    if len(values) > 1 or not all(isinstance(it, bool) for it in values):
        raise MesonError(f"cannot read {file}: invalid tool.meson.in-place; {remedy}")
    if settings:
        raise MesonError(f"cannot read {file}: unknown key tool.meson.{next(iter(settings))}; {remedy}")
    return any(values) if values else None
