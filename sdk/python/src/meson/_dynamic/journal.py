"""What a run has recorded about the calls of its function. See crates/core/src/run/journal.rs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

# The numbers of a callee and of its iteration.
CallId = tuple[int, int]
Entry = dict[str, Any]
# A fingerprint begins with this, unless its function has the rules of release 0.4.
TIMED = "t"
# See `Moment`.
CLOCK, SET, FIRED = -1, -2, -3
# A moment with this event or a lower one is a `Reading`.
READ = -(1 << 32)


class Execution(NamedTuple):
    """The part of a journal between two retries."""

    calls: dict[int, Entry]
    moments: list[list[int]]
    # The rank and the time of each success. The time is 0 before the first turn.
    ends: dict[CallId, tuple[int, int]]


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
        self.has_old_rules = False
        # The executions before the last retry, and the successes since then.
        self.executions: list[Execution] = []
        self._ends: dict[CallId, tuple[int, int]] = {}
        # Since the last retry: the moments, their number with the cancellations, and the cancelled positions.
        self.moments: list[list[int]] = []
        self.readings: list[list[int]] = []
        self.moments_before_cancel = self.turned = 0
        self.withdrawn: set[int] = set()
        self._killed: set[CallId] = set()
        self._iterations: Counter[int] = Counter()
        self._succeeded: set[CallId] = set()
        # The calls before the last retry that the function can continue, and their ids by fingerprint.
        self._earlier: dict[CallId, Entry] = {}
        self._equal: dict[str, list[CallId]] = {}

    def add(self, entry: Entry | str, result: Entry | None, undone: Iterator[list[list[int]]]) -> CallId | None:
        """Returns the call that the entry ends. `undone` has an item for each retry: see `Page` in calls.rs."""
        self.seen += 1
        if isinstance(entry, str):
            self.cancelled_at = max([*self.calls, *self.withdrawn], default=-1) + 1
            self.moments_before_cancel = len(self.moments)
            return None
        ((kind, fields),) = entry.items()
        if kind == "defined":
            self.callees[fields["key"]] = len(self.steps)
            self.steps.append(fields["steps"])
        elif kind == "retried":
            self._retry(fields["from"], {(callee, iteration) for callee, iteration in next(undone)})
        elif kind == "started":
            fields["id"] = self._taken(tuple(fields["id"]))
            self.calls[fields["position"]] = fields
            self.has_old_rules |= not fields["fingerprint"].startswith(TIMED)
        elif kind == "turn":
            for moment in fields["moments"]:
                (self.readings if moment[3] <= READ else self.moments).append(moment)
            self.turned += len(fields["moments"]) + len(fields["cancelled"])
            self.withdrawn.update(position for position, _ in fields["cancelled"])
            self._killed.update(tuple(id) for _, id in fields["cancelled"] if id)
        else:
            id: CallId = tuple(fields["id"])
            end = self.seen, fields.get("at", 0)
            is_kept = fields["has_succeeded"] and id in self._succeeded
            if fields["has_succeeded"]:
                self._ends[id] = end
                self._succeeded.add(id)
            if result is not None:
                self.results[id] = {"is_kept": is_kept, **result, "end": end, "is_cancelled": id in self._killed}
                return id
        return None

    def execution(self) -> Execution:
        return Execution(self.calls, self.moments, self._ends)

    def id_for(self, callee: int, fingerprint: str) -> CallId:
        """Returns the id of a new call: that of an equal call before a retry, or the next iteration."""
        equal = self._equal.get(fingerprint, [])
        while equal and equal[-1] not in self._earlier:
            equal.pop()
        return self._taken(equal[-1] if equal else (callee, self._iterations[callee]))

    def _taken(self, id: CallId) -> CallId:
        self._iterations[id[0]] = max(self._iterations[id[0]], id[1] + 1)
        self._earlier.pop(id, None)
        return id

    def _retry(self, step: str | None, undone: set[CallId]) -> None:
        """Selects the calls that keep their results or checkpoints."""
        calls = [self.calls[position] for position in sorted(self.calls)]
        calls += self._earlier.values()
        if step is not None:
            del calls[next((at for at, it in enumerate(calls) if step in self.steps[it["id"][0]]), 0) :]
        self._earlier = {it["id"]: it for it in calls if it["id"] not in undone}
        self.executions.append(self.execution())
        self._equal, self.calls, self.results, self._ends, self.cancelled_at = {}, {}, {}, {}, None
        self.moments, self.readings, self.turned, self.withdrawn, self._killed = [], [], 0, set(), set()
        for id, call in reversed(self._earlier.items()):
            self._equal.setdefault(call["fingerprint"], []).append(id)
