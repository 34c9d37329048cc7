"""What differs for a step with `image` under Docker, whose executor is outside. Only such a step has MESON_SCRATCH."""

from __future__ import annotations

import os
import re
import shutil
import signal
from collections.abc import Callable
from typing import Any


def scratch() -> str:
    """Returns a folder that the step can write, and that its executor can read."""
    return os.environ.get("MESON_SCRATCH") or os.environ["MESON_SANDBOX"]


def readable(path: str | os.PathLike[str], new_path: Callable[[str], str]) -> str | os.PathLike[str]:
    """Returns the path, or that of a copy if the executor could not read all of its content."""
    full = os.path.abspath(path)
    is_shared = full.startswith(os.path.join(os.environ["MESON_SANDBOX"], "")) and os.path.realpath(full) == full
    if not os.path.exists(full) or (is_shared and not _has_outer_links(full)):
        return path
    copy = new_path(os.path.basename(full))
    if os.path.isdir(full):
        # The copy can be inside of the original.
        around = os.path.dirname(copy)
        shutil.copytree(full, copy, ignore=lambda folder, names: names if folder == around else [])
    else:
        shutil.copy2(full, copy)
    return copy


def _has_outer_links(root: str) -> bool:
    entries = (os.path.join(folder, name) for folder, folders, files in os.walk(root) for name in folders + files)
    links = filter(os.path.islink, entries)
    return any(os.path.isabs(os.readlink(it)) or not os.path.realpath(it).startswith(root + os.sep) for it in links)


def names_own_path(text: str) -> bool:
    """Returns false if a text has the short path of the sandbox only by chance, like `s3://bucket/meson`."""
    own = rf"(?<![\w.-]){re.escape(os.environ['MESON_SANDBOX'])}/(work|in|out|results|training)\b"
    return "MESON_SCRATCH" not in os.environ or bool(re.search(own, text))


def default_handler() -> Any:
    """Returns a handler that ends the process. The first process of a container ignores signals without one."""
    return (lambda number, frame: os._exit(128 + number)) if os.getpid() == 1 else signal.SIG_DFL
