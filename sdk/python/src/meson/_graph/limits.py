"""Refuses a definition that is too large for a coordinator, before its files are uploaded."""

from __future__ import annotations

from typing import Any

from .. import MesonError
from .._shipping.project import steps_of
from .._values.long import to_text

# See crates/core/src/validate/mod.rs.
_MAX_NODES = 10_000
# See `definition_bytes` in crates/engine/src/foundation/options.rs.
_MAX_BYTES = 2 << 20
# A call with short arguments has about 300 bytes.
_LONG_NODE_BYTES = 2 << 10

_FEWER_CALLS = "use map() for steps that do the same: it counts as one call"


def check_nodes(count: int) -> None:
    if count > _MAX_NODES:
        raise MesonError(
            f"cannot compile {count:,} steps and blocks: a workflow has at most {_MAX_NODES:,} steps and blocks; "
            f"{_FEWER_CALLS}"
        )


def check_bytes(definition: dict[str, Any]) -> None:
    """Counts the definition with its inner workflows."""
    size = len(to_text(definition).encode(errors="replace"))
    if size <= _MAX_BYTES:
        return
    calls = len(list(steps_of(definition)))
    remedy = (
        "return long lists and texts from a step, or pass them in a file as pathlib.Path"
        if size > calls * _LONG_NODE_BYTES
        else f"about {calls * _MAX_BYTES // size:,} of its {calls:,} calls fit; {_FEWER_CALLS}"
    )
    raise MesonError(
        f"cannot compile the workflow {definition['name']}: its definition has {size:,} bytes, and the limit is "
        f"{_MAX_BYTES >> 20} MiB; {remedy}"
    )
