"""Variables that the blocks of a workflow assign have the values that Python would give them, or are refused."""

from types import SimpleNamespace

import pytest

from meson import MesonError, for_each, otherwise, parallel, repeat, step, when, workflow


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
            found = None
            with when(same(number) == 1):
                found = same(number)
            optional.append(found)
        return [best, label, optional]

    assert loops.submit().result == loops.local().result == ["second", ["low", "high"], [1, None]]


def test_results_can_be_compared_in_a_parallel_branch():
    @workflow
    def compared(threshold: float = 0.5):
        score, settings = same(0.4), SimpleNamespace(rate=1)
        with parallel():
            with when((score > threshold) | (score == threshold)):
                label, settings.rate = same("good"), 2
            with otherwise():
                label = same("bad")
            other = same(1)
        return [label, other, settings.rate]

    assert compared.submit().result == compared.local().result == ["bad", 1, 1]
    assert compared.submit(threshold=0.1).result == compared.local(threshold=0.1).result == ["good", 1, 2]


def early_return(size: int = 1):
    with when(size > 5):
        return same("large")
    return same("small")


def value_of_the_round_before():
    value = same(1)
    with repeat() as loop:
        old, value = value, add(value, value)
        loop.until(value > 4)
    return old


def fibonacci():
    a = b = 1
    with repeat() as loop:
        a, b = b, add(a, b)
        loop.until(b > 4)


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


def value_of_the_pass_before():
    for number in [1, 2]:
        with when(same(number) == 1):
            found = same(number)
        same(found)


def sum_in_for_each():
    total = 0
    with for_each(item=[1, 2]) as item:
        total = add(total, item)


def append_in_a_branch(is_fast: bool = False):
    options = []
    with when(is_fast):
        options.append("--fast")
    same(options)


@pytest.mark.parametrize(
    ("function", "remedy"),
    [
        (value_of_the_pass_before, "assign it before the block"),
        (sum_in_for_each, "`total` becomes a list"),
        (append_in_a_branch, r"write options = \[\*options"),
        (early_return, "use it after both"),
        (value_of_the_round_before, "depends on the round"),
        (fibonacci, "cannot carry `a`"),
        (step_in_a_variable, "depends on the branch"),
        (rate_that_python_changes, "compute it in a step"),
        (default_for_none, r"when\(limit == None\)"),
    ],
)
def test_value_that_would_be_wrong_is_refused(function, remedy):
    with pytest.raises(MesonError, match=remedy) as refusal:
        workflow(function).local()
    assert "test_branches.py:" in str(refusal.value)


def test_variable_with_any_letters_is_carried():
    @workflow
    def loops():
        größe = 0
        with repeat() as loop:
            with when(loop.round == 2):
                größe = same("second")
            loop.until(loop.round >= 3)
        return größe

    assert loops.submit().result == loops.local().result == "second"
