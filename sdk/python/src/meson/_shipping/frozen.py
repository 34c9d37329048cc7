"""Names the data of which a deployment stores a copy."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .._values.uploads import Uploads
    from .bundle import Bundle

# Other files of a project are more likely its code or its settings.
_DATA = (".arrow", ".csv", ".db", ".feather", ".gz", ".h5", ".jsonl", ".npy", ".npz", ".parquet", ".sqlite", ".tsv")
_SHOWN = 10


def warning(bundle: Bundle, uploads: Uploads | None) -> str | None:
    """Returns `None` if the workflow has no such data."""
    given = [it.removeprefix(os.path.join(bundle.root, "")) for it in uploads.sources()] if uploads else []
    in_project = [it for it in bundle.files if it.endswith(_DATA) or it.startswith("data/") and not it.endswith(".py")]
    paths = [*dict.fromkeys([*given, *sorted(os.path.dirname(it) or it for it in in_project if it[0] != ".")])]
    if not paths:
        return None
    names = ", ".join(paths[:_SHOWN]) + (f" and {len(paths) - _SHOWN} more" if paths[_SHOWN:] else "")
    return (
        f"each run of this version gets the present content of {names}; to read newer data, pass "
        "meson.external(PATH) to the step or in its `data`, or run a command with --in-place"
    )
