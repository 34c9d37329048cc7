"""`concat` does not mix the parts of tuples."""

from collections import namedtuple

import pytest

from meson import MesonError, batches, concat, for_each, step, workflow

Pair = namedtuple("Pair", "rows count")


def pair(rows):
    return rows, [-it for it in rows]


def named(rows):
    return Pair(rows, len(rows))


def of_library(rows):
    return divmod(rows[0], 2)


@pytest.mark.parametrize("function", [pair, named, of_library])
def test_step_that_returns_a_tuple_is_refused(function):
    flow = workflow(lambda: concat(step(function).map(batches([1, 2, 3], 2))))
    with pytest.raises(MesonError, match=r"returned a tuple.*outputs="):
        flow.local()


def test_tuples_in_a_list_are_refused():
    with pytest.raises(MesonError, match="result 0 is a tuple"):
        concat([pair([1]), pair([2])])
    with pytest.raises(MesonError, match="returned a tuple"):
        workflow(lambda: concat([step(pair)([1]), step(pair)([2])])).local()


def first_parts(function, use):
    def flow():
        with for_each(rows=[[1], [2]]) as rows:
            first, _ = function(rows)
        return use(first)

    return workflow(flow).local().result


@pytest.mark.parametrize("use", [concat, lambda it: it, lambda it: step(pair)(it[0])])
def test_part_that_a_loop_has_unpacked_is_refused(use):
    with pytest.raises(MesonError, match="taken in a loop that has ended"):
        first_parts(step(pair), use)


def test_output_that_a_loop_has_unpacked_is_a_list():
    assert first_parts(step(outputs=["a", "b"])(pair), lambda it: it) == [[1], [2]]


def test_named_outputs_are_joined_separately():
    @workflow
    def flow():
        results = step(outputs=["a", "b"])(pair).map(batches([1, 2, 3], 2))
        return concat(results.a), concat(results.b)

    assert flow.local().result == ([1, 2, 3], [-1, -2, -3])


def test_tuple_is_refused_in_a_workflow_file(project):
    flow = """
split = python(call = "parts.py:split", outputs = ["result"])
workflow(name = "parts", flow = for_each(over = {"n": [7]}, do = split) >> concat(split.result))
"""
    project.write({"parts.py": "def split(n):\n    return divmod(n, 2)\n", "flow.star": flow})
    ended = project.start("mesonctl", "run", "flow.star", "--wait")
    assert ended.returncode == 1 and "split() returned a tuple" in ended.stdout + ended.stderr


def test_tuple_can_contain_the_results_or_be_an_item():
    assert workflow(lambda: concat(step(pair)([1, 2]))).local().result == [1, 2, -1, -2]
    assert concat(([(1, 2)], [(3, 4)])) == [[1, 2], [3, 4]]


def test_results_of_a_loop_are_unpacked_only_if_their_number_fits():
    def second(rows):
        _, last = step(pair).map(rows)
        return last

    assert workflow(lambda: second([[1], [2]])).local().result == ([2], [-2])
    for flow in (lambda: second([[1], [2], [3]]), lambda: second(step(pair)([1]))):
        with pytest.raises(MesonError, match="an item for each iteration"):
            workflow(flow).local()
