"""The two steps. crates/core/src/run/batches.rs describes their inputs and outputs."""

from __future__ import annotations

import os
import sys
from typing import Any

from .. import MesonError
from .._values import long, typed
from .._values.forms import FILE, content, is_file
from .._values.values import MAX_OUTPUT_BYTES, of_step, writer
from .kinds import Reading, is_stored_list

# As in `call`.
_NOT_RETRIED = 78


def _divide(inputs: dict[str, Any]) -> None:
    from .divide import divide, store

    # The default allocator of Arrow keeps freed memory for some time, so a longer table would need more.
    os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
    batches, count = store(
        divide(inputs["items"], inputs["size"], Reading.of(inputs), writer.new_path), writer.new_path
    )
    print(f"divided the items into {count} batches")
    writer.append("batches", batches, 0, 0)


def _join(inputs: dict[str, Any]) -> None:
    from .join import NAME, join, labeled

    page = inputs["results"]
    results, missing = labeled(page["results"], page["first"], inputs.get("skip_missing", False), writer.new_path)
    earlier, first = [], 0
    for part in page["earlier"]:
        earlier.append((f"the part with iterations {first} to {part['next'] - 1}", part[NAME]))
        first, missing = part["next"], missing + part["missing"]
    result = join([*earlier, *results], Reading.of(inputs), writer.new_path)
    if page["next"] is None and is_file(result) and _is_short_list(result[FILE]):
        result = long.load(result[FILE])
    writer.append(NAME, result, len(list(long.files_in(result))), long.depth(result))
    writer.append("missing", missing, 0, 0)
    writer.append("next", page["next"], 0, 0)


def _is_short_list(path: str) -> bool:
    return is_stored_list(path) and os.path.getsize(content(path)) <= MAX_OUTPUT_BYTES


if __name__ == "__main__":
    try:
        {"divide": _divide, "join": _join}[sys.argv[1]](typed.for_batches(of_step().inputs))
    except MesonError as error:
        print(error, file=sys.stderr)
        sys.exit(_NOT_RETRIED)
