"""The git commit of a project, as tags of its runs."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from .. import MesonError
from ..bundle import Bundle
from .ignored import git, is_versioned

# See `MAX_TAGS` in crates/engine/src/service/runs.rs.
_MAX_TAGS = 32
_STATUS = ("--no-optional-locks", "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-unormal", ".")


def tags(folder: str, sent: Iterable[str] = ()) -> dict[str, str]:
    """Returns the commit, and whether the folder or the `sent` code differs from it. Empty: git knows no commit."""
    with suppress(MesonError, OSError):
        status = git(folder, *_STATUS) if is_versioned(folder) else ""
        if commit := re.search(r"^# branch\.oid ([0-9a-f]+)$", status, re.MULTILINE):
            is_dirty = any(not line.startswith("# ") for line in status.splitlines())
            is_dirty = is_dirty or _has_ignored_code(folder, sent)
            return {"git_commit": commit[1], "git_dirty": "true" if is_dirty else "false"}
    return {}


def _has_ignored_code(folder: str, sent: Iterable[str]) -> bool:
    code = [it for it in sent if it.endswith(".py")]
    try:
        return bool(code and git(folder, "check-ignore", "-z", "--stdin", paths=code))
    except MesonError:
        # git cannot answer for a path behind a link, or in a submodule.
        return True


def add_to(request: dict[str, Any], bundle: Bundle) -> None:
    """Adds the tags to a submission if they fit. One with a key gets none: it may be repeated after a commit."""
    if "key" not in request:
        both = {**tags(bundle.root, bundle.files), **request.get("tags", {})}
        if 0 < len(both) <= _MAX_TAGS:
            request["tags"] = both
