# file: futures.py
from meson import step, workflow


@step
def load(rows: int) -> list[int]:
    return list(range(rows))


@step
def total(values: list[int]) -> int:
    return sum(values)


@workflow(dynamic=True)
def totals():
    futures = [total.start(load.start(rows)) for rows in (10, 1000)]
    return [future.result() for future in futures]


if __name__ == "__main__":
    print(totals.submit().result)
