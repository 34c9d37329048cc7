# file: steps.py
import random


def train():
    random.seed(1)
    sales = [(100 if day % 7 < 5 else 150) + random.gauss(0, 5) for day in range(100)]
    lag = 1
    pairs = list(zip(sales, sales[lag:]))
    factor = sum(x * y for x, y in pairs) / sum(x * x for x, _ in pairs)
    error = sum(abs(factor * x - y) for x, y in pairs) / len(pairs)
    print(f"lag {lag}: error {error:.1f}")
