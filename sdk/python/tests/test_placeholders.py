"""Misuse of placeholders: each error names the line of the user and a remedy."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from meson import MesonError, for_each, otherwise, repeat, step, when, workflow


@step
def count(name: str = "a") -> int:
    return len(name)


@step(outputs=["rmse", "model"])
def fit(rate: float = 0.1) -> dict[str, Any]:
    return {"rmse": rate, "model": [rate]}


@step
def show(value: Any) -> None: ...


def loop_over(value: Any) -> None:
    for _ in value:
        pass


@pytest.mark.parametrize(
    ("use", "line", "remedy"),
    [
        (lambda value: 1 if value else 0, "1 if value", "with when(value)"),
        (loop_over, "for _ in value", ".map("),
        (lambda value: value + 1, "value + 1", "calculate in a step"),
        (lambda value: 2 * value, "2 * value", "calculate in a step"),
        (lambda value: len(value), "len(value)", "count in a step"),
        (lambda value: value == [3], "value == [3]", "compare in a step"),
        (lambda value: f"{value}.csv", "value}.csv", "make the text there"),
        (lambda value: value[-1], "value[-1]", "count from the beginning"),
        (lambda value: value.upper(), "value.upper()", "do it in a step"),
        (lambda value: 3 in value, "3 in value", "search in a step"),
    ],
)
def test_use_of_an_unknown_value_is_an_error(use: Callable[[Any], object], line: str, remedy: str) -> None:
    @workflow
    def wrong() -> None:
        use(count())

    with pytest.raises(MesonError) as error:
        wrong.local()
    text = str(error.value)
    assert "the result of count()" in text and "test_placeholders.py:" in text
    assert line in text and remedy in text


def call_with_wrong_name() -> None:
    count(nmae="b")  # type: ignore[call-arg]


def pass_all_outputs() -> None:
    show(fit())


def use_unknown_output() -> None:
    show(fit()["rsme"])


def use_nothing() -> None:
    show(show(1))


def map_one_text() -> None:
    count.map(name="abc")


def otherwise_without_when() -> None:
    count()
    with otherwise():
        count()


def repeat_without_end() -> None:
    with repeat():
        count()


def condition_is_a_text() -> None:
    with when("count.result > 3"):
        count()


def failures_above_one() -> None:
    count.map(["a"], max_failures=10)


def loop_variable_after_its_loop() -> None:
    with for_each(name=["a"]) as name:
        count(name)
    count(name)


def pass_an_object() -> None:
    show(lambda: 1)


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (call_with_wrong_name, "cannot call count() in test_placeholders.py:"),
        (pass_all_outputs, 'write ["rmse"] for one of them'),
        (use_unknown_output, "its outputs are rmse, model"),
        (use_nothing, "its annotation `-> None` says that there is none"),
        (map_one_text, "step.partial(name=...)"),
        (otherwise_without_when, "must follow a `with when(...):` block"),
        (repeat_without_end, "loop.until(...)"),
        (condition_is_a_text, "the result of a step that returns True or False"),
        (failures_above_one, 'write a share like 0.1, or "10%"'),
        (loop_variable_after_its_loop, "the loop variable `name`"),
        (pass_an_object, "a value of type function"),
    ],
)
def test_wrong_use_of_steps_is_an_error(function: Callable[[], None], message: str) -> None:
    with pytest.raises(MesonError) as error:
        workflow(function).definition()
    assert message in str(error.value)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"cpus": 2}, 'write resources={"cpus": ...}'),
        ({"retry": 2}, "did you mean 'retries'?"),
        ({"timeout": 90}, 'a text with a unit, like "90s"'),
        ({"resources": {"memory": "1g"}}, "unknown resource 'memory'"),
        ({"env": {"A": ["b"]}}, "env['A']"),
        ({"outputs": "rmse"}, 'outputs = ["..."]'),
    ],
)
def test_wrong_option_is_an_error_with_a_remedy(options: dict[str, Any], message: str) -> None:
    with pytest.raises(MesonError) as error:
        step(**options)(lambda: None)
    assert message in str(error.value)


def test_step_outside_of_a_workflow_is_the_plain_function() -> None:
    assert count("abc") == 3
    assert count.map(["a", "ab"]) == [1, 2]
    assert count.partial(name="ab")() == 2


def test_blocks_outside_of_a_workflow_are_an_error() -> None:
    with pytest.raises(MesonError, match="only in a function with @workflow"), for_each(name=["a"]):
        pass
