"""The event loop of this process. A client that one attempt has opened can serve the next one."""

from __future__ import annotations

import asyncio
import atexit
import os
import threading
from collections.abc import Callable, Collection, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, TypeVar

Result = TypeVar("Result")

# The loops that do not run, by process. There are several only if calls are nested, or in several threads.
_free: dict[int, list[asyncio.AbstractEventLoop]] = {}
# The main task of each thread.
_running: dict[int, asyncio.Task[Any]] = {}


@contextmanager
def borrowed() -> Iterator[asyncio.AbstractEventLoop]:
    free = _free.setdefault(os.getpid(), [])
    loop = free.pop() if free else _new()
    try:
        yield loop
    finally:
        free.append(loop)


def _new() -> asyncio.AbstractEventLoop:
    loop, pid = asyncio.new_event_loop(), os.getpid()

    def close() -> None:
        if os.getpid() == pid and not loop.is_running() and not loop.is_closed():
            cancel(loop, asyncio.all_tasks(loop))
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.close()

    atexit.register(close)
    return loop


def cancel(loop: asyncio.AbstractEventLoop, tasks: Collection[asyncio.Task[Any]]) -> None:
    for task in tasks:
        task.cancel()
    if tasks:
        loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))


def run_on(loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, Result]) -> Result:
    task = loop.create_task(coroutine)
    _running[threading.get_ident()] = task
    try:
        return loop.run_until_complete(task)
    finally:
        _running.pop(threading.get_ident(), None)
        # After a signal, its `finally` blocks must run.
        cancel(loop, [] if task.done() else [task])


def run(coroutine: Coroutine[Any, Any, Result]) -> Result:
    with borrowed() as loop:
        return without_loop(lambda: run_on(loop, coroutine))


def without_loop(function: Callable[[], Result]) -> Result:
    """Calls a function that runs a loop. If this thread has one already, as in a notebook, it uses another thread."""
    if asyncio._get_running_loop() is None:
        return function()
    with ThreadPoolExecutor(1) as thread:
        name = thread.submit(threading.get_ident).result()
        try:
            return thread.submit(function).result()
        except KeyboardInterrupt:
            if task := _running.get(name):
                task.get_loop().call_soon_threadsafe(task.cancel)
            raise
