"""The git commit of a project, as tags of its runs."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any

from .. import MesonError
from .ignored import git, is_versioned

# See `MAX_TAGS` in crates/engine/src/service/runs.rs.
_MAX_TAGS = 32
_STATUS = ("--no-optional-locks", "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-unormal", ".")


def tags(folder: str) -> dict[str, str]:
    """Returns the commit, and whether the folder differs from it. Empty: git knows no commit."""
    with suppress(MesonError, OSError):
        status = git(folder, *_STATUS) if is_versioned(folder) else ""
        if commit := re.search(r"^# branch\.oid ([0-9a-f]+)$", status, re.MULTILINE):
            is_dirty = any(not line.startswith("# ") for line in status.splitlines())
            return {"git_commit": commit[1], "git_dirty": "true" if is_dirty else "false"}
    return {}


def add_to(request: dict[str, Any], folder: str) -> None:
    """Adds the tags to a submission if they fit. One with a key gets none: it may be repeated after a commit."""
    if "key" not in request:
        both = {**tags(folder), **request.get("tags", {})}
        if 0 < len(both) <= _MAX_TAGS:
            request["tags"] = both
