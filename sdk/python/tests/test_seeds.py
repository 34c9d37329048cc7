"""A seed at the top of a file gives the iterations of a loop different, repeatable numbers."""

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from conftest import Cluster
from dynamic import load
from project import Project

_SEEDED = """
import random, types
import numpy as np

random.seed(1)
np.random.seed(1)
own, modern, held = random.Random(1), np.random.default_rng(1), types.SimpleNamespace(it=np.random.RandomState(1))
np.random.normal()

def numbers():
    return [random.random(), np.random.normal(), own.random(), modern.random(), held.it.rand()]
"""
_FIRST = random.Random(1).random()
Flow = Callable[..., Any]


@pytest.fixture
def flow(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Flow:
    monkeypatch.setenv("MESON_URL", cluster.url)

    def build(body: str, options: str = "", top: str = _SEEDED, is_dynamic: bool = False) -> Any:
        step = f"@step({options})\ndef draw(n):\n    meson.log(step=0, loss=n)\n    return numbers()\n"
        return load(tmp_path, f"{top}\n{step}\n@workflow(dynamic={is_dynamic})\ndef flow():\n    {body}\n")

    return build


@pytest.mark.parametrize(
    ("body", "options", "is_dynamic"),
    [
        ("return draw.map([1, 1, 1])", "", False),
        ("return draw.map([1, 1, 1], max_parallel=1)", "warm=True", False),
        ("with meson.for_each(n=[1, 2, 3]): return draw(0)", "cold=True", False),
        ("return draw.map([1, 1, 1])", "", True),
        ("return [draw(1) for _ in range(3)]", "", True),
    ],
)
def test_iterations_draw_different_repeatable_numbers(flow: Flow, body: str, options: str, is_dynamic: bool) -> None:
    workflow = flow(body, options, is_dynamic=is_dynamic)
    rows = workflow.submit().result
    assert [len(set(it)) for it in zip(*rows)] == [3] * 5
    assert workflow.submit().result == rows


@pytest.mark.parametrize(
    ("body", "options", "is_dynamic"),
    [
        ("return [draw(1)]", "", False),
        ("return [draw(1)]", "", True),
        ("return draw.map([1, 2])", "gang=meson.gang(2), resources={'cpus': 0.1}", False),
    ],
)
def test_single_steps_and_gangs_keep_the_seed(flow: Flow, body: str, options: str, is_dynamic: bool) -> None:
    assert {it[0] for it in flow(body, options, is_dynamic=is_dynamic).submit().result} == {_FIRST}


def test_trials_keep_the_seed(flow: Flow) -> None:
    top = f"{_SEEDED}\ndef numbers():\n    assert random.random() == {_FIRST}\n"
    run = flow("draw.search({'n': [1, 2, 3]}, minimize='loss', max_failures=0)", top=top).submit()
    assert run.wait(show=False).state == "succeeded"


def test_warm_process_without_a_seed_repeats_no_numbers(flow: Flow) -> None:
    top = _SEEDED.replace("np.random.seed(1)", "").replace("(1)", "()")
    workflow = flow("return draw.map([1], max_parallel=1)", "warm=True", top)
    rows = [*workflow.submit().result, *workflow.submit().result]
    assert [len(set(it)) for it in zip(*rows)] == [2] * 5


def test_warm_iterations_draw_different_numbers_from_generators_of_a_notebook(project: Project) -> None:
    cells = """
        import random, numpy as np
        own, old, modern = random.Random(1), np.random.RandomState(1), np.random.default_rng()

        @step(warm=True)
        def draw(n):
            return [own.random(), old.rand(), modern.random()]

        rows = workflow(name="draws")(lambda: draw.map([1, 2, 3], max_parallel=3)).submit().result
        print([len(set(it)) for it in zip(*rows)])
    """
    assert project.run(*project.notebook(cells)) == "[3, 3, 3]"
