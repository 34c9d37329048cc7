"""Lists the items of a folder, and joins folders. Spark and Hadoop write files beside the data that are not items."""

from __future__ import annotations

import os
import re
import warnings

from .. import MesonError
from . import kinds
from .kinds import Content

_MARKER = re.compile(r"_SUCCESS|_(started|committed)_\d+|\..+\.crc|\.DS_Store|.*_\$folder\$")
_SUMMARIES = ("_metadata", "_common_metadata")
_LOGS = ("_delta_log", "_spark_metadata", ".hoodie")


def items(source: Content) -> list[str]:
    """Returns the relative paths of the files with data."""
    for log in _LOGS:
        if os.path.isdir(os.path.join(source.path, log)):
            warnings.warn(
                f"batches divides all files of {source.name}, even those that its log {log} excludes; to divide the "
                "current rows, export the table as plain Parquet",
                stacklevel=1,
            )
    return [it for it in kinds.files_of(source.path) if _is_data(source.path, it)]


def _is_data(folder: str, path: str) -> bool:
    *above, name = path.split(os.sep)
    # Tasks write to `_temporary/0` until they commit.
    is_uncommitted = any(a == "_temporary" and b.isdigit() for a, b in zip(above, above[1:]))
    is_summary = name in _SUMMARIES and kinds.begins(os.path.join(folder, path), b"PAR1")
    return not (is_uncommitted or is_summary or _MARKER.fullmatch(name))


def join(results: list[Content], folder: str) -> None:
    os.mkdir(folder)
    for result in results:
        for name in kinds.files_of(result.path):
            target = os.path.join(folder, name)
            # The summary of one result would hide the rows of the others.
            is_stale = name in _SUMMARIES and len(results) > 1
            if (is_stale or os.path.lexists(target)) and not _is_data(result.path, name):
                continue
            try:
                if os.path.lexists(target):
                    raise FileExistsError
                kinds.copy(os.path.join(result.path, name), target)
            except (FileExistsError, NotADirectoryError):
                raise MesonError(
                    f"cannot join the results: {result.label} has the file {name}, and an earlier iteration uses this "
                    "name too; name each file after its item"
                ) from None
