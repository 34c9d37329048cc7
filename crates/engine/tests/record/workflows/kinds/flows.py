"""Has each kind of step of the Python front end."""

from pathlib import Path
from typing import Any

import meson
from meson import Script, otherwise, parallel, repeat, sequence, step, when, workflow


@step(warm=True)
def add(left: int, right: int) -> int:
    return left + right


@step
async def square(numbers: list[int]) -> list[int]:
    return [number**2 for number in numbers]


@step(cold=True, observe=False, read_only_inputs=True, one_log=True)
def exists(file: Path) -> bool:
    return file.is_file()


@step
def fit(rate: int) -> int:
    meson.log(step=1, loss=rate)
    return rate


@step
def read(folder: Path) -> str:
    return (folder / "word").read_text().strip()


@workflow
def doubled(number: int) -> Any:
    return add(number, number)


@workflow
def functions() -> Any:
    """Waits for the signal `ready` and for an approval."""
    with sequence():
        rows = meson.wait_for(signal="ready", outputs=["rows"], name="ready")["rows"]
        meson.approval("Start?", name="review")
        with parallel():
            meson.noop()
            found = {
                "command": meson.command("echo size=7 >> $MESON_OUTPUT", outputs=["size"])["size"],
                "python": meson.python("letters.py", ["four"], outputs=["letters"])["letters"],
                "script": read(Script(["sh", "-c", "echo kept > word"], name="write")()),
                "external": exists(meson.external("/usr/bin/env")),
                "inner": doubled(rows),
                "batches": meson.concat(square.map(meson.batches(square([1, 2, 3]), 2))),
            }
            with sequence():
                best = fit.search({"rate": [2, 1]}, minimize="loss", trials=2, first_rung=0)
                meson.promote(best.result, "functions@champion")
                found["alias"] = meson.alias("functions@champion")
            with sequence():
                with repeat() as loop:
                    carried = loop.carry(1)
                    total = add(carried, rows)
                    loop.next(carried, total)
                    loop.until(total > 5)
                with when(total > 6):
                    chosen = add(total, 100)
                with otherwise():
                    chosen = add(total, 200)
                found["branch"] = chosen
    return found


@workflow
def python_programs() -> None:
    with parallel():
        meson.r("letters.R", ["four"], outputs=["letters"], name="r_script")
        meson.spark("count.py", outputs=["rows"], resources={"cpus": 1, "mem": "2g"}, name="count")
        meson.hive("SELECT 17 AS total", outputs=["rows"], resources={"mem": "2g"}, name="query")


@workflow
def python_others() -> None:
    meson.scala("hello.scala", ["four"], resources={"mem": "1g"}, name="in_scala")
    meson.docker("registry.example/train", ["echo", "in a container"])
    add.with_options(image="registry.example/python:3.13")(1, 2)
