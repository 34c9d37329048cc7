"""Passes `loop.round` to inner loops and to later steps. In an expression, `round` is that of the innermost loop."""

from __future__ import annotations

from .._shipping.returned import NAME
from . import flow
from .flow import Block, Repeat
from .placeholders import placeholders_in, source_of
from .programs import passing_step


def add_round_steps(root: Block) -> None:
    parts = flow.parts_in(root)
    loops = [part for part in parts if isinstance(part, Repeat)]
    if not loops:
        return
    innermost = {part: loop for loop in loops for part in flow.parts_in(loop)}
    used = [(it, innermost.get(part)) for part in parts for it in placeholders_in(flow.uses(part))]
    for loop in loops:
        hidden = [it for it, around in used if source_of(it) is loop.number and around is not loop]
        if hidden:
            step = passing_step("round_number", {NAME: loop.round}, "round")
            loop.parts.insert(0, step)
            for placeholder in hidden:
                placeholder._source = step
