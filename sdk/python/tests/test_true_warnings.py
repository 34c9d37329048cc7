"""A run fails or has a warning if its result differs from that of plain Python, and otherwise has neither."""

import asyncio
import re
import textwrap
import warnings
from pathlib import Path
from typing import Any

import pytest
from conftest import Cluster
from dynamic import load, noted, retry
from project import Project

import meson

_STEPS = """
import asyncio, random
from types import SimpleNamespace
from meson import for_each, otherwise, repeat, when

class Model:
    def __init__(self):
        self.rows = 0

    def fit(self, rows):
        self.rows = len(rows)

@step
def new_model():
    return Model()

@step
def new_table():
    return {"x": [1, 2], "y": [3, 4]}

@step
def evaluate(model, rows):
    model.fit(rows)
    return model.rows

@step
def fitted(model):
    model.fit([1, 2, 3])
    return model

@step
def size(model):
    return model.rows

@step
def target(table):
    y = table.pop("y")
    return sum(y)

@step
def grow(table):
    table["x"].append(0)
    return True

@step
def count(values):
    return len(values)

@step
def add(values, *more, **named):
    for it in [values, *more, *named.values()]:
        it.append(0)
    return len(values)

@step
def draw(generator, number):
    return generator.random()

@step
async def add_later(values):
    values.append(0)

def helper(values):
    return add(values)
"""

_BOTH = [
    "return evaluate(new_model(), [1])",
    "model = new_model(); return evaluate(model, [1])",
    "model = Model(); return evaluate(model, [1])",
    "table = new_table(); before = count(table); return before, target(table)",
    "model = new_model(); model = fitted(model); return size(model)",
    "table = new_table(); grow(table); return count(table['y'])",
    "table = new_table(); add(table['x']); return count(table['y'])",
    "table = {'x': [], 'y': []}; add(table['x']); return len(table['y'])",
    "state = {'model': Model()}; state['model'] = fitted(state['model']); return size(state['model'])",
    "state = SimpleNamespace(a=Model(), b=[1]); evaluate(state.a, [1]); return count(state.b)",
    "return evaluate.partial(model=new_model()).map(rows=[[1], [1, 2]])",
    "return [add(it) for it in ([], [1])]",
    "lists = {'a': [], 'b': [1]}; return [add(lists[it]) for it in 'ab']",
    "values = []; add(values); values = [1]; return count(values)",
    "values = []; return helper(values)",
    "values, other = [], []; add([], values); return count(other)",
    "params = locals(); values = []; add(values); return len(params)",
    "model = new_model(); evaluate(model, [1]); return size(model)",
    "model = Model(); evaluate(model, [1]); return size(model)",
    "model = new_model(); fitted(model); return size(model)",
    "model = new_model(); new = fitted(model); return size(new), size(model)",
    "table = new_table(); target(table); return table",
    "table = new_table(); grow(table); return count(table['x'])",
    "table = new_table(); add(table['x']); return table",
    "values = []; add(values); return len(values)",
    "values = []; helper(values); return len(values)",
    "values = {0: []}; add(values[0]); return len(values[0])",
    "values = []; grow({'x': values}); return len(values)",
    "values = []; add([], values); return count(values)",
    "values = []; add([], other=values); return count(values)",
    "values = []; return [add(values) for _ in range(2)]",
    "values = []; late = lambda: len(values); add(values); return late()",
    "lists = [[], [1]]; add.map(lists); return count.map(lists)",
    "return draw.partial(generator=random.Random(1)).map(number=[1, 2])",
]
_GRAPHS = [
    "model = new_model()\nwith when(count([]) == 0):\n    model = fitted(model)\nreturn size(model)",
    "model = new_model()\nwith when(count([]) == 0):\n    fitted(model)\nreturn size(model)",
    "values = []\nwith when(count([]) == 0):\n    n = add(values)\nwith otherwise():\n    n = count(values)\nreturn n",
]
_DYNAMIC = [
    "values = []\nif count([]) == 0:\n    return add(values)\nreturn count(values)",
    "model = Model()\nfor _ in range(2):\n    model = fitted(model)\nreturn size(model)",
    "values = []; await add_later(values)",
    "values = []; await add_later(values); return values",
    "values = []; await asyncio.gather(add_later(values), add_later([])); return values",
    "async def one(it):\n    await add_later(it)\nvalues = []; await asyncio.gather(one(values)); return values",
]
FAILED = object()
# The steps of these only change scratch data, and the workflow uses their results.
_HINTED = ("return [add(values) for",)
# Plain Python for the blocks of a graph.
_PLAIN = {"with when": "if ", "with otherwise()": "else"}


def outcome(workflow: Any, how: str) -> tuple[object, list[str]]:
    """Returns the result and the warnings of a run. After a lost change, it returns `FAILED` and the error."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("ignore")
        warnings.simplefilter("always", UserWarning)
        try:
            result = getattr(workflow, how)().result
        except meson.MesonError as error:
            assert "the change is lost" in str(error)
            return FAILED, [str(error)]
    return result, [str(it.message) for it in caught]


@pytest.fixture(params=["local", "submit"])
def how(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    if request.param == "submit":
        cluster: Cluster = request.getfixturevalue("cluster")
        monkeypatch.setenv("MESON_URL", cluster.url)
    return str(request.param)


def flow_with(folder: Path, body: str, decorator: str) -> Any:
    start = "async def" if "await" in body else "def"
    return load(folder, f"{_STEPS}\n{decorator}\n{start} flow():\n{textwrap.indent(body, '    ')}\n")


def in_python(folder: Path, body: str) -> object:
    for block, plain in _PLAIN.items():
        body = body.replace(block, plain)
    result = flow_with(folder, body, "")()
    return asyncio.run(result) if "await" in body else result


_CASES = [*((it, False) for it in _BOTH + _GRAPHS), *((it, True) for it in _BOTH + _DYNAMIC)]


# A cluster gets the same analysis, so a sample shows that its steps receive it.
@pytest.mark.parametrize(
    ("how", "body", "is_dynamic"),
    [*(("local", *it) for it in _CASES), *(("submit", *it) for it in _CASES[::5])],
    indirect=["how"],
)
def test_change_is_reported_only_if_the_result_differs(tmp_path: Path, how: str, body: str, is_dynamic: bool) -> None:
    expected = in_python(tmp_path, body)
    result, found = outcome(flow_with(tmp_path, body, f"@workflow(dynamic={is_dynamic})"), how)
    is_same = result == expected or (isinstance(expected, tuple) and result == list(expected))
    assert {"the change is lost" in it for it in found} == (set() if is_same else {True}), (result, expected, found)
    fails = not any(it in body for it in _HINTED)
    assert (result is FAILED) == (fails and not is_same)


@pytest.mark.parametrize(
    ("body", "warns"),
    [
        ("values = new_table()['x']\nwith repeat() as loop:\n    add(values)\n    loop.until(loop.round == 2)", True),
        ("values = []\nwith repeat() as loop:\n    add(values)\n    loop.until(loop.round == 2)", True),
        ("with repeat() as loop:\n    add([])\n    add(new_table()['x'])\n    loop.until(loop.round == 2)", False),
        (
            "it = new_model()\nwith repeat() as loop:\n    it = fitted(it)\n    loop.until(loop.round == 2)",
            False,
        ),
        ("with for_each(it=[[], [1]]) as it:\n    add(it)\n    count(it)", True),
        ("with for_each(it=[[], [1]]) as it:\n    count(it)\n    add(it)", False),
        ("values = []; workflow(name='inner')(lambda rows: add(rows))(values); count(values)", True),
        ("values = []; workflow(name='inner')(lambda rows: add(rows))(values)", False),
    ],
)
def test_rounds_and_called_graphs_use_a_value_again(tmp_path: Path, how: str, body: str, warns: bool) -> None:
    _, found = outcome(flow_with(tmp_path, body, "@workflow"), how if "inner" not in body else "local")
    assert {"the change is lost" in it for it in found} == ({True} if warns else set()), found


@pytest.mark.parametrize(("line", "warns"), [("pass", False), ("future.result()", True), ("size(future)", True)])
def test_value_of_a_future_can_be_used_again(tmp_path: Path, how: str, line: str, warns: bool) -> None:
    body = f"future = new_model.start()\nevaluate(future, [1])\n{line}"
    _, found = outcome(flow_with(tmp_path, body, "@workflow(dynamic=True)"), how)
    assert {"the change is lost" in it for it in found} == ({True} if warns else set()), found


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize("is_cached", [False, True])
def test_new_use_of_a_value_repeats_no_step(project: Project, is_dynamic: bool, is_cached: bool) -> None:
    text = f"""
        import sys, uuid
        from meson import step, workflow

        @step(cache={is_cached})
        def train(rows):
            return uuid.uuid4().hex

        @step
        def report(rows): ...

        @workflow(dynamic={is_dynamic}, name="uses_{is_cached}_{is_dynamic}")
        def flow():
            rows = [1]
            model = train(rows)
            # report(rows)
            return model

        if __name__ == "__main__":
            run = (flow.with_options(from_run=sys.argv[1]) if sys.argv[1:] else flow).submit()
            print(run.id, run.result)
    """
    project.write({"flow.py": text})
    first, model = project.run("python", "flow.py").split()
    project.write({"flow.py": text.replace("# ", "")})
    assert project.run("python", "flow.py", *[first] * (not is_cached)).split()[1] == model


_FAILING = """
import asyncio

@step(retries=0)
async def fail():
    raise KeyError("region")

async def nested():
    await fail()

@step(retries=0)
async def works():
    return 1
"""


@pytest.mark.parametrize(
    ("body", "is_unread"),
    [
        ("await asyncio.wait([asyncio.create_task(fail()), asyncio.create_task(works())])", True),
        ("done, _ = await asyncio.wait([asyncio.create_task(nested())], return_when='FIRST_EXCEPTION')", True),
        ("await asyncio.wait([fail.start()])", True),
        ("done, _ = await asyncio.wait([asyncio.create_task(fail())]); done.pop().exception()", False),
        ("done, _ = await asyncio.wait([fail.start()], return_when='FIRST_EXCEPTION'); done.pop().exception()", False),
        ("it = fail.start(); await asyncio.wait([it])\ntry: it.result()\nexcept KeyError: ...", False),
        ("await asyncio.gather(fail(), works(), return_exceptions=True)", False),
        (
            "it = asyncio.create_task(fail()); await asyncio.wait([it])\ntry: await it\nexcept KeyError: ...",
            False,
        ),
    ],
)
def test_unread_failure_is_a_warning_of_the_run(tmp_path: Path, how: str, body: str, is_unread: bool) -> None:
    text = f"{_FAILING}\n@workflow(dynamic=True)\nasync def flow():\n{textwrap.indent(body, '    ')}\n    return 'end'"
    result, found = outcome(load(tmp_path, text), how)
    assert result == "end"
    assert [bool(re.match(r"fail\(\) in dynamic_.*KeyError: 'region'", it)) for it in found] == [True] * is_unread


@pytest.mark.parametrize(
    "body",
    [
        "return evaluate(1)",
        "return evaluate.map([1, 2])",
        "return same(evaluate.start(1))",
        "evaluate.start(1)",
        "try:\n    evaluate(1)\nexcept Exception as error:\n    raise RuntimeError('no score') from error",
    ],
)
def test_error_of_a_run_names_the_call_and_its_line(project: Project, body: str) -> None:
    steps = """
        from meson import step, workflow

        @step
        def same(value):
            return value

        @step(retries=0)
        def evaluate(model):
            return scroe

        @workflow(dynamic=True)
        def flow():
    """
    text = f"{textwrap.dedent(steps)}{textwrap.indent(body, '    ')}\n"
    project.write({"flow.py": text, "start.py": "from flow import flow\nflow.submit().wait(show=False)"})
    lines = text.splitlines()
    typo = lines.index("    return scroe") + 1
    call = next(at for at, it in enumerate(lines, 1) if "evaluate" in it and at > typo)
    last = project.error("python", "start.py").splitlines()[-4:]
    words = f"flow.py:{typo}: NameError", "evaluate()", f"flow.py:{call}"
    assert any(all(word in line for word in words) for line in last), last


_RACING = """
import asyncio

@step(retries=0)
async def quote(name, after=""):
    note(name)
    while after and not os.path.exists(FOLDER + "/" + after):
        await asyncio.sleep(0.02)
    return name

def seen(name):
    is_first(name)
    return name

async def collect(order, call):
    order.append(seen(await call))

async def gathered():
    order = []
    await asyncio.gather(collect(order, quote("slow", "fast")), collect(order, quote("fast")))
    return order

async def completed():
    return [seen(it.result()) for it in meson.as_completed([quote.start("slow", "fast"), quote.start("fast")])]

async def chained():
    futures = [quote.start("slow", "fast"), same.start(same.start("fast"))]
    return [seen(it.result()) for it in meson.as_completed(futures)]

async def timed():
    task = asyncio.create_task(quote("slow", "fast"))
    done, _ = await asyncio.wait([task], timeout=0.5)
    return [seen("late" if done else "fast"), await task]

@workflow(dynamic=True)
async def flow():
    order = await RACE()
    assert os.path.exists(FOLDER + "/mended"), order
    return order
"""


@pytest.mark.parametrize("way", ["retry", "from", "from, from", "from, retry"])
@pytest.mark.parametrize("race", ["gathered", "completed", "chained", "timed"])
def test_continued_run_keeps_the_order_of_a_race(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, race: str, way: str
) -> None:
    monkeypatch.setenv("MESON_URL", cluster.url)
    workflow = load(tmp_path, _RACING.replace("RACE", race))
    run = workflow.submit()
    with warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)
        for number, command in enumerate(way.split(", ")):
            with pytest.raises(meson.RunFailed, match=r"AssertionError: \['fast', 'slow'\]"):
                run.wait(show=False)
            calls = noted(tmp_path)
            if number == way.count(","):
                (tmp_path / "mended").touch()
            run = retry(run) if command == "retry" else workflow.with_options(from_run=run).submit()
        assert (run.result, noted(tmp_path)) == (["fast", "slow"], calls)
