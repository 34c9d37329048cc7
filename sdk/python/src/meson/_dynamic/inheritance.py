"""Finds the scripts that a dynamic call waits for: those whose end the function has seen, and those behind its futures.

Both follow from the program and not from timing, so a replay finds the same ones.
"""

from __future__ import annotations

from typing import Any

from .. import MesonError
from .._graph.inheritance import CHOSEN, FILES, MAX_SCRIPTS, ORDER, REMEDY, SAME_MODE, Earlier, hands_on, order
from .._graph.workdir import is_in_place
from .._runtime.failures import Cancelled
from .._shipping.project import is_script
from .fragments import Fragment
from .futures import CancelledError, Future, Pending, futures_in


class Inheritance:
    def __init__(self) -> None:
        self._scripts: list[tuple[Earlier, Future[Any]]] = []
        self._seen: frozenset[int] = frozenset()
        # For each script so far, whether it runs in place.
        self._modes: set[bool] = set()
        # The scripts that have ended when a call has.
        self._behind: dict[Pending, frozenset[int]] = {}

    def add(self, fragment: Fragment, outputs: Future[Any]) -> None:
        """Notes a call. If it is a script, adds its inputs.

        Raises:
            MesonError: The script would lack files that it has in a shell.
        """
        if is_script(fragment.calls[0].fields):
            mode = is_in_place(fragment.calls[0].fields)
            if CHOSEN in fragment.calls[0].fields and self._modes - {mode}:
                self._refuse(f"it would not get all files of earlier scripts; {SAME_MODE}")
            self._modes.add(mode)
            if mode:
                return
        if not self._scripts and not hands_on(fragment.calls[0].fields):
            return
        before, call = self._seen, fragment.calls[0]
        for argument in futures_in(fragment.arguments):
            before = _joined(before, self._behind.get(argument._call, before))
        if CHOSEN in call.fields and len(before) > MAX_SCRIPTS:
            self._refuse(f"it would not get the files of more than {MAX_SCRIPTS} earlier scripts; {REMEDY}")
        elif CHOSEN in call.fields:
            scripts = [self._scripts[it] for it in sorted(before)]
            # Even without any, so that all calls of a script have the same graph.
            fragment.add_input(FILES, [files for _, files in scripts])
            fragment.add_input(ORDER, order([it for it, _ in scripts], call.fields[CHOSEN]))
        if hands_on(call.fields) and len(before) <= MAX_SCRIPTS:
            self._scripts.append((Earlier(len(self._scripts), call.name, before), outputs["files"]))
            self._behind[outputs._call] = before | {len(self._scripts) - 1}
        else:
            self._behind[outputs._call] = before

    def _refuse(self, problem: str) -> None:
        raise MesonError(problem)

    def see_end(self, call: Pending) -> None:
        """Notes that the function has the result or the exception of a call."""
        behind = self._behind.get(call, self._seen)
        if call.error is not None:
            # A cancelled call may not have waited for its futures.
            calls = (
                {}
                if isinstance(call.error, (CancelledError, Cancelled))
                else {it: self._scripts[it][1]._call for it in behind}
            )
            behind = frozenset(number for number, it in calls.items() if it.has_ended and it.error is None)
        self._seen = _joined(self._seen, behind)


def _joined(a: frozenset[int], b: frozenset[int]) -> frozenset[int]:
    """Most calls add nothing, and so share one set. Above the limit, the members do not matter."""
    return a if len(a) > MAX_SCRIPTS or b <= a else a | b
