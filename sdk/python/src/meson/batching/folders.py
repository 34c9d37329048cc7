"""Lists the items of a folder, and joins folders. Spark and Hadoop write files beside the data that are not items."""

from __future__ import annotations

import os
import re

from .. import MesonError
from . import kinds
from .kinds import Content

_MARKER = re.compile(r"_SUCCESS|_(started|committed)_\d+|\..+\.crc|\.DS_Store|.*_\$folder\$")
_SUMMARIES = ("_metadata", "_common_metadata")
# The log of a table or a stream tells which of its files count.
_LOG = re.compile(
    r"(?:^|/)(_delta_log/|_spark_metadata/|\.hoodie/|metadata/(?=(v\d+|\d+-[-\w]+)(\.gz)?\.metadata\.json$))"
)


def items(source: Content) -> list[str]:
    """Returns the relative paths of the files with data."""
    paths = [*kinds.files_of(source.path)]
    for log in filter(None, (_LOG.search(it.replace(os.sep, "/")) for it in paths)):
        raise MesonError(
            f"cannot divide {source.name}: it has a table whose log {log[1]} can exclude files, and batches does not "
            "read that log; export the current rows as plain Parquet"
        )
    return [it for it in paths if _is_data(source.path, it)]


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
