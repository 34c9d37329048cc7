"""Generates async programs as text. Plain Python is the referee for what they mean as dynamic workflows.

Each part is the body of `async def part(n)`. Its result does not depend on timing: `hang` loses each race, and an order
that timing decides only goes to the step `echo`. So a replay that takes another order fails its run.
"""

import random
import sys
import textwrap
from typing import NamedTuple

_MODULE = """\
import asyncio, contextlib, contextvars, datetime, enum, functools, json, os, random, subprocess, sys, urllib.error
from pathlib import Path
from typing import Literal, Optional
{imports}
CONFIG, RATE, SEEN = {{"dry": False}}, 1, []
NAME = contextvars.ContextVar("name", default=0)

class Color(enum.Enum):
    RED = "red"

class Model:
    def __init__(self):
        self._weight = 1

    def fit(self):
        self._weight += 1
        return self._weight

def note(*words):
    with open({log!r}, "a") as file:
        file.write(repr(words) + "\\n")

def doubled(function):
    @functools.wraps(function)
    def wrapper(n):
        return function(2 * n)
    return wrapper

@step
async def add(n):
    note("add", n)
    await asyncio.sleep(n % 3 / 100)
    return n + 1

@step
async def hang():
    await asyncio.sleep({hang})
    return "late"

@step
async def echo(value):
    return value

@step
async def count(n):
    for it in range(n % 4):
        yield it

@step
def noted(n):
    note("noted", n)
    return n

@doubled
def around(n):
    return noted(n)

@step
@doubled
async def below(n):
    return n

@step
async def fail(n):
    [
        lambda: json.loads("[" + "1," * 50_000),
        lambda: open("/no/such/file"),
        lambda: (b"a" * 200_000 + b"\\xff").decode(),
        lambda: subprocess.run("seq 30000; exit 3", shell=True, check=True, capture_output=True),
        lambda: None,
    ][n % 5]()
    raise urllib.error.HTTPError("http://localhost/", 404, "Not Found", None, open(os.devnull, "rb"))

@step
async def stage():
    return os.environ.get("STAGE") or {stage}

@staged
async def inner():
    await asyncio.sleep(0)
    return await asyncio.gather(stage())

@step
def setting():
    return CONFIG["dry"], RATE, os.environ.get("MODE_{seed}")

@step
def draw():
    return random.random()

@step
def change(value):
    return value.fit() if isinstance(value, Model) else value.pop() if isinstance(value, list) else value.random()

@step
def remember(n):
    SEEN.append(n)

def kill_after(lines):
    def trace(frame, event, argument):
        nonlocal lines
        lines -= event == "line"
        if lines == 0:
            os.kill(os.getpid(), 9)
        return trace if frame.f_code.co_filename == __file__ else None
    sys.settrace(trace)

{parts}

@workflow
{head}(given: {hint} = {default}):
    if int(os.environ.get("MESON_ATTEMPT", 9)) <= 2:
        kill_after({lines}[int(os.environ["MESON_ATTEMPT"]) - 1])
    return repr([given, {call}])
"""

_WITH_MESON = """
import meson
step, workflow = meson.step(retries=0), meson.workflow(dynamic=True)
staged = meson.workflow(dynamic=True, defaults={"env": {"STAGE": "inner"}})
"""
_PLAIN = """
step = workflow = lambda function: function
STAGE = contextvars.ContextVar("stage", default=None)

def staged(function):
    async def call():
        STAGE.set("inner")
        return await function()
    return lambda: asyncio.create_task(call())
"""

_PARTS = """
try:
    return await asyncio.wait_for(hang(), 0.05 * (n % 3))
except asyncio.TimeoutError:
    return await add(n)
---
tasks = [asyncio.create_task(it) for it in (hang(), add(n))]
done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
return [it.result() for it in done], [it.cancel() for it in pending]
---
tasks = [asyncio.ensure_future(it) for it in (hang(), fail(1))]
done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
return repr(done.pop().exception()), len((await asyncio.wait(pending, timeout=0.02))[1])
---
done, _ = await asyncio.wait([asyncio.create_task(add(n + it)) for it in range(3)])
return sorted(await echo([it.result() for it in done]))
---
return sorted(await echo([await it for it in asyncio.as_completed([add(n + it) for it in range(3)])]))
---
order = []
async def poll(name):
    for _ in range(2):
        await asyncio.sleep(random.Random().random() / 20)
        order.append(name)
    return await add(name)
return await asyncio.gather(poll(n), poll(0)), sorted(await echo(order))
---
task = asyncio.create_task(add(n))
outer = asyncio.shield(task)
await asyncio.sleep(0)
outer.cancel()
return await task, outer.cancelled()
---
async def guarded():
    try:
        await hang()
    finally:
        await add(n)
task = asyncio.create_task(guarded(), name="guarded")
await asyncio.sleep(0.01 * (n % 9))
task.cancel()
await asyncio.gather(task, return_exceptions=True)
return task.cancelled(), task.get_name(), asyncio.current_task() in asyncio.all_tasks()
---
task = asyncio.create_task(asyncio.wait_for(add(n), 600))
return task.cancel(), add(n).close()
---
limit, active, most = [asyncio.Lock, asyncio.Semaphore, asyncio.BoundedSemaphore][n % 3](), [], []
async def bounded(call):
    async with limit:
        active.append(call)
        most.append((len(active), await call))
        active.pop()
await asyncio.gather(*map(bounded, [add(n), add(0)]))
return most
---
values = [n]
call = echo(values)
values.append(1)
return await call
---
queue, got = [asyncio.Queue, asyncio.LifoQueue, asyncio.PriorityQueue][n % 3](2), []
async def work():
    while True:
        got.append(await add(await queue.get()))
        queue.task_done()
workers = [asyncio.create_task(work()) for _ in range(2)]
for it in range(3):
    await queue.put(it)
await queue.join()
return [it.cancel() for it in workers], sorted(await echo(got))
---
event, condition, got = asyncio.Event(), asyncio.Condition(), []
async def produce():
    await event.wait()
    async with condition:
        got.append(await add(n))
        condition.notify_all()
task = asyncio.create_task(produce())
asyncio.get_running_loop().call_later(0.01, event.set)
async with condition:
    return await condition.wait_for(lambda: got), await task
---
loop = asyncio.get_running_loop()
start, future = loop.time(), loop.create_future()
loop.call_later(500, future.set_result, 0).cancel()
loop.call_at(start + 0.03, future.set_result, n)
return await future, await echo(loop.time() - start) > 0.025
---
task, rounds = asyncio.create_task(add(n)), 0
while not task.done():
    rounds += 1
    await asyncio.sleep(0 if rounds < 2000 else 0.05)
return task.result(), await echo(rounds) > 0
---
NAME.set(n)
return [it async for it in count(n)], NAME.get()
---
return around(n), await below(n)
---
return await asyncio.gather(inner(), stage())
---
try:
    await fail(n)
except (OSError, ValueError, subprocess.SubprocessError) as error:
    names = ["code", "errno", "filename", "pos", "start", "returncode"]
    return type(error).__name__, str(error), [getattr(error, it, None) for it in names]
---
@contextlib.asynccontextmanager
async def rented():
    yield await add(n)
    await add(0)
async with contextlib.AsyncExitStack() as stack:
    return await stack.enter_async_context(rented())
"""
_NEWER = """
try:
    async with asyncio.timeout(600) as limit, asyncio.timeout_at(None):
        value = await add(n)
        limit.reschedule(asyncio.get_running_loop().time() + 0.05)
        return await hang()
except TimeoutError:
    return value
---
try:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(it) for it in (hang(), fail(1))]
except ExceptionGroup as errors:
    return repr(errors.exceptions), tasks[0].cancelled()
---
barrier = asyncio.Barrier(2)
async def meet(n):
    await add(n)
    return await barrier.wait()
return sorted(await echo(await asyncio.gather(meet(n), meet(0))))
"""
# Each loses state on a cluster, or forgets a call. The refusal must have this word.
_REFUSED = [
    ("CONFIG", 'CONFIG["dry"] = True\nreturn setting()'),
    ("CONFIG", "alias = CONFIG\nalias.update(dry=n + 2)\nreturn setting()"),
    ("RATE", "global RATE\nRATE += 1\nreturn setting()"),
    ("MODE_", 'os.environ["MODE_{seed}"] = "test"\nreturn setting(), os.environ.pop("MODE_{seed}")'),
    ("random.seed", "random.seed(n)\nreturn draw()"),
    ("`value`", "value = [Model(), [1, 2], random.Random(n)][n % 3]\nreturn change(value), change(value)"),
    ("SEEN", "remember(n)\nreturn len(SEEN)"),
    ("never awaited", "call = add(n)"),
]
_JOINS = [
    "return await asyncio.gather({}, {})",
    "return await {}, await {}",
    "task = asyncio.create_task({})\nreturn await asyncio.wait_for({}, 600), await task",
]
# An annotation, its default, a string, and its value.
_PARAMETERS = [
    ("Optional[bool]", "True", "false", "False"),
    ("list[str]", "[]", "1042,3.10", '["1042", "3.10"]'),
    ("Optional[list[float]]", "None", "1,2", "[1.0, 2.0]"),
    ("tuple[int, ...]", "()", "64,32", "(64, 32)"),
    ("list[datetime.date]", "[]", "2026-12-01", "[datetime.date(2026, 12, 1)]"),
    ("Color", "None", "red", "Color.RED"),
    ("Literal[1, 2]", "1", "2", "2"),
    ("Path", "None", "/no/such", 'Path("/no/such")'),
]


class Program(NamedTuple):
    fields: dict
    text: str
    value: str
    # A word of the only refusal that it may get.
    refusal: str

    def plain(self, log, hang):
        return _MODULE.format(**self.fields, imports=_PLAIN, stage="STAGE.get()", log=str(log), hang=hang)

    def decorated(self, log, hang):
        return _MODULE.format(**self.fields, imports=_WITH_MESON, stage="None", log=str(log), hang=hang)


def generate(seed):
    """Eight seeds in a row have each part at least once."""
    pick = random.Random(seed)
    known = (_PARTS + ("---" + _NEWER if sys.version_info >= (3, 11) else "")).split("---")
    random.Random(seed // 8).shuffle(known)
    bodies = known[seed % 8 :: 8]
    refusal, lossy = _REFUSED[seed // 4 % len(_REFUSED)] if seed % 4 == 3 else ("", "")
    bodies += [lossy.format(seed=seed)] * bool(lossy)
    calls = [f"part{at}({pick.randrange(30)})" for at in range(len(bodies))]
    while calls[1:]:
        pick.shuffle(calls)
        bodies.append(pick.choice(_JOINS).format(calls.pop(), calls.pop()))
        calls.append(f"part{len(bodies) - 1}(0)")
    parts = [f"async def part{at}(n):\n{textwrap.indent(it.strip(), '    ')}\n" for at, it in enumerate(bodies)]
    head, call = pick.choice([("async def flow", "await {}"), ("def flow", "asyncio.run({}), asyncio.run(add(1))")])
    hint, default, text, value = pick.choice(_PARAMETERS)
    fields = {"parts": "\n".join(parts), "head": head, "call": call.format(*calls), "hint": hint, "default": default}
    return Program({**fields, "seed": seed, "lines": pick.sample(range(4, 40), 2)}, text, value, refusal)
