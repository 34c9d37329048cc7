"""Workflows with large values, for values.rs."""

import random

from meson import step, workflow

# The agent offers 16 cores, so four steps run at a time.
RESOURCES = {"cpus": 4, "mem": "2g"}


@step(resources=RESOURCES)
def texts(size: int) -> list[str]:
    return [str(number).ljust(10_000) for number in range(size // 10_000)]


@step(warm=True, resources=RESOURCES)
def pick(shared: list[str], number: int) -> int:
    return int(shared[number % len(shared)])


@workflow
def sharing(size: int, iterations: list[int]) -> None:
    pick.partial(shared=texts(size)).map(number=iterations)


def length_of(number: int) -> int:
    """Returns 100 to 1,000,000, as many for each power of ten. The mean is about 108,000."""
    return int(10 ** random.Random(number).uniform(2, 6))


@step(warm=True, resources=RESOURCES)
def digits(number: int) -> list[int]:
    """Returns about `length_of(number)` bytes of JSON."""
    return [1_000_000 + number] * (length_of(number) // 8)


@step(resources={"cpus": 4, "mem": "12g"})
def check(results: list[list[int]]) -> int:
    for number, result in enumerate(results):
        if result != [1_000_000 + number] * (length_of(number) // 8):
            raise ValueError(f"iteration {number} has a wrong result")
    return len(results)


@workflow
def gathering(iterations: list[int]) -> int:
    return check(digits.map(iterations))
