# file: pipeline.py
from meson import parallel, step, workflow


@step
def load(month: str) -> list[float]:
    return [17.0, 25.0, 21.0]


@step(resources={"cpus": 0.5, "mem": "256m"}, retries=5)
def fit(sales: list[float], window: int) -> float:
    return sum(sales[-window:]) / window


@step
def total(sales: list[float]) -> float:
    return sum(sales)


@workflow
def train(month: str = "2026-12"):
    with parallel():
        sales = load(month)
        forecasts = fit.partial(sales=sales).map(window=[1, 2])
        total(sales)
    return forecasts


if __name__ == "__main__":
    print(train.submit(month="2026-11").wait().result)
