"""Seeded values whose types JSON lacks, and workflows that pass them on. Agents import this file too."""

import datetime
import enum
import random
from collections import Counter, OrderedDict, defaultdict
from pathlib import Path
from typing import NamedTuple, Optional

import numpy as np
from samples import SMALL, Color, Settings, describe

import meson
from meson import step, workflow


class Point(NamedTuple):
    x: object
    y: object


class Layers(list):
    pass


class Name(str):
    __slots__ = ()


class Mode(enum.Enum):
    TRIAL = "trial"
    LIVE = "live"


PLAIN = [None, True, 0, -7, 2**63, 1.0, -0.5, "", "1", "a/b~", "$value"]
SINGLE = [np.float32(0.5), np.float64(1), np.int8(3), np.bool_(True), np.str_("np"), Name("n")]
OBJECTS = [2**70, float("inf"), b"\xff", Color.RED, datetime.date(2026, 12, 1), {1, 2}]
KEYS = ["a", "b/c", "~", "$types", "$value", "$results", 1, 2.5, None, np.int64(4)]


def generate(chance, levels=4, has_objects=True):
    """Without `has_objects`, `json.dumps` can write the value."""
    if levels == 0 or chance.random() < 0.2:
        return chance.choice(PLAIN + (SINGLE + OBJECTS) * has_objects)
    items = [generate(chance, levels - 1, has_objects) for _ in range(chance.randrange(4))]
    keys = [*KEYS, (1, 2)] if has_objects else [it for it in KEYS[:-1] if not str(it).startswith("$")]
    pairs = dict(zip(chance.sample(keys, len(items)), items))
    kinds = [
        lambda: items,
        lambda: tuple(items),
        lambda: [tuple(items)] * 3,
        lambda: Layers(items),
        lambda: Point(items, pairs),
        lambda: pairs,
        lambda: Counter(dict.fromkeys(pairs, 2)),
        lambda: OrderedDict(pairs),
        lambda: defaultdict(list, pairs),
    ]
    return chance.choice(kinds + [lambda: Settings(tuple(items), pairs)] * has_objects)()


def values_of(seed, count, has_objects=True):
    chance = random.Random(seed)
    return [generate(chance, 4, has_objects) for _ in range(count)]


@step(resources=SMALL, retries=0, warm=True)
def make(seed, count, has_objects=True):
    return values_of(seed, count, has_objects)


@step(resources=SMALL, retries=0, produces=[meson.artifact("stored", "${{ run.id }}")])
def store(value):
    return value


@step(resources=SMALL, retries=0, warm=True)
def same(value):
    return value


@step(resources=SMALL, retries=0, warm=True)
def shown(value):
    return describe(value)


@workflow
def inner(value):
    return same(value)


def ways(seed, count, given):
    made = make(seed, count)
    each = same.map(same(given))
    return {
        "whole": shown(made),
        "part": shown(made[2]),
        "combined": shown((made[0], {7: made[1]})),
        "constant": shown(tuple(values_of(0, 5))),
        "parameter": shown(given),
        "items": shown.map(given),
        "after map": shown(each),
        "literal items": shown.map(values_of(0, 5)),
        "artifact": shown(store(made)),
        "inner": shown(inner(given)),
        "returned": made,
    }


@workflow
def graph(seed, count, given):
    return ways(seed, count, given)


@workflow(dynamic=True)
def dynamic(seed, count, given):
    return ways(seed, count, given)


@workflow
def to_program(seed: int, count: int):
    made = make(seed, count, False)
    meson.command('cat "$MESON_INPUT_VALUE"', name="cat", inputs={"value": made})


@workflow
def annotated(
    mode: Mode,
    day: datetime.date,
    out: Path,
    shape: tuple[int, int],
    ids: list[int],
    rates: dict[str, float],
    version: Optional[str],
    share: float,
    seed: int,
):
    meson.command('echo "$MESON_PARAM_MODE $MESON_PARAM_DAY $1 $MESON_PARAM_OUT"', name="echo")
    return shown([mode, day, out, shape, ids, rates, version, share, seed])
