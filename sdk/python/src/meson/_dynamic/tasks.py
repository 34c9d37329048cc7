"""The tasks of an async workflow function, on a cluster and in `local()`."""

from __future__ import annotations

import asyncio
import itertools
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import CoroutineType, FrameType
from typing import Any
from weakref import WeakSet

from .._graph.placeholders import Place
from .._runtime import context
from .._runtime.failures import Cancelled
from . import sites

_numbers = itertools.count()


class RunCancelled(Cancelled, asyncio.CancelledError):
    """A user has cancelled the run. Both `except meson.Cancelled` and asyncio recognize it."""


class Failures:
    """The exceptions with which tasks have ended, and that no code has read."""

    def __init__(self) -> None:
        self.tasks: WeakSet[Task] = WeakSet()
        # By the numbers of their tasks.
        self.of_deleted: dict[int, BaseException] = {}

    def unread(self) -> list[BaseException]:
        found = {**{it.number: it.unread_failure() for it in self.tasks}, **self.of_deleted}
        return [error for number in sorted(found) if (error := found[number]) is not None]


class Task(asyncio.Task[Any]):
    """A task whose sets, as those of `asyncio.wait`, have the same order in each replay."""

    def __init__(self, coroutine: Any, **options: Any) -> None:
        self.number, self._is_awaited = next(_numbers), False
        # Whether the function has ended before it, and whether it has also never waited for it.
        self.is_left = self.is_abandoned = False
        self.is_stopping = False
        super().__init__(coroutine, **options)
        self._failures = caller.failures if (caller := context.caller()) else Failures()
        self._failures.tasks.add(self)

    def unread_failure(self) -> BaseException | None:
        return self._exception if self._log_traceback else None

    def exception(self) -> BaseException | None:
        # With FIRST_EXCEPTION, `asyncio.wait` looks at the exception, but does not pass it on.
        caller = sys._getframe(1)
        is_of_wait = caller.f_code.co_name == "_on_completion" and caller.f_globals is vars(asyncio.tasks)
        return self._exception if is_of_wait else super().exception()

    def __del__(self) -> None:
        if hasattr(self, "_failures") and (error := self.unread_failure()) is not None:
            self._failures.of_deleted[self.number] = error
        super().__del__()

    def __hash__(self) -> int:
        return self.number

    def add_done_callback(self, fn: Any, /, **options: Any) -> None:
        of_task = isinstance(getattr(fn, "__self__", None), asyncio.Task) or "Wakeup" in type(fn).__name__
        # Before Python 3.12, `wait_for` has a task of its own, and waits for it with a `partial`.
        module = getattr(getattr(fn, "func", fn), "__module__", "")
        self._is_awaited |= of_task or str(module).startswith("asyncio.")
        super().add_done_callback(fn, **options)

    def cancel(self, msg: Any = None) -> bool:
        self.is_stopping = True
        self.is_left = not self.get_loop().is_running()
        self.is_abandoned = self.is_left and not self._is_awaited
        if (caller := context.caller()) and caller.unstarted and not self.is_abandoned:
            for frame in _frames(self):
                for value in frame.f_locals.values():
                    if isinstance(value, CoroutineType) and value in caller.unstarted:
                        caller.unstarted[value] = None
        return super().cancel(msg)


def create(loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> asyncio.Task[Any]:
    options = {name: value for name, value in options.items() if value is not None}
    if context.in_local_step.get():
        return asyncio.Task(coroutine, loop=loop, **options)
    with sites.inherited():
        return Task(coroutine, loop=loop, **options)


def in_order(loop: asyncio.AbstractEventLoop) -> list[Task]:
    return sorted((it for it in asyncio.all_tasks(loop) if isinstance(it, Task)), key=lambda it: it.number)


def deadlock(loop: asyncio.AbstractEventLoop) -> str:
    """Returns the error for tasks that wait only for each other."""
    frames = [frame for it in in_order(loop) for frame in [*filter(sites.is_of_user, _frames(it))][-1:]]
    places = [*dict.fromkeys(Place.of(it.f_code.co_filename, it.f_lineno) for it in frames)]
    return (
        f"cannot continue the function: its tasks are in a deadlock, and wait{' and'.join(places[:5])}; no step or "
        "timer can wake them; check its locks, queues and events"
    )


class _Ordered(set[Any]):
    """`as_completed` and `wait` start their coroutines in the order of a set, which follows their addresses."""

    def __init__(self, items: Any = ()) -> None:
        self._order = dict.fromkeys(items)
        super().__init__(self._order)

    def add(self, item: Any) -> None:
        self._order[item] = None
        super().add(item)

    def pop(self) -> Any:
        self.remove(first := next(iter(self), None))
        return first

    def __iter__(self) -> Iterator[Any]:
        return iter([it for it in {**self._order, **dict.fromkeys(super().__iter__())} if it in self])


@contextmanager
def loops_from(new: Callable[[], asyncio.AbstractEventLoop | None]) -> Iterator[None]:
    """Lets `asyncio.run` use these loops, or its own for None. Python 3.14 deprecates the policies for that."""
    usual = asyncio.new_event_loop

    def use(loops: Any, sets: Any) -> None:
        for module in (asyncio, asyncio.events):
            vars(module)["new_event_loop"] = loops
        vars(asyncio.tasks)["set"] = sets

    use(lambda: new() or usual(), _Ordered)
    try:
        yield
    finally:
        use(usual, set)


def _frames(task: Task) -> Iterator[FrameType]:
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await
