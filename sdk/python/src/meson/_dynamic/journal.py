"""What a run has recorded about the calls of its function. See crates/core/src/run/journal.rs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

# The numbers of a callee and of its iteration.
CallId = tuple[int, int]
Entry = dict[str, Any]


class Journal:
    def __init__(self) -> None:
        self.seen = 0
        # The number of each callee by its key, and the names of its steps.
        self.callees: dict[str, int] = {}
        self.steps: list[list[str]] = []
        # Since the last retry: the calls by their position, and the results.
        self.calls: dict[int, Entry] = {}
        self.results: dict[CallId, Entry] = {}
        # The position after the last call before a cancellation. `None`: the run is not cancelled.
        self.cancelled_at: int | None = None
        self._iterations: Counter[int] = Counter()
        self._succeeded: set[CallId] = set()
        # The calls before the last retry that the function can continue, and their ids by fingerprint.
        self._earlier: dict[CallId, Entry] = {}
        self._equal: dict[str, list[CallId]] = {}

    def add(self, entry: Entry | str, result: Entry | None, undone: Iterator[list[list[int]]] | None) -> CallId | None:
        """Returns the call that the entry ends. `undone` has an item for each retry: see `Page` in calls.rs."""
        self.seen += 1
        if isinstance(entry, str):
            self.cancelled_at = max(self.calls, default=-1) + 1
            return None
        ((kind, fields),) = entry.items()
        if kind == "defined":
            self.callees[fields["key"]] = len(self.steps)
            self.steps.append(fields["steps"])
        elif kind == "retried":
            self._retry(fields["from"], self._undone(undone))
        elif kind == "started":
            callee, iteration = fields["id"] = tuple(fields["id"])
            self.calls[fields["position"]] = fields
            self._iterations[callee] = max(self._iterations[callee], iteration + 1)
            self._earlier.pop(fields["id"], None)
        else:
            id: CallId = tuple(fields["id"])
            if fields["has_succeeded"]:
                self._succeeded.add(id)
            if result is not None:
                self.results[id] = result
                return id
        return None

    def id_for(self, callee: int, fingerprint: str) -> CallId:
        """Returns the id of a new call: that of an equal call before a retry, or the next iteration."""
        equal = self._equal.get(fingerprint, [])
        while equal and equal[-1] not in self._earlier:
            equal.pop()
        return equal[-1] if equal else (callee, self._iterations[callee])

    def _retry(self, step: str | None, undone: set[CallId]) -> None:
        """Selects the calls that keep their results or checkpoints."""
        calls = [self.calls[position] for position in sorted(self.calls)]
        calls += self._earlier.values()
        if step is not None:
            del calls[next((at for at, it in enumerate(calls) if step in self.steps[it["id"][0]]), 0) :]
        self._earlier = {it["id"]: it for it in calls if it["id"] not in undone}
        self._equal, self.calls, self.results, self.cancelled_at = {}, {}, {}, None
        for id, call in reversed(self._earlier.items()):
            self._equal.setdefault(call["fingerprint"], []).append(id)

    def _undone(self, named: Iterator[list[list[int]]] | None) -> set[CallId]:
        if named is not None:
            return {(callee, iteration) for callee, iteration in next(named)}
        # A coordinator of release 0.4 names none, so a cleanup may have undone any result.
        return self._succeeded if any(it["is_in_handler"] or it["releases"] for it in self.calls.values()) else set()
