"""Finds the call that has returned a value, so that a retry knows what a `finally` block has released."""

from __future__ import annotations

import json
from typing import Any

from ..steps import RESULT
from .futures import Pending, futures_in


class Origins:
    """An index of results. It is built on demand, because most functions release nothing."""

    def __init__(self) -> None:
        self._unread: list[Pending] = []
        # The last call in the program with each value, or with a dict that contains it.
        self._calls: dict[str, Pending] = {}

    def add(self, ended: Pending) -> None:
        self._unread.append(ended)

    def of(self, arguments: dict[str, Any]) -> set[Pending]:
        """Returns the calls whose results are arguments, as a whole or with one of their parts."""
        while self._unread:
            call = self._unread.pop()
            result = call.outputs.get(RESULT, call.outputs)
            for text in map(_text, [result, *(result.values() if isinstance(result, dict) else ())]):
                if self._calls.get(text, call).position <= call.position:
                    self._calls[text] = call
        plain = [it for it in arguments.values() if not isinstance(it, (bool, type(None))) and not [*futures_in(it)]]
        found = {self._calls[text] for text in map(_text, plain) if text in self._calls}
        return found | {it._call for it in futures_in(arguments)}


def _text(value: object) -> str:
    return json.dumps(value, sort_keys=True)
