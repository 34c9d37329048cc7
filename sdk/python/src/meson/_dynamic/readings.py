"""Records what a workflow function reads from `time` and `datetime`, so that a replay gets the same values.

A reading is known by its line, the number of calls before it, and its number among the readings with these two. So a
loop that polls a file may read the clock more or less often in a replay, without an effect on other lines.

All times are microseconds since 1970. A reading without a moment is one microsecond after the latest reading.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Callable
from types import FrameType
from typing import NamedTuple

from .._graph import frames
from .._runtime import clocks
from .journal import READ

# With each moment between two calls, the steps of the clock grow by this time. A busy hour then needs 27,000 moments.
_COARSER = 10
# Readings without a later call are committed when they are this old.
_SAVE_AFTER = 1_000_000
# With these functions, libraries like arrow and pendulum only pass on the time.
_PASSING = ("now", "utcnow", "today")
# The number of calls, and `READ` minus the line.
_Key = tuple[int, int]
# The moment with the time at which the monotonic clocks were 0.
_START: _Key = (0, READ)


class Reading(NamedTuple):
    """A moment in the journal."""

    number: int
    calls: int
    time: int
    event: int


class Readings:
    def __init__(self, recorded: list[list[int]], position: Callable[[], int], save: Callable[[], None]) -> None:
        """`position` returns the number of calls so far."""
        self._position, self._save = position, save
        # The recorded times by the numbers of their readings, and the highest of these numbers.
        self._times: dict[tuple[_Key, int], int] = {}
        self._ends: dict[_Key, int] = {}
        for number, calls, time, event in recorded:
            self._times[(calls, event), number], self._ends[calls, event] = time, number
        self._counts: Counter[_Key] = Counter()
        # The new moments, by the number of calls before them.
        self._moments: Counter[int] = Counter()
        self._unsaved: list[Reading] = []
        # The last reading of each line, if it has no moment. A replay must know where the recording ends.
        self._open: dict[_Key, Reading] = {}
        self._thread, self._latest = (os.getpid(), threading.get_ident()), 0
        self._offset = (clocks.real_time_ns() - clocks.real_monotonic_ns()) // 1000
        self._is_of_user: dict[object, bool] = {}

    def read(self, frame: FrameType, is_monotonic: bool) -> int | None:
        """See `clocks.Source`. Libraries and other threads get the real clock, because their readings vary."""
        while not self._is_own(frame):
            if frame.f_code.co_name not in _PASSING or not frame.f_back:
                return None
            frame = frame.f_back
        if self._thread != (os.getpid(), threading.get_ident()):
            return None
        now = self._next((self._position(), READ - max(1, frame.f_lineno or 0)))
        self._latest = max(self._latest, now)
        if self._unsaved and self._latest > self._unsaved[0].time + _SAVE_AFTER:
            self._save()
        if is_monotonic and (_START, 1) not in self._times:
            self._times[_START, 1] = self._offset
            self._open[_START] = Reading(1, 0, self._offset, READ)
        return now - self._times[_START, 1] if is_monotonic else now

    def has_unsaved(self) -> bool:
        return bool(self._unsaved or self._open)

    def unsaved(self) -> list[Reading]:
        """Returns the moments to commit."""
        moments, self._unsaved, self._open = [*self._unsaved, *self._open.values()], [], {}
        return moments

    def _is_own(self, frame: FrameType) -> bool:
        if (module := frame.f_globals.get("__name__")) not in self._is_of_user:
            self._is_of_user[module] = frames.is_of_user(frame.f_globals)
        return self._is_of_user[module]

    def _next(self, key: _Key) -> int:
        number = self._counts[key] = self._counts[key] + 1
        if number <= self._ends.get(key, 0):
            return self._times.get((key, number), self._latest + 1)
        monotonic = clocks.real_monotonic_ns() // 1000
        # The clock of this agent may be behind that of an earlier one.
        self._offset = max(self._offset, self._latest + 1 - monotonic)
        now = monotonic + self._offset
        if now < self._latest + _COARSER * self._moments[key[0]]:
            self._open[key] = Reading(number, key[0], self._latest + 1, key[1])
            return self._latest + 1
        self._open.pop(key, None)
        self._moments[key[0]] += 1
        self._unsaved.append(Reading(number, key[0], now, key[1]))
        return now
