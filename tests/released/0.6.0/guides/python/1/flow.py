# file: flow.py
from meson import for_each, otherwise, repeat, step, when, workflow


@step
def halve(loss: float) -> float:
    return loss / 2


@step
def tell(text: str) -> None:
    print(text)


@workflow
def blocks():
    with for_each(start=[2, 4], max_parallel=8) as start:
        halve(start)

    loss = 8.0
    with repeat(max_rounds=5) as loop:
        loss = halve(loss)
        loop.until(loss <= 1)

    with when(loss < 1):
        tell("low")
    with otherwise():
        tell("high")

    tell.with_options(name="release", cleanup=True)("done")


if __name__ == "__main__":
    run = blocks.submit().wait(show=False)
    print(run["halve"].result, run["halve_2"].result)
