# file: flow.py
from meson import for_each, otherwise, parallel, repeat, sequence, step, when, workflow


@step
def measure(region: str, round: int = 1) -> int:
    return len(region) + round


@step
def tell(text: str) -> None:
    print(text)


@workflow
def blocks():
    with parallel():                                # each as soon as it can
        tell("left")
        with sequence():                            # in this order, without a result between them
            tell("right")
            tell("right again")

    with for_each(region=["eu", "usa"], max_parallel=8) as region:
        tell.partial(text="measured").with_options(name="log")()
        value = measure(region)

    with repeat(max_rounds=5) as loop:              # until the condition is true
        value = measure("eu", loop.round)
        loop.until(value > 4)

    with when(value > 4):
        tell("high")
    with otherwise():
        tell("low")


if __name__ == "__main__":
    run = blocks.submit().wait(show=False)
    print(run["measure"].result, run["measure_2"].result)
