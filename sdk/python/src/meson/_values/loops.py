"""The iterations of a loop over several lists."""

from itertools import product
from typing import Any

from .. import MesonError


def combinations(lists: list[Any], zipped: bool) -> list[tuple[Any, ...]]:
    """Returns the values of the loop variables for each iteration."""
    if zipped and len({len(items) for items in lists}) > 1:
        raise MesonError(
            "the lists of a loop with zip have different lengths; give all of them the same number of values"
        )
    return list(zip(*lists) if zipped else product(*lists))
