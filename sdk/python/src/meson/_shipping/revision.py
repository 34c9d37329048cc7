"""The git commit of a project, as tags of its runs."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from .. import MesonError
from .bundle import Bundle
from .ignored import git, is_versioned

# See `MAX_TAGS` in crates/core/src/run/record.rs.
_MAX_TAGS = 32
# Other ignored files count as data, which a commit need not contain.
CODE = (".py", ".star", ".sh", ".r", ".sql")
SETTINGS = (".yaml", ".yml", ".toml", ".ini", ".cfg", ".gin", "makefile")
_MAX_DIGESTED = 5_000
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


def code_digest(folder: str, words: Sequence[str]) -> str:
    """Returns a digest of the code and settings in a folder: those that git tracks, and those that `words` name."""
    try:
        paths = git(folder, "ls-files", "-z").split("\0") if is_versioned(folder) else os.listdir(folder)
    except MesonError:
        paths = os.listdir(folder)
    paths = sorted({it for it in [*paths, *words] if it.lower().endswith((*CODE, *SETTINGS))})
    digest = hashlib.sha256()
    for path in paths[:_MAX_DIGESTED]:
        with suppress(OSError, ValueError):
            if os.path.isfile(file := os.path.join(folder, path)):
                with open(file, "rb") as opened:
                    digest.update(os.fsencode(f"{path}\0") + hashlib.sha256(opened.read()).digest())
    return digest.hexdigest()[:16]


def _has_ignored_code(folder: str, code: Sequence[str]) -> bool:
    try:
        return bool(code and git(folder, "check-ignore", "-z", "--stdin", paths=code))
    except MesonError:
        # git cannot answer for a path behind a link, or in a submodule.
        return True


def of_workflow(bundle: Bundle, file: str) -> dict[str, str]:
    """Returns the tags of the workflow in `file`. The bundle contains that file only if a step needs it."""
    own = bundle.path_of(os.path.abspath(file)) if os.path.isfile(file) else None
    return tags(bundle.root, [it for it in (own, *bundle.files) if it and it.lower().endswith(CODE)])


def add_to(request: dict[str, Any], bundle: Bundle, file: str) -> None:
    """Adds the tags to a submission if they fit. One with a key gets none: it may be repeated after a commit."""
    if "key" not in request:
        both = {**of_workflow(bundle, file), **request.get("tags", {})}
        if 0 < len(both) <= _MAX_TAGS:
            request["tags"] = both
