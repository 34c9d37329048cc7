"""`concat` does not mix the parts of tuples."""

from collections import namedtuple

import pytest

from meson import MesonError, batches, concat, for_each, step, workflow

Pair = namedtuple("Pair", "rows count")


def pair(rows):
    return rows, [-it for it in rows]


def indirect(rows):
    both = pair(rows)
    return both if rows else None


def named(rows):
    return Pair(rows, len(rows))


def annotated(rows) -> tuple[int, int]:
    return divmod(rows[0], 2)


def ordered(rows):
    def key(row):
        return row, 0

    found = (0, 1)
    found = sorted(rows, key=key)
    return found


def items(rows) -> tuple[int, ...]:
    return tuple(rows)


@pytest.mark.parametrize("function", [pair, indirect, named, annotated, lambda rows: (rows, 1)])
def test_step_that_returns_a_tuple_is_refused(function):
    flow = workflow(lambda: concat(step(function).map(batches([1, 2, 3], 2))))
    with pytest.raises(MesonError, match=r"returns a tuple.*outputs="):
        flow.local()


def test_tuples_in_a_list_are_refused():
    with pytest.raises(MesonError, match="result 0 is a tuple"):
        concat([pair([1]), pair([2])])
    with pytest.raises(MesonError, match="returns a tuple"):
        workflow(lambda: concat([step(pair)([1]), step(pair)([2])])).local()


def test_part_that_a_loop_has_unpacked_is_refused():
    @workflow
    def flow():
        with for_each(rows=[[1], [2]]) as rows:
            first, _ = step(pair)(rows)
        return concat(first)

    with pytest.raises(MesonError, match="returns a tuple"):
        flow.local()


def test_named_outputs_are_joined_separately():
    @workflow
    def flow():
        results = step(outputs=["a", "b"])(pair).map(batches([1, 2, 3], 2))
        return concat(results.a), concat(results.b)

    assert flow.local().result == [[1, 2, 3], [-1, -2, -3]]


@pytest.mark.parametrize("function", [ordered, items])
def test_items_are_joined(function):
    assert workflow(lambda: concat(step(function).map(batches([1, 2, 3], 2)))).local().result == [1, 2, 3]


def test_tuple_can_contain_the_results_or_be_an_item():
    assert workflow(lambda: concat(step(pair)([1, 2]))).local().result == [1, 2, -1, -2]
    assert concat(([(1, 2)], [(3, 4)])) == [[1, 2], [3, 4]]
