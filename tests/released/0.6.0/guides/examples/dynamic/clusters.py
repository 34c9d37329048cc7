"""Adds clusters to a k-means model until one more helps too little. The results decide how many steps run."""

import random
from statistics import fmean

from meson import step, workflow


@step
def measure() -> list[float]:
    """Returns simulated response times from three kinds of requests."""
    noise = random.Random(1)
    return [noise.gauss(typical, 1) for typical in (2, 10, 25) for _ in range(100)]


@step
def fit(values: list[float], count: int, seed: int) -> tuple[float, list[float]]:
    """Returns the mean squared error and the centers of `count` clusters."""
    centers = random.Random(seed).sample(values, count)
    for _ in range(20):
        groups: dict[float, list[float]] = {}
        for value in values:
            _, nearest = min((abs(value - center), center) for center in centers)
            groups.setdefault(nearest, []).append(value)
        centers = sorted(fmean(group) for group in groups.values())
    return fmean(min((value - center) ** 2 for center in centers) for value in values), centers


@workflow(dynamic=True)
def clusters(least_gain: float = 1.0) -> list[float]:
    values = measure()
    error, centers = fit(values, 1, seed=0)
    for count in range(2, len(values)):
        # The result of k-means depends on its first centers, so three fits run at the same time.
        futures = [fit.start(values, count, seed) for seed in range(3)]
        next_error, next_centers = min(future.result() for future in futures)
        if error - next_error < least_gain:
            break
        error, centers = next_error, next_centers
    return centers


if __name__ == "__main__":
    found = clusters.submit().result
    print(f"{len(found)} clusters, at {[round(center) for center in found]}")
