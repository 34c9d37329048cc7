# file: steps.py
import random


def prepare():
    random.seed(1)
    return [(100 if day % 7 < 5 else 150) + random.gauss(0, 5) for day in range(100)]


def train(sales, lag = 1):
    pairs = list(zip(sales, sales[lag:]))
    factor = sum(x * y for x, y in pairs) / sum(x * x for x, _ in pairs)
    error = sum(abs(factor * x - y) for x, y in pairs) / len(pairs)
    print(f"lag {lag}: error {error:.1f}")
    return {"lag": lag, "factor": factor, "error": error}


def choose(models):
    best = min(models, key = lambda model: model["error"])
    print(f"the best lag is {best['lag']}")
