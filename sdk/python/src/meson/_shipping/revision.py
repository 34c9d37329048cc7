"""The git commit of a project, as tags of its runs."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from .. import MesonError
from ..bundle import Bundle
from .ignored import git, is_versioned

# See `MAX_TAGS` in crates/core/src/run/record.rs.
_MAX_TAGS = 32
# Other ignored files count as data, which a commit need not contain.
_CODE = (".py", ".star", ".sh", ".r", ".sql")
_STATUS = ("--no-optional-locks", "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-unormal", ".")


def tags(folder: str, code: Sequence[str] = ()) -> dict[str, str]:
    """Returns the commit, and whether the folder or a file in `code` differs from it. Empty: git knows no commit."""
    with suppress(MesonError, OSError):
        status = git(folder, *_STATUS) if is_versioned(folder) else ""
        if commit := re.search(r"^# branch\.oid ([0-9a-f]+)$", status, re.MULTILINE):
            is_dirty = any(not line.startswith("# ") for line in status.splitlines())
            is_dirty = is_dirty or _has_ignored_code(folder, code)
            return {"git_commit": commit[1], "git_dirty": "true" if is_dirty else "false"}
    return {}


def _has_ignored_code(folder: str, code: Sequence[str]) -> bool:
    try:
        return bool(code and git(folder, "check-ignore", "-z", "--stdin", paths=code))
    except MesonError:
        # git cannot answer for a path behind a link, or in a submodule.
        return True


def of_workflow(bundle: Bundle, file: str) -> dict[str, str]:
    """Returns the tags of the workflow in `file`. The bundle contains that file only if a step needs it."""
    own = bundle.path_of(os.path.abspath(file)) if os.path.isfile(file) else None
    return tags(bundle.root, [it for it in (own, *bundle.files) if it and it.lower().endswith(_CODE)])


def add_to(request: dict[str, Any], bundle: Bundle, file: str) -> None:
    """Adds the tags to a submission if they fit. One with a key gets none: it may be repeated after a commit."""
    if "key" not in request:
        both = {**of_workflow(bundle, file), **request.get("tags", {})}
        if 0 < len(both) <= _MAX_TAGS:
            request["tags"] = both
