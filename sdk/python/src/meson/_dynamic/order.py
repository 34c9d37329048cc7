"""Keeps the order of a race after a retry, and in a run that continues another one.

Kept results arrive at once, in the order of their calls. So each one waits for the calls and timers that came before
it in the earlier execution.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable
from typing import NamedTuple

from .futures import Pending
from .journal import FIRED, SET, Execution

# A call in any execution: the part of its fingerprint without pickles, and the number of equal calls before it.
_Key = tuple[str, int]
_STABLE = 33
# Kept results wait for timers for at most this many milliseconds in total.
_TIMER_BUDGET = 30_000
# Two timers with the same duration differ by less than this many milliseconds.
_JITTER = 100
_RECENT_TIMERS = 16


class Recorded(NamedTuple):
    """The end of a call in an earlier execution."""

    rank: int
    # The number of timers that ended between its start and its result, and the milliseconds of the longest one.
    timers: int
    longest: int


class Order:
    def __init__(self, executions: Callable[[], Iterable[Execution]], warn: Callable[[str], None]) -> None:
        """`executions` returns the earlier ones, the oldest first. It is called at the first awaited kept result."""
        self._executions, self._warn = executions, warn
        self._recorded: dict[_Key, Recorded] | None = None
        # For the calls that wait for their arguments, and so have no fingerprint: by position and line of code.
        self._places: dict[tuple[int, str], _Key] = {}
        self._keys: dict[Pending, _Key] = {}
        self._counts: Counter[str] = Counter()
        # The number of calls at each end of a timer in this execution.
        self.fired: list[int] = []
        self._budget, self._paid_until = _TIMER_BUDGET, 0

    def note_call(self, call: Pending, fingerprint: str) -> None:
        self._keys[call] = _next_key(fingerprint, self._counts)

    def of(self, call: Pending) -> Recorded | None:
        """Returns `None` if the call has not succeeded in an earlier execution."""
        if self._recorded is None:
            self._recorded = {}
            for execution in self._executions():
                self._recorded = self._merged(self._recorded, execution)
        key = self._keys.get(call) or self._places.get((call.position, _code(call.place)))
        return self._recorded.get(key) if key else None

    def _merged(self, older: dict[_Key, Recorded], execution: Execution) -> dict[_Key, Recorded]:
        """Returns the order in which the function has got its results. Those that it has not got follow."""
        counts: Counter[str] = Counter()
        calls = sorted(execution.calls.items())
        keys = {position: _next_key(it["fingerprint"], counts) for position, it in calls}
        self._places.update({(position, _code(it["place"])): keys[position] for position, it in calls})
        ends = {position: execution.ends[it["id"]] for position, it in calls if it["id"] in execution.ends}
        # For each timer that has ended: the number of calls then, the time, and its duration.
        fired: list[int] = []
        times: list[int] = []
        durations: list[int] = []

        def recorded(position: int, timers: int) -> Recorded:
            first = min(timers, bisect_right(fired, position))
            return Recorded(0, timers - first, max(durations[max(first, timers - _RECENT_TIMERS) : timers], default=0))

        found: dict[_Key, Recorded] = {}
        now, planned = 0, {}
        for number, (_, made, time, event) in enumerate(execution.moments):
            if event == SET:
                planned[FIRED - number] = time - now
                continue
            now = time
            if event <= FIRED:
                fired.append(made)
                times.append(time)
                durations.append(planned.get(event, 0))
            elif event in ends:
                found.setdefault(keys[event], recorded(event, len(fired)))
        for key, known in older.items():
            found.setdefault(key, known)
        for position in sorted(ends, key=ends.__getitem__):
            found.setdefault(keys[position], recorded(position, bisect_right(times, ends[position][1])))
        return {key: it._replace(rank=rank) for rank, (key, it) in enumerate(found.items())}

    def waits_for_timer(self, call: Pending, end: int, duration: int, now: int) -> bool:
        """Returns whether a kept result must wait for the next timer. All times are milliseconds."""
        recorded, fired = self.of(call), len(self.fired) - bisect_right(self.fired, call.position)
        if recorded is None or fired >= recorded.timers or duration > recorded.longest + _JITTER:
            return False
        cost = max(0, end - max(now, self._paid_until))
        if cost > self._budget:
            self._warn(
                f"the kept result of {call.name}(){call.place} arrives before a timer that ended first in the earlier "
                "execution; if the winner of this race matters, start a new run"
            )
            return False
        self._budget, self._paid_until = self._budget - cost, max(end, self._paid_until)
        return True


def _next_key(fingerprint: str, counts: Counter[str]) -> _Key:
    counts[fingerprint[:_STABLE]] += 1
    return fingerprint[:_STABLE], counts[fingerprint[:_STABLE]]


def _code(place: str) -> str:
    """Returns the start of the code in a place, without the number of its line. A journal shortens long places."""
    return place.partition(", ")[2][:40]
