"""Has dynamic workflows with each kind of call. They wait for an approval, or else they fail until a retry."""

import asyncio
import os
from dataclasses import dataclass
from datetime import date
from pathlib import Path
from typing import Any

import meson
from meson import step, workflow


@dataclass
class Model:
    shape: tuple[int, int]


class TooDeep(ValueError):
    pass


@step
def fit(day: date, layers: dict[int, str]) -> Model:
    return Model((day.day, len(layers)))


@step
def export(model: Model) -> Path:
    Path("model.txt").write_text(f"{model}")
    return Path("model.txt")


@step
def read(file: Path) -> str:
    return file.read_text()


@step(retries=0)
def refuse(depth: int) -> None:
    raise TooDeep(depth)


@step
def square(number: int) -> int:
    return number**2


@step
async def double(number: int) -> int:
    return 2 * number


@step
def acquire() -> str:
    return "lease"


@step
def release(lease: str) -> None:
    pass


@step(retries=0)
def publish(values: str, is_approved: bool) -> str:
    if not is_approved and os.environ["MESON_ATTEMPT"] == "1":
        raise ConnectionError("the first attempt fails")
    return values


@step(cache=True)
def prepare(rows: int) -> Model:
    return Model((rows, 1))


@workflow
def cached() -> Any:
    return read(export(prepare(17)))


@workflow(dynamic=True)
def cached_calls() -> str:
    return f"{prepare(17)}"


@workflow
def inner(number: int) -> Any:
    return square(number)


@workflow(dynamic=True)
def plain(asks: bool = False) -> str:
    model = fit(date(2026, 11, 3), {1: "dense"})
    text = read.start(export.start(model))
    values = [model.shape, text.result(), square.map([2, 3]), inner(4), meson.run_workflow("cached_calls")]
    values.append(meson.command("echo rows=17 >> $MESON_OUTPUT", outputs=["rows"]).rows)
    try:
        refuse(9)
    except TooDeep as error:
        values.append(error)
    lease = acquire()
    try:
        if asks:
            meson.approval("Publish?", name="review")
        return publish(f"{values}", asks)
    finally:
        release(lease)


@workflow(dynamic=True)
async def awaiting(asks: bool = False) -> str:
    async def chain(number: int) -> int:
        return await square.start(await double(number))

    values: list[object] = [*await asyncio.gather(chain(1), chain(2), double(5))]
    try:
        await refuse.start(9)
    except TooDeep as error:
        values.append(error)
    if asks:
        await meson.start(meson.approval, "Publish?", name="review")
    return await publish.start(f"{values}", asks)
