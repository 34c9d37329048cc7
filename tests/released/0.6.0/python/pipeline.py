"""Runs workflows in this process and on the cluster, and prints their results."""

from pathlib import Path

import meson
from meson import for_each, otherwise, parallel, repeat, sequence, step, when, workflow


@step(resources=meson.auto(cpus=0.5, mem="128m"), title="Load", deadline="2h", kind="loader", cache=True)
def load(month: str) -> list[float]:
    return [float(day % 7) for day in range(int(month[-2:]) + 17)]


@step(resources={"cpus": 0.5, "mem": "128m"}, retries=1, timeout="1h", env={"MODE": "fast"}, outputs=["window", "error"])
def fit(sales: list[float], window: int) -> dict[str, float]:
    errors = [abs(sales[day] - sum(sales[day - window : day]) / window) for day in range(window, len(sales))]
    return {"window": window, "error": round(sum(errors) / len(errors), 3)}


@step
def save(errors: list[float]) -> dict[str, object]:
    meson.progress(50, "saving")
    meson.report("# Result\n")
    Path("model.txt").write_text(f"error {min(errors)}")
    return {"file": Path("model.txt"), "object": meson.pickle({1, 2})}


@workflow(retention="30d", schedule=meson.cron("0 6 29 2 *"), triggers=[meson.on_signal("train")])
def train(month: str = "2026-12"):
    models = fit.partial(sales=load(month)).map(window=[1, 7])
    save(models["error"])


@step
def measure(region: str, round: int = 1) -> int:
    return len(region) + round


@step
def is_high(value: int) -> bool:
    return value > 3


@workflow
def blocks():
    with parallel():
        with for_each(region=["eu", "usa"], max_parallel=2, max_failures=0.5) as region:
            measure(region)
        with sequence():
            with repeat(max_rounds=5) as loop:
                value = measure.with_options(name="again")("eu", loop.round)
                loop.until(is_high(value))
            with when(is_high(value)):
                measure.with_options(name="high")("high")
            with otherwise():
                measure.with_options(name="low")("low")


@step(retries=0)
def divide(by: int) -> float:
    return 1 / by


@workflow
def broken():
    divide(0)


def show(where, start):
    run = start(train, month="2026-11")
    saved = run["save"].result
    print(where, "state", run.state)
    print(where, "fit", [(row["window"], row["error"], row["state"]) for row in run["fit"].rows()])
    print(where, "save", saved["file"].read_text(), saved["object"])
    run = start(blocks)
    print(where, "blocks", run["measure"].result, run["again"].result, run["high"].result, run["low"].state)
    try:
        start(broken)
    except (ZeroDivisionError, meson.RunFailed) as error:
        print(where, "raises", type(error).__name__)


if __name__ == "__main__":
    print("call", measure("eu"))
    show("local", lambda flow, **params: flow.local(**params))
    show("cluster", lambda flow, **params: flow.submit(**params).wait(show=False))
    print("deploy", train.deploy(note="first"))
