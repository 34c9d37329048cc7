"""Records what depends on timing in a workflow function, so that a replay takes the same path.

The function learns about time in three ways: it reads the clock, it sets a timer, or it gets its next event. Each is a
`Moment`. Moments are committed with the next call, so no step follows from a moment that a replay lacks.

This is the clock of the event loop. `readings` has those of the modules `time` and `datetime`.
"""

from __future__ import annotations

import heapq
import time
from collections.abc import Callable
from typing import NamedTuple, NoReturn, Protocol

from .futures import Pending
from .journal import CLOCK, FIRED, SET, Journal
from .order import Order

# See `MOMENTS` in crates/core/src/run/limits.rs.
MAX_MOMENTS = 500_000
# The clock moves in steps of at least this many milliseconds, so that most readings need no moment.
_TICK = 10
# A timer is committed after at most this many milliseconds.
_SAVE_WITHIN = 1_000
# Seconds between two looks at the journal, while the function has other work.
_GLANCE = 0.05
# A function is busy after this many rounds of its loop without a wait.
_BUSY = 16

# Waits at most these seconds for a socket or a thread. Returns whether one has news.
Outside = Callable[[float], bool]


class Moment(NamedTuple):
    # How many readings and glances the function has made since the last moment. 0: it was idle. For `SET`: its line.
    at: int
    # The number of calls until then.
    calls: int
    # Milliseconds since 1970: the clock, or for `SET` the end of the timer.
    time: int
    # The position of a call that has ended, `CLOCK`, `SET`, or `FIRED` minus the number of that `SET`.
    event: int


class Host(Protocol):
    """The connection to the run."""

    position: int

    @property
    def awaits_cancellation(self) -> bool:
        """Whether the run is cancelled, and the function does not know it yet."""

    def now(self) -> int: ...

    def save(self) -> None:
        """Commits the moments."""

    def read_until(self, time: int) -> None:
        """Receives the results that were committed before this time."""

    def wait_for_news(self, timer: int | None) -> None: ...

    def raise_cancellation(self) -> NoReturn: ...

    def refuse_other_path(self, difference: str) -> NoReturn: ...

    def refuse(self, message: str) -> NoReturn: ...


class Expected:
    """The calls and timers for which a function waits, each with its reaction."""

    def __init__(self) -> None:
        # By the `event` of their moments.
        self.reactions: dict[int, list[Callable[[], object]]] = {}
        self._ended: list[tuple[int, int, int]] = []
        # The end, the negative event and the duration.
        self._timers: list[tuple[int, int, int]] = []
        # The awaited calls and the kept results, until their ranks in an earlier execution are needed.
        self._new_calls: list[Pending] = []
        self._new_kept: list[Pending] = []
        # The same as heaps of ranks and positions.
        self._ranked: list[tuple[int, int]] = []
        self._kept: list[tuple[int, int]] = []
        self._calls: dict[int, Pending] = {}

    def add_call(self, call: Pending, reaction: Callable[[], object]) -> None:
        self.reactions.setdefault(call.position, []).append(reaction)
        self._calls[call.position] = call
        self._new_calls.append(call)
        call.when_ended(lambda: self._new_kept.append(call) if call.is_kept else self._add_ended(call))

    def _add_ended(self, call: Pending) -> None:
        heapq.heappush(self._ended, (*call.end, call.position))

    def add_timer(self, end: int, duration: int, event: int, reaction: Callable[[], object]) -> None:
        self.reactions[event] = [reaction]
        heapq.heappush(self._timers, (end, -event, duration))

    def first_result(self, order: Order, now: int) -> tuple[int, int] | None:
        """Returns the time and the event. A kept result has the time 0, unless it must still wait."""
        kept = self._first_kept(order)
        if kept and not (self.first_timer() and order.waits_for_timer(kept, *self._timers[0][::2], now)):
            return 0, kept.position
        while self._ended and self._ended[0][2] not in self.reactions:
            heapq.heappop(self._ended)
        return self._ended[0][1:] if self._ended else None

    def _first_kept(self, order: Order) -> Pending | None:
        """Returns the next kept result, unless an awaited call came before it in the earlier execution."""
        while self._new_kept:
            if recorded := order.of(call := self._new_kept.pop()):
                heapq.heappush(self._kept, (recorded.rank, call.position))
            else:
                self._add_ended(call)
        while self._kept and self._kept[0][1] not in self.reactions:
            heapq.heappop(self._kept)
        if not self._kept:
            return None
        while self._new_calls:
            if recorded := order.of(call := self._new_calls.pop()):
                heapq.heappush(self._ranked, (recorded.rank, call.position))
        while self._ranked and (self._ranked[0][1] not in self.reactions or self._calls[self._ranked[0][1]].is_kept):
            heapq.heappop(self._ranked)
        return None if self._ranked and self._ranked[0] < self._kept[0] else self._calls[self._kept[0][1]]

    def first_timer(self) -> tuple[int, int] | None:
        while self._timers and -self._timers[0][1] not in self.reactions:
            heapq.heappop(self._timers)
        return (self._timers[0][0], -self._timers[0][1]) if self._timers else None

    def react(self, event: int) -> None:
        for reaction in self.reactions.pop(event):
            reaction()


class Timeline:
    def __init__(self, host: Host, journal: Journal, order: Order) -> None:
        self._host, self._journal, self._order = host, journal, order
        self._moments = [Moment(*it) for it in journal.moments]
        # The numbers of moments that the function has passed, and that are committed.
        self._passed, self._saved = 0, len(self._moments)
        self._now = self._readings = self._glances = self._saved_at = 0
        # For timers that the first execution did not have.
        self._spare = -2 * MAX_MOMENTS
        self._glanced_at = time.monotonic()

    def unsaved(self) -> list[Moment]:
        """Returns the moments to commit. The last one says how far the clock has stood still."""
        if self._readings and self._is_live():
            self._record(self._readings, self._now, CLOCK)
        moments = self._moments[self._saved :]
        self._saved, self._saved_at = len(self._moments), self._now
        return moments

    def has_unsaved_timer(self) -> bool:
        """Returns whether a timer has ended since the last commit."""
        return any(it.event <= FIRED for it in self._moments[self._saved :])

    def skip_to_cleanup(self) -> None:
        self._passed, self._readings = self._journal.moments_before_cancel, 0

    def clock(self) -> int:
        self._readings += 1
        if moment := self._recorded():
            if (moment.at, moment.event) == (self._readings, CLOCK):
                self._pass()
        elif self._is_live() and (now := self._host.now()) >= self._now + _TICK:
            self._record(self._readings, now, CLOCK)
        return self._now

    def set_timer(self, expected: Expected, end: int, line: int, reaction: Callable[[], object]) -> int:
        """Returns the event of the timer. A replay gets the recorded end, even if it has computed another duration."""
        base, ahead = self._now, self._passed
        while ahead < self._limit() and (it := self._moments[ahead]).event < 0 and it.calls <= self._host.position:
            if (it.at, it.event) == (line, SET):
                break
            ahead += 1
        if ahead == len(self._moments) and not self._host.awaits_cancellation:
            # The function has left out recorded timers, like a sleep until a time that has passed.
            late = max(0, self._host.now() - base)
            self._record(line, end + (late if ahead > self._passed else min(late, _TICK)), SET)
        if ahead < self._limit() and self._moments[ahead][::3] == (line, SET):
            self._passed, self._readings = ahead + 1, 0
            end, event = self._moments[ahead].time, FIRED - ahead
        else:
            event = self._spare = self._spare - 1
        expected.add_timer(end, end - base, event, reaction)
        return event

    def glance(self, expected: Expected) -> None:
        """Delivers an event to a function that has been busy for a while, as in a loop with `sleep(0)`."""
        self._readings, self._glances = self._readings + 1, self._glances + 1
        if moment := self._recorded():
            if moment.at == self._readings and moment.event != SET:
                self._replay(expected)
        elif self._is_live() and self._glances > _BUSY and time.monotonic() >= self._glanced_at + _GLANCE:
            self._host.read_until(self._host.now())
            if not self._deliver(expected, self._readings):
                self._glanced_at = time.monotonic()

    def wait(self, expected: Expected, outside: Outside | None = None) -> None:
        """Delivers the next event to an idle function. With `outside`, it may return without one.

        Raises:
            Cancelled: A user has cancelled the run.
        """
        self._glances = 0
        while moment := self._recorded():
            # The first execution may have got its news before this moment.
            seconds = 60 if moment.calls > self._host.position else min(5, (moment.time - self._now) / 1000)
            if (outside and outside(max(0, seconds))) or self._replay(expected):
                return
        if self._host.awaits_cancellation:
            expected.react((self._first_result(expected) or self._host.raise_cancellation())[1])
            return
        while not self._deliver(expected, 0):
            timer = expected.first_timer()
            if timer and timer[0] > self._saved_at + _SAVE_WITHIN:
                self._host.save()
            if self._first_result(expected):
                continue
            if outside is None:
                self._host.wait_for_news(timer[0] if timer else None)
            else:
                if not outside(_GLANCE):
                    self._host.read_until(self._host.now())
                break
        self._glanced_at = time.monotonic()

    def _first_result(self, expected: Expected) -> tuple[int, int] | None:
        return expected.first_result(self._order, self._host.now())

    def _deliver(self, expected: Expected, at: int) -> bool:
        """Delivers the earliest result or timer, if there is one."""
        now, timer = max(self._now, self._host.now()), expected.first_timer()
        due = timer if timer and timer[0] <= now else None
        if due:
            self._host.read_until(due[0])
        found = min(filter(None, [self._first_result(expected), due]), default=None)
        if found:
            self._record(at, now, found[1])
            expected.react(found[1])
        return bool(found)

    def _replay(self, expected: Expected) -> bool:
        event = self._pass().event
        if event in expected.reactions:
            expected.react(event)
            return True
        if event >= 0 and not self._host.awaits_cancellation:
            place = self._journal.calls.get(event, {}).get("place", "")
            self._host.refuse_other_path(f"did not wait for the call{place}")
        return False

    def _limit(self) -> int:
        return self._journal.moments_before_cancel if self._host.awaits_cancellation else len(self._moments)

    def _recorded(self) -> Moment | None:
        """Returns the next moment of a replay."""
        while self._passed < self._limit():
            moment = self._moments[self._passed]
            if moment.event >= 0 or moment.calls >= self._host.position:
                return moment
            self._pass()
        return None

    def _is_live(self) -> bool:
        return not self._recorded() and not self._host.awaits_cancellation

    def _pass(self) -> Moment:
        moment = self._moments[self._passed]
        self._passed, self._readings = self._passed + 1, 0
        self._now = self._now if moment.event == SET else moment.time
        if moment.event <= FIRED:
            self._order.fired.append(moment.calls)
        return moment

    def _record(self, at: int, time: int, event: int) -> None:
        if len(self._moments) >= MAX_MOMENTS:
            self._host.refuse(
                f"cannot continue the function: it has reached the limit of {MAX_MOMENTS:,} results, timers and "
                "readings of the clock; end its loop, sleep longer, or poll in a step"
            )
        self._passed = len(self._moments)
        self._moments.append(Moment(at, self._host.position, time, event))
        self._pass()
