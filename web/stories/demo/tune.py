"""Starts a dynamic run, and prints its id."""

from meson import approval, step, workflow


@step
def fit(depth: int) -> float:
    return 1 - 1 / depth


@workflow(dynamic=True)
def tune() -> None:
    approval("Start?")
    fit(2)
    fit.map([4, 8])
    fit.map([16])
    approval("Publish?")


if __name__ == "__main__":
    print(tune.submit().id)
