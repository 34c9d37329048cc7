"""Names the options of steps that `local()` ignores, as plain Python does."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .._graph.flow import Call, calls
from .._runtime.warning import warn_user
from .._shipping.bundle import SAME_PACKAGES

if TYPE_CHECKING:
    from .._graph.flow import Part


class Differences:
    """Reports each difference of a step once in a run."""

    def __init__(self) -> None:
        self._reported: set[tuple[str, str]] = set()

    def report(self, flow: Part) -> None:
        steps: dict[str, list[Call]] = {}
        for option, call in _of_flow(flow):
            if (option, call.step.name) not in self._reported:
                self._reported.add((option, call.step.name))
                steps.setdefault(option, []).append(call)
        for option, (first, *others) in steps.items():
            more = f" (and {len(others)} more)" if others else ""
            warn_user(f"local() ignores {option} of step {first.name}{first.place}{more}; use submit() to test it")


def _of_flow(flow: Part) -> Iterator[tuple[str, Call]]:
    for call in calls(flow):
        yield from ((option, call) for option in _of_step(call))
        yield from _of_flow(call.workflow.flow) if call.workflow else ()


def _of_step(call: Call) -> Iterator[str]:
    fields = call.fields
    yield from (f"`{it}`" for it in ("timeout", "max_silence", "image") if it in fields)
    if fields.get("gang", {}).get("tasks", 1) > 1:
        yield "`gang`"
    if call.step.packages and (file := call.step.packages[1]) != SAME_PACKAGES:
        yield file
    yield from (
        f"the secret in the unset variable {it}" for it in sorted(fields.get("secrets", ())) if it not in os.environ
    )
