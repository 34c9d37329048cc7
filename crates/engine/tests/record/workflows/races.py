"""Has an async workflow with a race, a timeout and a sleep, and a workflow whose parameters have declared types."""

import asyncio
from datetime import date, datetime
from enum import Enum
from pathlib import Path
from typing import Any, Literal, Optional

from meson import step, workflow

CENTURY = 100 * 365 * 86_400


@step
async def quote(shop: str, seconds: int) -> str:
    await asyncio.sleep(seconds)
    return shop


@step
async def hang() -> None:
    await asyncio.sleep(3600)


@step
def change(values: list[str]) -> int:
    """Causes a warning, because the caller does not get the change. Without a used result, it would fail."""
    values.append("lost")
    return len(values)


@step
def publish(values: list[str]) -> str:
    return " ".join(values)


@workflow(dynamic=True)
async def races(seconds: int = 0) -> str:
    # The second call ends first. Only the journal has this order.
    tasks = [asyncio.create_task(quote("slow", 5)), asyncio.create_task(quote("fast", 0))]
    values = [await task for task in asyncio.as_completed(tasks)]
    try:
        await asyncio.wait_for(hang(), 1)
    except asyncio.TimeoutError:
        values.append("timeout")
    assert await change.start(values)
    await asyncio.wait_for(asyncio.sleep(seconds), CENTURY)
    return await publish.start(values)


class Size(Enum):
    SMALL = "s"


@workflow(dynamic=True)
def typed(
    days: list[date],
    at: datetime,
    pair: tuple[int, str],
    rates: dict[str, float],
    is_fast: Optional[bool],
    mode: Literal["a", "b"],
    size: Size,
    file: Path,
    rest: list[Any],
) -> str:
    return f"{days[0]:%d} {at:%H} {pair} {rates} {is_fast} {mode} {size.name} {file.suffix} {rest}"
