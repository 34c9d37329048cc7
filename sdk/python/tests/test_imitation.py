"""`local()` imitates the retries and expressions of a cluster, and warns about the rest."""

import bdb
import os
from types import SimpleNamespace

import pytest
from unreliable import echo, fail_once, train

import meson
from meson import MesonError, for_each, parallel, repeat, step, workflow

pytestmark = pytest.mark.filterwarnings("error::UserWarning")


@pytest.fixture
def both(cluster, monkeypatch):
    """Returns a function that runs a workflow here and on the cluster."""
    monkeypatch.setenv("MESON_URL", cluster.url)
    return lambda flow: (flow.local(), flow.submit().wait(show=False))


def local(function):
    return workflow(name="flow")(function).local().result


def test_retry_continues_from_the_committed_checkpoint(both):
    @workflow
    def flow():
        with parallel():
            plain = train(1, fails_in=1)
            best = train.partial(fails_in=2).search({"loss": [1, 2]}, minimize="loss", trials=2, max_parallel=1)
        return plain, best.result

    here, there = both(flow)
    assert here.result == there.result
    assert here.result == tuple(["0 of attempt 1", f"1 of attempt {n}", f"2 of attempt {n}"] for n in (2, 3))
    assert here["train"].metrics().equals(there["train"].metrics())


@pytest.mark.parametrize(("kind", "attempts"), [(KeyError, 3), (bdb.BdbQuit, 1), (KeyboardInterrupt, 1)])
def test_exception_of_the_last_attempt_is_raised(kind, attempts):
    errors = []

    @step(retries=2)
    def fail(items):
        errors.append(kind(items.pop()))
        raise errors[-1]

    with pytest.raises(kind) as raised:
        local(lambda: fail([1, 2, 3]))
    assert raised.value is errors[-1]
    assert [it.args for it in errors] == [(3,)] * attempts
    assert "MESON_ATTEMPT" not in os.environ


def test_inner_workflow_is_retried_after_any_error(both, tmp_path):
    inner = workflow(name="inner")(lambda id: fail_once(str(tmp_path), id))
    flow = workflow(name="outer")(lambda: meson.run_workflow(inner, {"id": meson.run_id()}, retries=1))
    assert [run.result for run in both(flow)] == ["again", "again"]


def test_expressions_read_steps_loops_and_the_run(both):
    template = "${{ [run.workflow, params.n * size, echo.result + steps.echo_2.result, round] }}"

    @workflow
    def names(n=4):
        echo(10)
        echo(20)
        with repeat() as loop:
            with repeat() as inner:
                meson.noop()
                inner.until(True)
            with for_each(size=[2]):
                shown = echo.with_options(env={"VALUE": template})()
            loop.until(loop.round == 2)
        return shown

    assert [run.result for run in both(names)] == [['["names",8,30,2]']] * 2


def test_deciding_side_of_a_condition_hides_errors(both):
    @workflow
    def flow():
        old, new = echo(None), echo(2)
        is_first = old == None  # noqa: E711
        with parallel():
            conditions = [is_first | (new > old), (new > old) | is_first, ~is_first & (old["score"] < new)]
            return [echo(it) for it in conditions]

    assert [run.result for run in both(flow)] == [[True, True, False]] * 2
    with pytest.raises(MesonError, match="cannot apply `>` to 2 and None"):
        local(lambda: echo(2) > echo(None))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"timeout": "1h"}, "`timeout`"),
        ({"gang": meson.gang(2)}, "`gang`"),
        ({"env": {"UNSET_TOKEN": meson.secret("token")}}, "variable UNSET_TOKEN"),
        ({"requirements": "requirements.txt"}, "requirements.txt"),
    ],
)
def test_option_without_effect_gives_one_warning(options, message):
    inner = workflow(name="inner")(lambda: echo.with_options(**options).map([1, 2]))
    with pytest.warns(UserWarning, match=rf"{message} of step echo in test_imitation.py:\d+") as found:
        assert local(lambda: [inner(), inner()]) == [[1, 2]] * 2
    assert [it.filename for it in found if it.category is UserWarning] == [__file__]


def test_secret_comes_from_the_own_environment(monkeypatch):
    monkeypatch.setenv("VALUE", "mine")
    assert local(lambda: echo.with_options(env={"VALUE": meson.secret("token")})()) == "mine"


def test_first_branch_wins_a_race():
    def race():
        with parallel("any"):
            return echo(1), echo(2)

    assert local(race) == (1, None)


def test_files_are_compared_by_their_content(both, tmp_path):
    for folder, text in ("a", "1"), ("b", "1"), ("c", "2"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "model").write_text(text)
    (tmp_path / "other").write_text("1")

    @workflow
    def flow():
        with parallel():
            first, *others = (echo(tmp_path / it) for it in ("a/model", "b/model", "c/model", "other"))
        return [first == it for it in others]

    here, there = both(flow)
    assert here.result == there.result
    assert here.result[:2] == [True, False]


def test_lost_change_of_an_argument_fails_the_step():
    import numpy
    import pandas

    def run(value, action):
        local(lambda: [step(lambda data: action(data))(value), step(lambda data: None)(value)][1])

    for value, change in [
        ({"train": [float("nan")]}, lambda it: it["train"].append(1)),
        ({1, 2}, set.clear),
        ([1], list.pop),
        (numpy.random.default_rng(1), lambda it: it.random()),
        (SimpleNamespace(rate=0.5), lambda it: setattr(it, "weights_", [1])),
        (numpy.array([2, 1, numpy.nan]), lambda it: it.sort()),
        (pandas.DataFrame({"a": [1, None]}), lambda it: it.insert(0, "b", 2)),
    ]:
        with pytest.raises(meson.MesonError, match="its argument `data`.*the change is lost"):
            run(value, change)
        run(value, print)
