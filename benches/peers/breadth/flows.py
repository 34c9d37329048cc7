"""The workflows that fill both coordinators. Each function prints and logs."""

import random
import sys
import time
from pathlib import Path
from typing import Any

import meson

DAILY = meson.cron("30 0 * * *", overlap="allow")


@meson.step(warm=True, retries=0)
def fit(x: int, y: int = 0, ids: Any = (), fails: bool = False) -> float:
    print(f"fitting {x} and {y}")
    meson.log(step=0, loss=1 / (1 + x + y))
    if fails and y == 0:
        raise ValueError(f"cannot fit {x}")
    return x + y / 10


@meson.step
def total(values: list[float]) -> float:
    print(f"adding {len(values)} values")
    meson.log(step=0, count=len(values))
    return sum(values)


@meson.step(retries=0)
def train(seed: int, lines: int, points: int, files: int, then: str) -> Path:
    chance = random.Random(seed)
    for point in range(points):
        meson.log(step=point, loss=chance.random(), accuracy=chance.random())
        if point % 100 == 0 and not meson.must_stop():
            meson.progress(100 * point / points)
    folder = Path("model") if then == "return" else meson.checkpoint_dir()
    folder.mkdir(exist_ok=True)
    for file in range(files):
        (folder / f"{file}.bin").write_bytes(chance.randbytes(2000))
    meson.report("".join(f"* file {file}\n" for file in range(files)))
    if then in ("save", "fail"):
        meson.checkpoint()
    sys.stdout.writelines(f"line {line}: {chance.randbytes(40).hex()}\n" for line in range(lines))
    print("trained", flush=True)
    if then == "sleep":
        time.sleep(3600)
    if then == "fail":
        raise ValueError("cannot train")
    return folder


@meson.workflow(schedule=DAILY)
def small(x: int = 1, ids: Any = (), fails: bool = False) -> Any:
    return fit(x, 0, ids, fails)


@meson.workflow
def loop(xs: list[int], fails: bool = False) -> None:
    fit.partial(fails=fails).map(x=xs, y=list(range(10)), max_failures=1.0)


@meson.workflow
def gather(xs: list[int]) -> Any:
    return total(meson.concat(spread.map(meson.batches(xs, 10))))


@meson.step(warm=True)
def spread(xs: list[int]) -> list[float]:
    return [fit(x) for x in xs]


@meson.workflow
def training(seed: int = 0, lines: int = 1, points: int = 1, files: int = 1, then: str = "return") -> Any:
    return train(seed, lines, points, files, then)


@meson.workflow(dynamic=True)
def futures(count: int) -> float:
    meson.start(fit, count).cancel()
    return sum(it.result() for it in meson.as_completed([fit.start(x) for x in range(count)]))


@meson.workflow(schedule=DAILY)
def nightly(data: str) -> None:
    fit(1, 0, meson.external(data))


@meson.workflow(schedule=DAILY)
def empty() -> None:
    meson.noop()


@meson.workflow
def gated() -> None:
    meson.approval("Continue?", name="gate")
    meson.noop(name="after")


@meson.workflow
def promotion() -> None:
    meson.promote(fit(1, 0, meson.alias("little@best")), "promoted@best")


def search(trials: int) -> Any:
    @meson.workflow
    def tuning() -> None:
        fit.search({"x": meson.integers(0, 1_000_000)}, minimize="loss", trials=trials)

    return tuning


def chain(steps: int) -> Any:
    """Returns a workflow with this number of steps."""

    @meson.workflow
    def long() -> None:
        for x in range(steps):
            fit.with_options(name=f"fit{x}")(x)

    return long
