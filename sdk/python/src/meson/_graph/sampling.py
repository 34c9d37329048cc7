"""The ranges of a search, and the values of its trials. crates/dsl/src/sampling.rs returns the same ones."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from itertools import count, islice
from typing import Any, NamedTuple

from .. import MesonError

SAMPLERS = ("quasi-random", "random")
_LARGEST = 1e15
_DIGITS = 12
_MASK = (1 << 64) - 1


class Range(NamedTuple):
    """The values that a variable of a search can have."""

    # Returns the value at a position from 0 up to 1.
    at: Callable[[float], Any]
    # The number of values. 0: the range is continuous.
    size: int = 0


def uniform(low: float, high: float) -> Range:
    """Numbers from `low` to `high`, for a search."""
    _check("uniform", low, high, "numbers", lambda _: True)
    return Range(lambda position: _short(low + position * (high - low), low, high))


def log_uniform(low: float, high: float) -> Range:
    """Numbers from `low` to `high`, with equally many in each order of magnitude. Use it for a learning rate."""
    _check("log_uniform", low, high, "numbers above 0", lambda it: it > 0)
    return Range(
        lambda position: _short(math.exp(math.log(low) + position * (math.log(high) - math.log(low))), low, high)
    )


def integers(low: int, high: int) -> Range:
    """Integers from `low` up to and including `high`, for a search."""
    _check("integers", low, high, "integers", lambda it: it == int(it))
    return choice(range(int(low), int(high) + 1))


def choice(values: Sequence[Any]) -> Range:
    return Range(lambda position: values[_index(position, len(values))], len(values))


def _index(position: float, size: int) -> int:
    return min(int(position * size), size - 1)


def _check(function: str, low: object, high: object, rule: str, fits: Callable[[float], bool]) -> None:
    ends = [it for it in (low, high) if isinstance(it, (int, float)) and abs(it) <= _LARGEST and fits(it)]
    if len(ends) < 2 or ends[0] > ends[1]:
        raise MesonError(f"{function}({low!r}, {high!r}) needs two {rule}; write the lower one first")


def _short(value: float, low: float, high: float) -> float:
    return float(min(max(float(f"{value:.5e}"), low), high))


def _random(*parts: int) -> float:
    state = 0
    for part in parts:
        state = (state ^ part) + 0x9E3779B97F4A7C15 & _MASK
        state = (state ^ state >> 30) * 0xBF58476D1CE4E5B9 & _MASK
        state = (state ^ state >> 27) * 0x94D049BB133111EB & _MASK
        state ^= state >> 31
    return (state >> 11) / (1 << 53)


def sample(space: list[Range], sampler: str, seed: int, trials: int) -> list[list[Any]]:
    """Returns the values of each variable, one for each trial."""
    positions = [_positions(sampler, seed, variable, trials) for variable in range(len(space))]
    sizes = [it.size for it in space]
    if sampler != "random" and all(sizes):
        _avoid_repeats(positions, sizes)
    return [list(map(it.at, own)) for it, own in zip(space, positions)]


def _avoid_repeats(positions: list[list[float]], sizes: list[int]) -> None:
    """Moves a trial that repeats a combination to the next unused one, until all are used."""
    used: set[tuple[int, ...]] = set()
    for trial, own in enumerate(zip(*positions)):
        if len(used) == math.prod(sizes):
            used.clear()
        point = list(map(_index, own, sizes))
        while tuple(point) in used:
            for variable, size in enumerate(sizes):
                point[variable] = (point[variable] + 1) % size
                positions[variable][trial] = (point[variable] + 0.5) / size
                if point[variable]:
                    break
        used.add(tuple(point))


def _positions(sampler: str, seed: int, variable: int, trials: int) -> list[float]:
    """Returns a position from 0 up to 1 for each trial."""
    noise = [_random(seed, variable, trial) for trial in range(trials)]
    if sampler == "random":
        return noise
    base = next(islice((n for n in count(2) if all(n % divisor for divisor in range(2, n))), variable, None))
    keys = [[_random(seed, variable, place, digit) for digit in range(base)] for place in range(_DIGITS)]
    permutations = [sorted(range(base), key=it.__getitem__) for it in keys]
    return [_halton(trial, permutations, noise[trial]) for trial in range(trials)]


def _halton(trial: int, permutations: list[list[int]], noise: float) -> float:
    position, unit = 0.0, 1.0
    for digits in permutations:
        unit /= len(digits)
        trial, digit = divmod(trial, len(digits))
        position += digits[digit] * unit
    return position + noise * unit
