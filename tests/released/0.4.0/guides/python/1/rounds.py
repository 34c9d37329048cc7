# file: rounds.py
from meson import repeat, step, workflow


@step
def halve(loss: float) -> float:
    return loss / 2


@step(cleanup=True)
def release() -> None:
    print("released the cluster")


@workflow
def descend():
    loss = 8.0
    with repeat() as loop:
        loss = halve(loss)
        loop.until(loss <= 1)
    release()
    return loss


if __name__ == "__main__":
    print(descend.submit().result)
