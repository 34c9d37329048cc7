"""The event loop of a workflow function on a cluster. A `Timeline` is its clock, and orders its events."""

from __future__ import annotations

import asyncio
import math
import selectors
import threading
from collections.abc import Callable
from typing import Any

from .._runtime.failures import Cancelled
from . import guards, sites, tasks
from .caller import Caller
from .futures import Pending
from .timeline import Expected, Timeline

_Events = list[tuple[selectors.SelectorKey, int]]
# The year 9000, for `sleep(math.inf)`.
_NEVER = 221_845_392_000
# A cancellation reaches the steps of nested tasks within this many rounds of the loop.
_CANCEL_ROUNDS = 8


class _Selector(selectors.PollSelector):
    """A loop calls `select` before each round of its callbacks."""

    loop: Loop | None = None

    def select(self, timeout: float | None = None) -> _Events:
        assert self.loop
        return self.loop.before_round(timeout is None, super().select, len(self.get_map()) > 1)

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        if self.loop:
            self.loop.warn_about_outside()
        return super().register(fileobj, events, data)


class Loop(asyncio.SelectorEventLoop):
    def __init__(
        self, caller: Caller, timeline: Timeline, flush: Callable[[], None], let_finish: Callable[[set[int]], None]
    ) -> None:
        """`let_finish` gets the positions of the awaited calls when the function has failed."""
        super().__init__(selector := _Selector())
        selector.loop = self
        self._caller, self._timeline, self._flush, self._let_finish = caller, timeline, flush, let_finish
        self._expected = Expected()
        # The events of timers, by the addresses of their handles.
        self._timers: dict[int, int] = {}
        self._overdue: list[Callable[[], object]] = []
        self._main: asyncio.Future[Any] | None = None
        self._threads, self._jobs = set(threading.enumerate()), 0
        self._time, self._is_own_reading, self._has_warned = 0.0, False, False
        self.set_task_factory(tasks.create)

    def run_until_complete(self, future: Any) -> Any:
        main = self._main = asyncio.ensure_future(future, loop=self)
        try:
            return super().run_until_complete(main)
        except Exception as error:
            # Next, `asyncio.run` cancels the other tasks, whose `finally` blocks must not run before their steps end.
            if main.done() and not main.cancelled() and not (guards.may_catch() or guards.has_cleaned_up(error)):
                self._pass_on_cancellations()
                if positions := {it for it in self._expected.reactions if it >= 0}:
                    self._let_finish(positions)
            raise

    def _pass_on_cancellations(self) -> None:
        for _ in range(_CANCEL_ROUNDS):
            if any(it.is_stopping for it in tasks.in_order(self)):
                self.call_soon(self.stop)
                self.run_forever()

    def end_of(self, call: Pending) -> asyncio.Future[None]:
        ended = self.create_future()
        self._expected.add_call(call, lambda: None if ended.done() else ended.set_result(None))
        return ended

    def time(self) -> float:
        if not self._is_own_reading:
            self._time = self._timeline.clock() / 1000
        self._is_own_reading = False
        return self._time

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> asyncio.TimerHandle:  # type: ignore[override]
        handle = asyncio.TimerHandle(when, callback, args, self, context)

        def fire() -> None:
            self._timers.pop(id(handle), None)
            self.call_soon(lambda: None if handle.cancelled() else handle._run())

        if when <= self._time:
            self._overdue.append(fire)
        else:
            end, frame = math.ceil(min(when, _NEVER) * 1000), sites.frame_of_user()
            line = frame.f_lineno if frame else 0
            self._timers[id(handle)] = self._timeline.set_timer(self._expected, end, line, fire)
        return handle

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        if id(handle) in self._timers:
            del self._expected.reactions[self._timers.pop(id(handle))]

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        self.warn_about_outside()
        job = super().run_in_executor(executor, func, *args)
        self._jobs += 1
        job.add_done_callback(lambda _: setattr(self, "_jobs", self._jobs - 1))
        return job

    def warn_about_outside(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            self._caller.warn(
                f"the workflow function waits for the network, a process or a thread{sites.place()}; each replay "
                "repeats that, and fails the run if the calls then differ; move it into a step"
            )

    def before_round(self, is_idle: bool, select: Callable[[float], _Events], has_sockets: bool) -> _Events:
        """Sends the new calls. Delivers one event if no callback is ready."""
        self._flush()
        # The threads of `to_thread` stay when their jobs have ended.
        threads = [it for it in threading.enumerate() if it not in self._threads and "asyncio_" not in it.name]
        has_outside, events = has_sockets or self._jobs or threads, select(0)

        def outside(seconds: float) -> bool:
            events.extend(select(seconds))
            return bool(events)

        if self._overdue or events or not is_idle:
            overdue, self._overdue = self._overdue, []
            for fire in overdue:
                fire()
            self._timeline.glance(self._expected)
        elif self._expected.reactions or self._caller.awaits_cancellation:
            self._wait(outside if has_outside else None)
        elif has_outside:
            outside(1)
        else:
            self._caller.refuse(tasks.deadlock(self))
        # The base class reads the clock for its own timers, of which it has none.
        self._is_own_reading = True
        return events

    def _wait(self, outside: Callable[[float], bool] | None) -> None:
        try:
            self._timeline.wait(self._expected, outside)
        except Cancelled:
            if not (self._main and self._main.cancel()):
                raise
