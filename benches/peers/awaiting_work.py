"""The workflows of `awaiting.py`. `temporal_worker.py` has the same ones."""

import asyncio
import os

from meson import step, workflow


@step
async def wait(number: int) -> int:
    await asyncio.sleep(1)
    return number


@step
def add(number: int) -> int:
    return number + 1


warm = add.with_options(warm=True)


@workflow(dynamic=True)
async def waiting(calls: int) -> int:
    return len(await asyncio.gather(*(wait(it) for it in range(calls))))


@workflow(dynamic=True)
def three_calls() -> int:
    return add(add(add(0)))


@workflow(dynamic=True)
def started(calls: int) -> list[int]:
    futures = [warm.start(it) for it in range(calls)]
    return [it.result() for it in futures]


@workflow(dynamic=True)
def mapped(calls: int) -> list[int]:
    return warm.map(range(calls))


@workflow(dynamic=True)
async def sleeping() -> None:
    print(os.getpid())
    await asyncio.sleep(86_400)
