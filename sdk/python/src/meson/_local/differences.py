"""Warns about the parts of a workflow that `local()` cannot imitate."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from .._graph.flow import Call, Parallel, calls, parts_in
from .._runtime.functions import unwrapped
from .._runtime.warning import warn_user
from .._shipping.bundle import SAME_PACKAGES

if TYPE_CHECKING:
    from .._graph.flow import Part

_OF_AGENTS = re.compile(r"MESON_(ITERATION|TASK|SANDBOX|PORTS|CHECKPOINT|(PARAM|ITEM|INPUT|ARTIFACT)_\w+)")


class Differences:
    """Reports each difference of a step once in a run."""

    def __init__(self) -> None:
        self._reported: set[tuple[str, str]] = set()

    def report(self, flow: Part) -> None:
        steps: dict[str, list[Call]] = {}
        for message, call in _of_flow(flow):
            if (message, call.step.name) not in self._reported:
                self._reported.add((message, call.step.name))
                steps.setdefault(message, []).append(call)
        for message, (first, *others) in steps.items():
            more = f" (and {len(others)} more)" if others else ""
            warn_user("local() " + message.replace("{step}", f"step {first.name}{first.place}{more}"))


def _of_flow(flow: Part) -> Iterator[tuple[str, Call]]:
    for part in parts_in(flow):
        if isinstance(part, Call):
            yield from ((message, part) for message in _of_step(part))
            yield from _of_flow(part.workflow.flow) if part.workflow else ()
        elif isinstance(part, Parallel) and part.join != "all" and len(part.parts) > 1:
            message = 'tries the branches of parallel("any") in order, from {step}; use submit() to get the fastest'
            yield from ((message, call) for call in calls(part)[:1])


def _of_step(call: Call) -> Iterator[str]:
    fields = call.fields
    if "timeout" in fields:
        yield "ignores the timeout of {step}; use submit() to test it"
    if "max_silence" in fields:
        yield "ignores `max_silence` of {step}; use submit() to test it"
    if fields.get("gang", {}).get("tasks", 1) > 1:
        yield "runs only one task of the gang of {step}, without variables like WORLD_SIZE; use submit() to test it"
    for variable in sorted(it for it in fields.get("secrets", ()) if it not in os.environ):
        yield f"cannot read a secret for {{step}}; set the variable {variable} yourself"
    if call.step.packages and (file := call.step.packages[1]) != SAME_PACKAGES:
        yield f"does not install {file} for {{step}}; install its packages yourself, or use submit()"
    if "image" in fields:
        yield "runs {step} with your Python, and not in its image; use submit() to test the image"
    code = getattr(unwrapped(call.step)[-1], "__code__", None)
    for name in code.co_consts if code else ():
        if isinstance(name, str) and _OF_AGENTS.fullmatch(name) and name not in os.environ:
            yield f"does not set {name} for {{step}}; pass the value as an argument, or use submit()"
