"""Classes, values and steps for the tests of values. Agents import this file too."""

import enum
import pickle
from dataclasses import dataclass, field, is_dataclass
from pathlib import Path

from meson import step, workflow

SMALL = {"cpus": 0.1, "mem": "500m"}


class Color(str, enum.Enum):
    RED = "red"


class Level(enum.IntFlag):
    LOW = 1
    HIGH = 2


@dataclass(frozen=True)
class Settings:
    layers: object
    more: dict = field(default_factory=dict)


class Model:
    def __init__(self, weights):
        self.weights = weights


def describe(value):
    """Returns a text that differs if the values differ in type, order or content."""
    kind = type(value).__name__
    if isinstance(value, dict):
        return f"{kind}({[(describe(key), describe(item)) for key, item in value.items()]})"
    if isinstance(value, (list, tuple)):
        return f"{kind}({[describe(item) for item in value]})"
    if isinstance(value, (set, frozenset)):
        return f"{kind}({sorted(map(describe, value))})"
    if is_dataclass(value) or isinstance(value, Model):
        return f"{kind}({describe(vars(value))})"
    if isinstance(value, Path) and value.is_file():
        return f"{value.name}: {value.read_text()}"
    return f"{kind}({hex(value) if kind == 'int' else repr(value)})"


@step(resources=SMALL, retries=0)
def create(pickled):
    return pickle.loads(pickled)


@step(resources=SMALL, retries=0)
def inspect(value):
    return describe(value)


@workflow
def travel(pickled, argument):
    created = create(pickled)
    return [inspect(created), inspect.map(created), inspect(argument)]
