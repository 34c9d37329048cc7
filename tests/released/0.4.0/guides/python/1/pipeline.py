# file: pipeline.py
from meson import parallel, step, workflow


@step
def load(month: str) -> list[float]:
    """Returns the sales of each day."""
    return [float(day % 7) for day in range(28)]


@step(resources={"cpus": 0.5, "mem": "256m"}, retries=5)
def fit(sales: list[float], window: int) -> dict[str, float]:
    """Predicts each day from the mean of the days before it."""
    errors = [abs(sales[day] - sum(sales[day - window : day]) / window) for day in range(window, len(sales))]
    return {"window": window, "error": sum(errors) / len(errors)}


@step
def best(models: list[dict[str, float]]) -> dict[str, float]:
    return min(models, key=lambda model: model["error"])


@step
def total(sales: list[float]) -> float:
    return sum(sales)


@workflow
def train(month: str = "2026-12"):
    """Finds the best window for the forecast."""
    with parallel():
        sales = load(month)
        models = fit.partial(sales=sales).map(window=[1, 3, 7])
        winner = best(models)
        total(sales)
    return winner


if __name__ == "__main__":
    run = train.submit(month="2026-11")
    run.wait()
    print(run.result)
