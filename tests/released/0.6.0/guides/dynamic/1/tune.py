# file: tune.py
from meson import step, workflow


@step(retries=0)
def fit(depth: int) -> float:
    if depth > 8:
        raise ValueError("too deep")
    return 1 - 1 / depth


@workflow(dynamic=True)
def tune(least_gain: float = 0.01):
    depth, best = 1, 0.0
    try:
        while (score := fit(2 * depth)) > best + least_gain:
            depth, best = 2 * depth, score
    except ValueError as error:
        print("stopping:", error)
    return depth, best


if __name__ == "__main__":
    print(tune.local().result, tune.submit().result)
