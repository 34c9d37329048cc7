"""Warnings about code that means something else in a dynamic workflow."""

import warnings

import pytest
from dynamic import load


def warnings_of(workflow):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("ignore")
        warnings.simplefilter("always", UserWarning)
        workflow.compile()
    return [str(it.message) for it in caught]


@pytest.mark.parametrize("decorator", ["numpy.errstate(divide='raise')", "functools.cache", "passing"])
def test_each_decorator_above_step_gets_a_warning(tmp_path, decorator):
    text = f"""
        import functools, numpy

        def passing(function):
            return functools.wraps(function)(lambda: function())

        @{decorator}
        @step
        def above(): ...

        @step
        @{decorator}
        def below(): ...

        @workflow(dynamic=True)
        def flow():
            above(), below()
    """
    assert ["above @step of above() in dynamic_" in it for it in warnings_of(load(tmp_path, text))] == [True]


@pytest.mark.parametrize(
    ("line", "warns"),
    [
        ("same(time.monotonic() + 20)", True),
        ("same(f'job-{datetime.now()}')", True),
        ("from time import perf_counter as clock; same(clock())", True),
        ("same(helper())", True),
        ("same(Model().fit())", True),
        ("same(Model())", False),
        ("print(time.time()); same(asyncio.get_running_loop().time())", False),
        ("same(now(), meson.scheduled_at().time(), time.sleep(0))", False),
    ],
)
def test_clock_in_a_dynamic_function_gets_a_warning(tmp_path, line, warns):
    text = f"""
        import asyncio
        from datetime import datetime

        def helper():
            return time.time()

        class Model:
            def fit(self):
                return time.time()

        @step
        def now():
            return helper()

        @workflow(dynamic=True)
        async def flow():
            {line}
    """
    assert ["reads the clock in dynamic_" in it for it in warnings_of(load(tmp_path, text))] == [True] * warns
