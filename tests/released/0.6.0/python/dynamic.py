"""Prints the results of dynamic workflows, in this process and on the cluster."""

import asyncio
from typing import Any

import meson
from meson import step, workflow


@step
def split(number: int) -> dict[str, tuple[int, int]]:
    return {"parts": divmod(number, 3)}


@step
def total(parts: tuple[int, ...]) -> int:
    return sum(parts)


@step(retries=0)
def refuse() -> None:
    raise KeyError("depth")


@step
async def double(number: int) -> int:
    return 2 * number


@workflow(dynamic=True)
async def calls(number: int) -> Any:
    first = split.start(number)
    futures = [total.start(first["parts"]), total.after(first).start((5,)), meson.start(total.map, [(1, 2)])]
    found = [isinstance(first, meson.Future), first.result(), await asyncio.gather(*futures, double(4))]
    try:
        refuse()
    except KeyError as error:
        found.append(error)
    return repr(found)


@workflow
def doubled(number: int = 1) -> Any:
    return double(number)


@workflow(dynamic=True, defaults={"retries": 0}, resources={"mem": "256m"})
def programs() -> Any:
    found = [meson.run_workflow("doubled")]
    try:
        meson.command("exit 3")
    except meson.StepFailed as error:
        found.append(error.exit_code)
    try:
        meson.command("sleep 600", timeout="1s")
    except meson.StepTimeout as error:
        found.append(isinstance(error, TimeoutError))
    return found


if __name__ == "__main__":
    print("deployed", doubled.deploy(params={"number": 21}))
    run = programs.submit()
    print("local calls", calls.local(number=7).result)
    print("cluster calls", calls.submit(number=7).result)
    print("cluster programs", run.result)
    print("StepOutOfMemory is a MemoryError:", issubclass(meson.StepOutOfMemory, MemoryError))
    print("Cancelled is an Exception:", issubclass(meson.Cancelled, Exception))
