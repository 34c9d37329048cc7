"""Starts Temporal with a database file. For each name on the standard input, prints the seconds of that work."""

import asyncio
import os
import sys
import tempfile
import time
import uuid
from datetime import timedelta
from typing import Any

from temporalio import activity, workflow

LIMIT = timedelta(minutes=5)


@activity.defn  # type: ignore[untyped-decorator]
async def wait(number: int) -> int:
    await asyncio.sleep(1)
    return number


@activity.defn  # type: ignore[untyped-decorator]
async def add(number: int) -> int:
    return number + 1


@workflow.defn
class Work:
    @workflow.run  # type: ignore[untyped-decorator]
    async def run(self, name: str) -> int:
        def call(function: Any, number: int) -> Any:
            return workflow.execute_activity(function, number, start_to_close_timeout=LIMIT)

        if name == "waiting":
            return len(await asyncio.gather(*(call(wait, it) for it in range(200))))
        return int(await call(add, await call(add, await call(add, 0))))


async def main(folder: str) -> None:
    # The sandbox of each workflow imports this file again.
    from temporalio.testing import WorkflowEnvironment
    from temporalio.worker import Worker

    # The server prints to the standard output too.
    results = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    program = os.path.join(os.environ["MESON_TEMPORAL"], "temporal")
    started = WorkflowEnvironment.start_local(
        dev_server_existing_path=program, dev_server_database_filename=f"{folder}/db", dev_server_log_level="never"
    )
    async with await started as server, Worker(server.client, task_queue="q", workflows=[Work], activities=[wait, add]):
        while name := (await asyncio.to_thread(sys.stdin.readline)).strip():
            start, (count, result) = time.perf_counter(), (1, 200) if name == "waiting" else (100, 3)
            runs = [
                await server.client.start_workflow(Work.run, name, id=uuid.uuid4().hex, task_queue="q")
                for _ in range(count)
            ]
            assert {await it.result() for it in runs} == {result}
            print(time.perf_counter() - start, file=results, flush=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as data:
        asyncio.run(main(data))
