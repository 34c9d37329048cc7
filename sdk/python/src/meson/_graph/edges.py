"""Finds the edges in a `with parallel():` block whose branches use each other.

`local()` and the files of scripts need them. On a cluster, crates/core/src/complete/edges.rs finds them.

A step waits for the results that it uses, and for the earlier parts of a `with sequence():` around it. Loops,
conditions and `parallel("any")` stay whole. A call can only use earlier calls, so there are no cycles.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from .flow import Block, Parallel, calls, flat, is_cleanup, parts_in, uses
from .placeholders import Source, placeholders_in, source_of

if TYPE_CHECKING:
    from .flow import Part


class Graph(NamedTuple):
    """Steps, loops and conditions, in the order of their calls."""

    parts: list[Part]
    # For each part: the positions of the parts that it waits for.
    after: list[list[int]]


def is_graph(block: Parallel) -> bool:
    """Returns whether a branch of the block uses a result of another one."""
    branch_of: dict[Source, Part] = {call: branch for branch in block.parts for call in calls(branch)}
    return any(branch_of.get(source, branch) is not branch for branch in block.parts for source in _sources(branch))


def graph(block: Parallel) -> Graph:
    """Returns the parts of the block, without edges that follow from others."""
    parts: list[Part] = []
    waits: list[set[int]] = []
    _add(block, [], parts, waits)
    position_of: dict[Source, int] = {}
    # For each part: one bit for each part that it waits for, directly or indirectly.
    before: list[int] = []
    after = []
    for position, part in enumerate(parts):
        waits[position].update(position_of[source] for source in _sources(part) if source in position_of)
        position_of.update(dict.fromkeys(calls(part), position))
        bits, direct = 0, []
        for earlier in sorted(waits[position], reverse=True):
            # A cleanup step runs if any of these parts has started, so it keeps all edges.
            if is_cleanup(part) or not bits >> earlier & 1:
                direct.append(earlier)
                bits |= before[earlier] | 1 << earlier
        before.append(bits)
        after.append(direct[::-1])
    return Graph(parts, after)


def _sources(part: Part) -> list[Source]:
    return [source_of(used) for inner in parts_in(part) for used in placeholders_in(uses(inner))]


def _add(part: Part, last: list[int], parts: list[Part], waits: list[set[int]]) -> list[int]:
    """Adds a part that a sequence puts behind the positions `last`. Returns the positions with which it ends."""
    start = len(parts)
    if isinstance(part, Parallel) and part.join == "all":
        ends = [end for branch in part.parts for end in _add(branch, last, parts, waits) if end >= start]
        return ends or last
    if type(part) is Block:
        for inner in flat(part.parts):
            last = _add(inner, [*last, *range(start, len(parts))] if is_cleanup(inner) else last, parts, waits)
        return last
    parts.append(part)
    waits.append(set(last))
    return [start]
