"""Refuses strings that contain the description of a placeholder instead of its value."""

from __future__ import annotations

import re

from .. import flow
from ..flow import Block
from ..placeholders import refusal
from ..state import nested

# What `repr` returns for a placeholder. Debuggers need it, so it cannot refuse.
DESCRIPTION = re.compile(
    r"<(\[.{1,200}\] of )?(the result of \S+\(\)|the (parameter|loop variable|carried value) `\w+`|a condition"
    r"|the number of the round|the id of the run|the scheduled time|`\w+`, which depends on the branch,)>"
)


def check(root: Block) -> None:
    for part in flow.parts_in(root):
        texts = [it for it in nested(flow.uses(part)) if isinstance(it, str)]
        for found in filter(None, map(DESCRIPTION.search, texts)):
            raise refusal(
                f"cannot pass a string{part.place}: it has {found[0]} instead of the value; make it in a step"
            )
