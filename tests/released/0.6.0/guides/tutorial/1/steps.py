# file: steps.py
import random
from meson import step

@step(cache=True)
def prepare() -> list[float]:
    random.seed(1)
    return [(100 if day % 7 < 5 else 150) + random.gauss(0, 5) for day in range(100)]

@step(cache=True)
def train(sales: list[float], lag: int) -> dict:
    pairs = list(zip(sales, sales[lag:]))
    factor = sum(x * y for x, y in pairs) / sum(x * x for x, _ in pairs)
    error = sum(abs(factor * x - y) for x, y in pairs) / len(pairs)
    return {"lag": lag, "factor": factor, "error": round(error, 1)}

@step(retries=0)
def choose(models: list[dict]) -> dict:
    return min(models, key=lambda model: model["loss"])
