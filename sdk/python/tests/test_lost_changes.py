"""A step that would lose a change fails, and keeps its work. Scratch data only gets a hint."""

import pickle
import re
import shlex
import textwrap
import warnings
from pathlib import Path
from typing import Any

import pytest
from conftest import Cluster
from dynamic import load
from project import Project

import meson
from meson._runtime.mutation import watch_arguments

_STEPS = """
import copy, numpy, pandas, random, scipy.sparse
from types import SimpleNamespace
from meson import for_each

class Mean:
    def fit(self, rows):
        self.mean = sum(rows) / len(rows)

class Net:
    training = True

    def __init__(self):
        self.weights = [0.0]

    def eval(self):
        self.training = False

@step
def fit(model):
    model.fit([1, 3])
    return 0.9

@step
def update(model):
    model.coef_ = getattr(model, "coef_", [0.0])
    model.coef_[0] += 1
    return 0.9

@step
def descend(net):
    net.weights[0] += 1
    return 0.9

@step
def evaluate(net):
    net.eval()

@step
def scratch(table):
    table["double"] = table["a"] * 2
    return int(table["double"].sum())

@step
def total(matrix):
    matrix.sort_indices()
    print(matrix.sum())

@step
def clean(rows):
    if -1 in rows:
        rows.remove(-1)
    return len(rows)

@step
def use(*values):
    return len(values)

@step
def draw(source, n=1):
    return [getattr(source, "rng", source).random() for _ in range(n)]

@step
def draw_from_copy(source, n):
    return copy.deepcopy(source).random()

@step
def take(source, n):
    return next(source)

@step
def trial(source, n):
    meson.log(step=0, loss=source.random())
    return n

def helper(table):
    return scratch(table)

def table():
    return pandas.DataFrame({"a": [1, 2]})
"""

_CASES = [
    ("it = Mean(); return use(fit(it), it)", "fails"),
    ("it = SimpleNamespace(); return use(update(it), it)", "fails"),
    ("it = SimpleNamespace(coef_=[0.0]); return use(update(it), it)", "fails"),
    ("it = Net(); return use(descend(it), it)", "fails"),
    ("it = table(); scratch(it); return use(it)", "fails"),
    ("it = table(); unused = helper(it); return use(it)", "fails"),
    ("it = table(); return use(scratch(it), it)", "hint"),
    ("it = table(); sum = helper(it); return use(sum, it)", "hint"),
    ("return draw.partial(source=numpy.random.default_rng(0)).map(n=[1, 2])", "fails"),
    ("return draw.partial(source=SimpleNamespace(rng=random.Random(0))).map(n=[1, 2])", "fails"),
    ("it = random.Random(0); return [draw(it), draw(it)]", "fails"),
    ("return take.partial(source=iter([1, 2])).map(n=[1, 2])", "fails"),
    ("it = Mean(); it.rng = random.Random(0); return draw.partial(source=it).map(n=[1, 2])", "hint"),
    ("it = SimpleNamespace(rng=random.Random(0)); return use(draw(it), it)", "hint"),
    ("return draw.map(numpy.random.default_rng(0).spawn(2))", "silent"),
    ("return draw.partial(source=random.Random(0)).map(n=[1])", "silent"),
    ("return draw_from_copy.partial(source=random.Random(0)).map(n=[1, 2])", "silent"),
    ("trial.partial(source=random.Random(0)).search({'n': [1, 2]}, minimize='loss', trials=2)", "silent"),
    ("it = Mean(); score = fit(it); return use(score, type(it).__name__, it.__class__.__name__)", "silent"),
    ("it = Mean(); score = fit(it); print('done', it); return use(score, f'{it}', f'{it!r}')", "silent"),
    ("it = Mean(); score = fit(it); print(it); return use(score, getattr(it, 'mean', 0))", "fails"),
    ("it = SimpleNamespace(); score = update(it); return use(score, f'{it}')", "fails"),
    ("it = [SimpleNamespace()]; score = update(it[0]); return use(score, str(it))", "fails"),
    ("it = Net(); evaluate(it); return use(it)", "silent"),
    ("it = scipy.sparse.csr_matrix(([1.0, 2.0], [1, 0], [0, 2])); total(it); return use(it)", "silent"),
]


@pytest.fixture(autouse=True)
def address(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESON_URL", cluster.url)


def flow_with(folder: Path, body: str, is_dynamic: bool = False) -> Any:
    return load(folder, f"{_STEPS}\n@workflow(dynamic={is_dynamic})\ndef flow():\n{textwrap.indent(body, '    ')}\n")


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize(("body", "expected"), _CASES)
def test_only_a_change_that_matters_fails(tmp_path: Path, body: str, expected: str, is_dynamic: bool) -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", UserWarning)
        try:
            flow_with(tmp_path, body, is_dynamic).local()
            found = "hint" if any("the change is lost" in str(it.message) for it in caught) else "silent"
        except meson.MesonError as error:
            found = "fails" if "the change is lost" in str(error) else str(error)
    assert found == expected


@pytest.mark.parametrize(
    ("body", "is_dynamic"),
    [
        ("it = Mean(); return use(fit.with_options(retries=2)(it), it)", False),
        ("it = [Mean(), Mean()]; return use(fit.map(it), it[1])", False),
        ("it = Mean(); fit(Mean()); return use(fit(it), it)", True),
    ],
)
def test_error_has_the_command_for_the_work_of_the_step(project: Project, body: str, is_dynamic: bool) -> None:
    run = flow_with(project.folder, body, is_dynamic).submit()
    with pytest.raises(meson.RunFailed, match="argument `model`") as failure:
        run.wait(show=False)
    [command, *_] = re.findall("`(mesonctl checkpoint .*?)`", str(failure.value))
    project.run(*shlex.split(command))
    kept = {it.stem: pickle.loads(it.read_bytes()) for it in (project.folder / "checkpoint/lost-change").iterdir()}
    assert (kept["result"], kept["model"].mean) == (0.9, 2)
    assert "retries" not in body or run._step("fit")["attempts"] == 1


def test_each_iteration_that_draws_from_a_shared_generator_fails(tmp_path: Path) -> None:
    run = flow_with(tmp_path, "return draw.partial(source=random.Random(0)).map(n=[0, 1])").submit()
    with pytest.raises(meson.RunFailed, match="the same values"):
        run.wait(show=False)


def test_each_iteration_is_checked(tmp_path: Path) -> None:
    run = flow_with(tmp_path, "with for_each(rows=[[1], [-1]]) as rows:\n    clean(rows)\n    use(rows)").submit()
    with pytest.raises(meson.RunFailed, match="changes its argument `rows`"):
        run.wait(show=False)


def test_write_into_the_copy_of_a_folder_fails(project: Project) -> None:
    text = """
        from pathlib import Path
        from meson import step, workflow

        @step
        def save(folder):
            (folder / "model").write_text("weights")
            return 0.9

        @workflow
        def flow(folder: Path):
            return save(folder)
    """
    project.write({"flow.py": text, "out/old": ""})
    out = project.folder / "out"
    assert "absolute path as a string" in project.error(
        "mesonctl", "run", "flow.py", "--param", "folder=@out", "--wait"
    )
    assert (meson.Run("last").checkpoint("save") / "lost-change/folder/out/model").read_text() == "weights"
    project.run("mesonctl", "run", "flow.py", "--param", f"folder={out}", "--wait")
    assert (out / "model").read_text() == "weights"


def test_stored_definition_only_warns() -> None:
    rows = [1]
    check = watch_arguments("clean", None, {"rows": [1]}, {"rows": rows}, '[["rows", [], "", "mean()"]]')
    rows.clear()
    assert "the change is lost" in check(None, True)


def test_step_in_a_step_needs_its_variables(tmp_path: Path) -> None:
    text = """
        @step(env={"MODE": "trial"})
        def mode():
            return os.environ.get("MODE", "production")

        @step
        def outer():
            return mode()

        @workflow
        def flow():
            return outer.with_options(OPTIONS)()
    """
    assert load(tmp_path, text.replace("OPTIONS", "env={'MODE': 'trial'}")).submit().result == "trial"
    with pytest.raises(meson.RunFailed, match="without its variable MODE"):
        load(tmp_path, text.replace("OPTIONS", "")).submit().wait(show=False)
