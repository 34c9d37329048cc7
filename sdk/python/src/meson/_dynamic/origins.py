"""Finds the calls that have returned a value, so that a retry knows what a `finally` block has released."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .._values.forms import OBJECT
from .fragments import AFTER
from .futures import Future, Pending


class Origins:
    """An index of results. It is built on demand, because most functions release nothing."""

    def __init__(self) -> None:
        self._unread: list[Pending] = []
        # The first call in the program whose result has this text or number.
        self._calls: dict[object, Pending] = {}

    def add(self, ended: Pending) -> None:
        self._unread.append(ended)

    def of(self, arguments: dict[str, Any]) -> set[Pending] | None:
        """Returns the calls whose results contain the arguments. `None`: a part of these is in no result."""
        while self._unread:
            call = self._unread.pop()
            for part in _parts(call.outputs):
                if self._calls.get(part, call).position >= call.position:
                    self._calls[part] = call
        parts = _parts([value for name, value in arguments.items() if name != AFTER])
        found = [it._call if isinstance(it, Future) else self._calls.get(it) for it in parts]
        return None if None in found else set(filter(None, found))


def _parts(value: Any) -> Iterator[object]:
    """Returns the texts, numbers and futures in an encoded value."""
    left = [value]
    while left:
        part = left.pop()
        if isinstance(part, dict):
            left += [part[OBJECT].get("value")] if OBJECT in part else part.values()
        elif isinstance(part, list):
            left += part
        elif part is not None and not isinstance(part, bool):
            yield part
