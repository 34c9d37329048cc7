"""`compile()` refuses a workflow that is too large for a coordinator."""

import pytest
from stored import stored, waits

from meson import MesonError, parallel, sequence, step, workflow


@step
def echo(value=None):
    return value


def layers(*widths):
    @workflow
    def flow():
        with parallel():
            echo(echo())
            with sequence():
                for width in widths:
                    with parallel():
                        for _ in range(width):
                            echo()

    return flow


def test_wide_layers_need_no_edge_for_each_pair(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)
    found = waits(stored(layers(250, 401)))
    assert sum(len(after) for _, after in found.values()) == 250 * 401 + 1


def test_remedy_for_many_calls_is_map():
    @workflow
    def many():
        for number in range(8_000):
            echo(number)

    with pytest.raises(MesonError, match=r"2 MiB; about \d,\d+ of its 8,000 calls fit; use map"):
        many.compile()
    assert len(workflow(lambda: echo.map(range(8_000))).definition()["nodes"]) == 4


def test_remedy_for_long_values_is_a_step():
    with pytest.raises(MesonError, match="2 MiB; return long lists and texts from a step"):
        workflow(lambda: echo.map(["x" * 1_000] * 2_200)).compile()
