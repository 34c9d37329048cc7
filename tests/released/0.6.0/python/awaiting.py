"""Prints the results of races, timeouts and cancellations, and of parameters with declared types."""

import asyncio
import concurrent.futures
import warnings
from datetime import date
from typing import Optional

import meson
from meson import step, workflow


@step
async def quote(shop: str, seconds: int) -> str:
    await asyncio.sleep(seconds)
    return shop


@step
def change(values: list[str]) -> int:
    values.append("lost")
    return len(values)


@workflow(dynamic=True)
async def race(days: list[date], overwrite: Optional[bool] = None) -> str:
    tasks = [asyncio.create_task(it) for it in (quote("slow", 600), quote("fast", 0))]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    found = [done.pop().result()]
    try:
        await asyncio.wait_for(pending.pop(), 0.1)
    except asyncio.TimeoutError:
        found.append("timeout")
    await asyncio.sleep(0.1)
    return repr([*found, days, overwrite])


@workflow(dynamic=True)
def first() -> list[str]:
    slow, fast = quote.start("slow", 600), quote.start("fast", 0)
    found = [next(meson.as_completed([slow, fast])).result()]
    try:
        next(meson.as_completed([slow], timeout=0.1))
    except TimeoutError:
        found.append("timeout")
    slow.cancel()
    try:
        slow.result()
    except concurrent.futures.CancelledError:
        found.append("cancelled")
    assert change(found)
    return found


if __name__ == "__main__":
    given = {"days": "2026-12-01,2026-12-02", "overwrite": "false"}
    print("local race", race.local(**given).result)
    print("cluster race", race.submit(**given).result)
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        print("cluster as_completed", first.submit().result)
    print("a warning names the changed argument:", any("values" in str(it.message) for it in caught))
