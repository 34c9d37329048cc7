"""`.local()` gives the same results as a run on the cluster."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import flows
import pytest
from meson import File, MesonError, for_each, otherwise, parallel, repeat, step, when, workflow


@step
def split(text: str) -> tuple[str, ...]:
    return tuple(text)


@step
def length(part: str, factor: int = 1) -> int:
    if part == "!":
        raise ValueError("no letter")
    return len(part) * factor


@step
def join(values: Any) -> Any:
    return values


@step
def is_long(values: Sequence[Any]) -> bool:
    return len(values) > 2


def test_map_gives_a_list_in_order_with_a_row_for_each_iteration() -> None:
    @workflow
    def measure(text: str = "ab") -> None:
        join(length.map(split(text), factor=[1, 10]))

    run = measure.local()
    # Like on the cluster, a tuple becomes a list.
    assert run["split"].result == ("a", "b")
    assert run["join"].result == [1, 10, 1, 10]
    rows = run["length"].rows()
    assert [(row["part"], row["factor"], row["result"]) for row in rows][1] == ("a", 10, 10)
    assert measure.local(text="x")["length"].result == [1, 10]


def test_zip_runs_pairs() -> None:
    @workflow
    def measure() -> None:
        length.map(["a", "ab"], factor=[1, 10], zip=True)

    assert measure.local()["length"].result == length.map(["a", "ab"], factor=[1, 10], zip=True) == [1, 20]


def test_nested_loops_give_nested_lists() -> None:
    @workflow
    def nested() -> None:
        with for_each(word=["ab", "c"]) as word:
            sizes = length.map(split(word))
            join(sizes)
        join(sizes)

    run = nested.local()
    assert run["join"].result == [[1, 1], [1]]
    assert run["join_2"].result == [[1, 1], [1]]


def test_when_runs_one_branch_and_the_other_one_gives_none() -> None:
    @workflow
    def choose(text: str) -> None:
        with when(is_long(split(text))):
            chosen = join("long")
        with otherwise():
            other = join("short")
        join([chosen, other])

    assert choose.local(text="abc")["join_3"].result == ["long", None]
    assert choose.local(text="a")["join_3"].result == [None, "short"]


def test_repeat_ends_when_the_condition_is_true() -> None:
    @step
    def grow(round: int) -> list[int]:
        return list(range(round))

    @workflow
    def search(rounds: int = 5) -> None:
        with repeat(max_rounds=3) as loop:
            items = grow(loop.round)
            length.map(split("ab"), factor=[loop.round])
            loop.until(is_long(items))
        join(items)

    run = search.local()
    assert run["grow"].result == run["join"].result == [0, 1, 2]
    assert run["length"].result == [3, 3]


def test_failures_are_allowed_up_to_a_share() -> None:
    @workflow
    def tolerant() -> None:
        join(length.map(["a", "!", "b"], max_failures=0.5))

    @workflow
    def strict() -> None:
        length.map(["a", "!", "b"])

    run = tolerant.local()
    assert run["join"].result == [1, None, 1]
    assert run["length"].error == "ValueError: no letter"
    # A debugger stops at the line of the user.
    with pytest.raises(ValueError, match="no letter"):
        strict.local()


def test_each_iteration_keeps_its_own_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)

    @step
    def write(text: str) -> dict[str, Any]:
        Path("model.txt").write_text(text)
        return {"model": File("model.txt"), "size": len(text)}

    @step
    def read(models: list[dict[str, Any]]) -> str:
        return "".join(model["model"].read_text() for model in models)

    @workflow
    def files() -> None:
        read(write.map(["a", "b"]))

    run = files.local()
    assert run["read"].result == "ab"
    assert [row["size"] for row in run["write"].rows()] == [1, 1]


def test_value_that_cannot_be_stored_is_an_error() -> None:
    @step
    def letters() -> Any:
        return lambda: "a"

    @workflow
    def wrong() -> None:
        letters()

    with pytest.raises(MesonError, match=r"test_local.py:\d+.* function cannot leave its process"):
        wrong.local()


def test_branches_of_a_race_cannot_use_each_other() -> None:
    @workflow
    def wrong() -> None:
        with parallel("any"):
            first = join(1)
            join(first)

    with pytest.raises(MesonError, match="it belongs to another branch"):
        wrong.local()


def test_missing_and_unknown_parameters_are_errors() -> None:
    with pytest.raises(MesonError, match="'month' of workflow over_an_output is missing"):
        flows.over_an_output.local()
    with pytest.raises(MesonError, match="no parameter 'day'"):
        flows.over_an_output.local(day="1")


def test_tables_and_arrays_reach_the_next_step() -> None:
    pandas: Any = pytest.importorskip("pandas")
    numpy: Any = pytest.importorskip("numpy")
    pytest.importorskip("pyarrow")

    @step
    def load() -> Any:
        return {"table": pandas.DataFrame({"a": [1, 2]}), "array": numpy.arange(3)}

    @step
    def total(data: Any) -> int:
        return int(data["table"]["a"].sum() + data["array"].sum())

    @workflow
    def tables() -> None:
        total(load())

    run = tables.local()
    assert run["total"].result == 6
    assert list(run["total"].table().columns) == ["result", "state", "seconds"]
