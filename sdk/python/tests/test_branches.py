"""Variables that the blocks of a workflow assign have the values that Python would give them, or are refused."""

import pytest

from meson import MesonError, for_each, otherwise, repeat, step, when, workflow


@pytest.fixture(autouse=True)
def address(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


@step(resources={"cpus": 0.1})
def same(value):
    return value


@step(resources={"cpus": 0.1})
def add(a, b):
    return a + b


@workflow
def branches(size: int):
    rate, settings, unused = 0.1, {"depth": 2}, 1
    with when(size > 5):
        rate, settings["depth"], unused = 0.5, 8, 2  # noqa: F841
        label, more = same(["large", {"z": 1, "a": 10**30}])
    with otherwise():
        label, more = same("small"), same(rate)
    return [rate, settings, label, more]


@pytest.mark.parametrize(
    ("size", "expected"),
    [(9, [0.5, {"depth": 8}, "large", {"z": 1, "a": 10**30}]), (1, [0.1, {"depth": 2}, "small", 0.1])],
)
def test_variable_has_the_value_of_the_branch_that_runs(size, expected):
    assert repr(branches.submit(size=size).result) == repr(branches.local(size=size).result) == repr(expected)
    assert "unused" not in str(branches.definition())


def test_branches_in_loops_keep_the_earlier_value():
    @workflow
    def loops():
        best = 0
        with repeat() as loop:
            with when(loop.round == 2):
                best = same("second")
            loop.until(loop.round >= 3)
        with for_each(item=[1, 7]) as item:
            label = "low"
            with when(item > 5):
                label = same("high")
        optional = []
        for number in [1, 2]:
            with when(same(number) == 1):
                found = same(number)
            optional.append(found)
        return [best, label, optional]

    assert loops.submit().result == loops.local().result == ["second", ["low", "high"], [1, None]]


def step_in_a_variable(size: int = 1):
    function = same
    with when(size > 5):
        function = add
    function(1)


def rate_that_python_changes():
    total, rate = 0, 1.5
    with repeat() as loop:
        total = add(total, rate)
        rate = rate * 2
        loop.until(loop.round >= 3)


def default_for_none(limit=None):
    same(100 if limit is None else limit)


@pytest.mark.parametrize(
    ("function", "remedy"),
    [
        (step_in_a_variable, "depends on the branch"),
        (rate_that_python_changes, "compute it in a step"),
        (default_for_none, r"when\(limit == None\)"),
    ],
)
def test_value_that_would_be_wrong_is_refused(function, remedy):
    with pytest.raises(MesonError, match=remedy) as refusal:
        workflow(function).local()
    assert "test_branches.py:" in str(refusal.value)


def test_sum_in_for_each_gives_a_warning():
    @workflow
    def summed():
        total = 0
        with for_each(item=[1, 2]) as item:
            total = add(total, item)

    with pytest.warns(UserWarning, match="`total` becomes a list"):
        summed.local()
