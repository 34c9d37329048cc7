"""Correct programs for mypy and pyright, which must also find each marked mistake. See xtask/check_examples.py."""

import asyncio

from typing_extensions import assert_type

import meson
from meson import step, workflow


@step
def load(rows: int) -> list[int]:
    return list(range(rows))


@step(retries=0)
def total(values: list[int], scale: int = 1) -> int:
    return scale * sum(values)


@step
async def fetch(page: int) -> int:
    return page


@step(warm=True)
async def describe(number: int) -> str:
    return str(number)


@workflow
def graph(page: int) -> int:
    with meson.when(fetch(page) > 1):
        describe(fetch(page))
    return total(fetch.map(load(fetch(page))))


@workflow(dynamic=True)
def plain() -> int:
    futures = [total.start(load.start(it)) for it in range(3)]
    assert_type(next(meson.as_completed(futures)).result(), int)
    assert_type(fetch.start(1).result(), int)
    assert_type(describe.map([1, 2])[0], str)
    assert_type(asyncio.run(fetch(1)), int)
    total("text")  # type: ignore
    total(futures)
    return total(load.start(3), scale=futures[0]) + sum(fetch.map([1]))


@workflow(dynamic=True)
async def awaiting() -> None:
    assert_type(await describe.with_options(retries=1)(1), str)
    assert_type(await describe.partial(number=1)(), str)
    total([await asyncio.wait_for(fetch(1), 1), await asyncio.create_task(fetch(1)), await total.start([1])])
    await asyncio.gather(fetch(1), total.start([1]))
    await fetch("text")  # type: ignore
