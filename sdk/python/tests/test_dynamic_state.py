"""A dynamic workflow with global state gives the result of plain Python, or is refused before the step runs."""

import os
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from conftest import Cluster
from dynamic import load, noted

import meson

_MODULE = """
import argparse, contextvars, dataclasses, decimal, functools, itertools, logging, queue, random, sys
import numpy as np

RATE, CONFIG, SEEN, IDS, TABLE = 2, {{"rate": 2, "name": "a"}}, [], itertools.count(), np.ones(3)
ARGS, LOG, POOL, MEMO, MODEL = argparse.Namespace(rate=2), logging.getLogger("a"), queue.Queue(), {{}}, None

@dataclasses.dataclass
class Settings:
    rate: int = 2
    client: object = None
    limit = 5

    def set(self, rate):
        self.rate = rate

    def connect(self):
        if self.client is None:
            self.client = "open"
        return self.client

    @property
    def double(self):
        return 2 * self.rate

OWN, MODE = Settings(), contextvars.ContextVar("mode", default=0)

def tweak(it):
    it.rate = 20

def model():
    global MODEL
    if MODEL is None:
        MODEL = 7
    return MODEL

def square(n):
    return MEMO.setdefault(n, n * n)

@functools.cache
def settings():
    return Settings()

@step
def work(n=0):
    note("work")
    {step}

@step
def other():
    return len(SEEN)

{decorator}
def flow():
    {function}
"""
# The code of the function, and that of its step.
_REFUSED = [
    ("global RATE; RATE = 20; return work()", "return RATE"),
    ("CONFIG['rate'] = 20; return work()", "return CONFIG['rate']"),
    ("CONFIG['new'] = 20; return work()", "return CONFIG.get('new')"),
    ("alias = CONFIG; alias.update(rate=20); return work.map([1])", "return dict(CONFIG)"),
    ("ARGS.rate = 20; return work.start().result()", "return ARGS.rate"),
    ("OWN.set(20); return work()", "return OWN.double"),
    ("tweak(OWN); return work()", "return OWN.rate"),
    ("Settings.limit = 20; return work()", "return Settings.limit"),
    ("settings().rate = 20; return work()", "return settings().rate"),
    ("TABLE[0] = 20; return work()", "return TABLE.sum()"),
    ("global MODEL; MODEL = 20; return work()", "return model()"),
    ("os.environ['STATE_OF_TEST'] = 'a'; return work()", "return os.getenv('STATE_' + 'OF_TEST'.upper())"),
    ("os.environ.update(STATE_OF_TEST='a'); return work()", "return os.getenv('STATE_OF_TEST')"),
    ("random.seed(1); return work()", "return random.random()"),
    ("np.random.seed(1); return work()", "return np.random.rand()"),
    ("with decimal.localcontext() as it: it.prec = 2; return work()", "return decimal.Decimal(1) / 3"),
    ("work(); return len(SEEN)", "SEEN.append(n)"),
    ("return work.map([1, 2])", "return next(IDS)"),
    ("MODE.set(1); return work()", "return MODE.get()"),
    ("work(); return OWN.rate", "OWN.set(20)"),
]
_RIGHT = [
    ("CONFIG['name'] = 'b'; return work()", "return CONFIG['rate']"),
    ("global RATE; RATE = 2; return work()", "return RATE"),
    ("global RATE; found = work(); RATE = 20; return found", "return RATE"),
    ("CONFIG['rate'] = 20; return work(30)", "CONFIG['rate'] = n; return CONFIG['rate']"),
    ("return CONFIG['name'], work(30)", "CONFIG['rate'] = n; return CONFIG['rate']"),
    ("return model(), square(2), work(3)", "return model(), square(n)"),
    ("return OWN.connect(), work()", "return OWN.connect(), OWN.rate"),
    ("return settings().rate, work()", "return settings().rate"),
    ("LOG.info('a'); POOL.put(1); return work()", "LOG.info('b'); return POOL.maxsize"),
    ("random.seed(1); return random.random(), work(2)", "return random.Random(n).random()"),
    ("np.random.seed(1); return work(2)", "np.random.seed(n); return np.random.rand()"),
    (
        "np.random.seed(1); return work()",
        "return argparse.Namespace(train_test_split=dict).train_test_split(shuffle=False)",
    ),
    ("np.random.seed(1); np.seterr(); return work()", "return float(np.mean([1, 2]))"),
    ("os.environ['STATE_OF_TEST'] = 'a'; del os.environ['STATE_OF_TEST']; return work()", "return n"),
    ("os.environ['STATE_OF_TEST'] = 'a'; return work.with_options(env={'STATE_OF_TEST': 'a'})()", "return n"),
    ("return work()", "return next(IDS)"),
    ("return work(1), work(2)", "global MODEL; MODEL = n; return MODEL"),
]


@pytest.fixture(autouse=True)
def _environment() -> Iterator[None]:
    with mock.patch.dict(os.environ):
        yield


def flow_with(folder: Path, function: str, step: str, decorator: str = "@workflow(dynamic=True)") -> Any:
    return load(folder, textwrap.dedent(_MODULE.format(function=function, step=step, decorator=decorator)))


def result_of(flow: Any, how: str, request: pytest.FixtureRequest) -> object:
    if how == "submit":
        cluster: Cluster = request.getfixturevalue("cluster")
        os.environ["MESON_URL"] = cluster.url
    return getattr(flow, how)().result


def _ways(cases: list[tuple[str, str]]) -> list[tuple[str, str, str]]:
    return [*(("local", *it) for it in cases), *(("submit", *it) for it in cases[::3])]


@pytest.mark.parametrize(("how", "function", "step"), _ways(_REFUSED))
def test_state_that_a_step_would_miss_is_refused(
    request: pytest.FixtureRequest, tmp_path: Path, how: str, function: str, step: str
) -> None:
    with pytest.raises(meson.MesonError, match=r"cannot call work\(\) in dynamic_\d+.py:\d+.*on a cluster"):
        result_of(flow_with(tmp_path, function, step), how, request)
    assert not noted(tmp_path)


@pytest.mark.parametrize(("how", "function", "step"), _ways(_RIGHT))
def test_harmless_state_gives_the_result_of_python(
    request: pytest.FixtureRequest, tmp_path: Path, how: str, function: str, step: str
) -> None:
    found = result_of(flow_with(tmp_path, function, step), how, request)
    assert found == flow_with(tmp_path, function, step, "")()


def test_change_of_a_step_for_a_later_one_is_refused(tmp_path: Path) -> None:
    assert flow_with(tmp_path, "return other(), work()", "SEEN.append(n)").local().result == (0, None)
    with pytest.raises(meson.MesonError, match=r"cannot call other\(\).*work\(\) changes `SEEN`"):
        flow_with(tmp_path, "return work(), other()", "SEEN.append(n)").local()


def test_refusal_in_a_task_ends_a_local_run(tmp_path: Path) -> None:
    text = """
        import asyncio

        RATE = 2

        @step
        def work():
            return RATE

        async def produce(done):
            global RATE
            RATE = 20
            done.set_result(work())

        @workflow(dynamic=True)
        async def flow():
            task = asyncio.create_task(produce(done := asyncio.Future()))
            try:
                await asyncio.wait_for(done, 20)
            except asyncio.TimeoutError:
                note("waited")
    """
    with pytest.raises(meson.MesonError, match="has changed `RATE`"):
        load(tmp_path, text).local()
    assert not noted(tmp_path)
