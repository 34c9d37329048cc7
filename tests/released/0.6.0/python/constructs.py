"""Prints the results of values, graphs, batches, loops and inner workflows, in this process and on the cluster."""

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any

import meson
from meson import otherwise, parallel, repeat, step, when, workflow


@dataclass
class Model:
    shape: tuple[int, int]


@step
def split(day: date) -> tuple[int, list[object]]:
    return day.day, [day, b"raw", {7}, Decimal("1.50"), 2**70, float("inf"), Model((2, 3))]


@step(warm=True)
def add(left: int, right: int) -> int:
    return left + right


@step
def square(numbers: list[int]) -> list[list[int]]:
    return [[number**2, len(numbers)] for number in numbers]


@step
def describe(values: list[object], run: str, time: datetime) -> str:
    return f"{values} {type(run).__name__} {type(time).__name__}"


@workflow
def doubled(number: int) -> Any:
    return add(number, number)


@workflow
def constructs(day: date) -> Any:
    with parallel():
        number, values = split(day)
        described = describe(values, meson.run_id(), meson.scheduled_at())
        inner = doubled(number)
    with repeat() as loop:
        carried = loop.carry(1)
        total = add(carried, number)
        loop.next(carried, total)
        loop.until(total > 5)
    with when((total > inner) & ~(number > 9)):
        chosen = add(total, 100)
    with otherwise():
        chosen = add(total, 200)
    return {
        "values": described,
        "inner": inner,
        "repeat": total,
        "branch": chosen,
        "batches": meson.concat(square.map(meson.batches(range(5), 3))),
    }


if __name__ == "__main__":
    print("call", meson.batches([1, 2, 3], 2), meson.concat([[1, 2], [3]]))
    day = date(2026, 11, 3)
    for where, result in [("local", constructs.local(day=day).result), ("cluster", constructs.submit(day=day).result)]:
        for name, value in result.items():
            print(where, name, value)
