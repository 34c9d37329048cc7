# file: quotes.py
import asyncio

from meson import step, workflow


@step
async def quote(shop: str, seconds: int) -> str:
    await asyncio.sleep(seconds)
    return shop


@workflow(dynamic=True)
async def fastest():
    tasks = [asyncio.create_task(it) for it in (quote("slow", 600), quote("fast", 0))]
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return done.pop().result()


if __name__ == "__main__":
    print(fastest.local().result, fastest.submit().result)
