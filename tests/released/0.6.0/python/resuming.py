"""Prints the results of scripts with placeholders and with `resume`, and of options for reuse."""

from datetime import date

import meson
from meson import Script, step, workflow


@workflow
def scripts() -> object:
    counted = Script(["sh", "-c", "echo line >> lines; test $(wc -l < lines) = 2"], name="count", resume=True)()
    placed = Script(["sh", "-c", "echo {rate} > rate"], name="place", placeholders=True, inherit=False)(rate=0.5)
    return [counted, placed]


@step(observe=False, undoes=False)
def kind(day: object) -> str:
    return type(day).__name__


@workflow
def as_text(day: str) -> object:
    return kind(day)


@workflow
def as_object(day: date) -> object:
    return kind(day)


@workflow
def fails_once() -> None:
    meson.command("test $MESON_ATTEMPT = 2", name="flaky", retries=0, env={"KIND": kind(1)})


if __name__ == "__main__":
    counted, placed = scripts.submit().result
    print("resume", (counted / "lines").read_text().split())
    print("placeholders", (placed / "rate").read_text().strip())
    print("parameters", as_text.submit(day="2026-12-01").result, as_object.submit(day="2026-12-01").result)
    run = fails_once.submit()
    try:
        run.wait(show=False)
    except meson.RunFailed:
        print("retry", run.retry(reuse=["kind"]).wait(show=False).state)
