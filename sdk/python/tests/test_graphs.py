"""Steps in `with parallel():` that use each other's results."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import samples
from stored import stored, waits

from meson import MesonError, for_each, parallel, repeat, sequence, step, when, workflow


@pytest.fixture(autouse=True)
def address(cluster: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESON_URL", cluster.url)


@step(resources=samples.SMALL, retries=0)
def echo(seen: object = None) -> object:
    if seen == "bad":
        raise ValueError("bad value")
    return seen


@step(resources=samples.SMALL, retries=0, timeout="2m")
def meet(folder: str, write: str = "", wait: str = "", seen: object = None) -> str:
    import time

    while wait and not Path(folder, wait).exists():
        time.sleep(0.02)
    Path(folder, write).write_text(repr(seen))
    return write


def test_step_waits_for_its_results_and_its_sequence() -> None:
    @workflow
    def lanes() -> None:
        before = echo(0)
        with parallel():
            with sequence():
                first = echo(before)
                with parallel():
                    pass
                second = echo()
            with sequence():
                echo()
                echo(first)
            echo([first, second])

    assert {name: after for name, (_, after) in waits(stored(lanes)).items()} == {
        "echo": set(),
        "echo_2": {"echo"},
        "echo_3": {"echo_2"},
        "echo_4": {"echo"},
        "echo_5": {"echo_2", "echo_4"},
        "echo_6": {"echo_3"},
    }


def test_loops_and_conditions_stay_whole() -> None:
    @workflow
    def boxes() -> object:
        with parallel():
            items, limit = echo([1, 2]), echo(2)
            each = echo.map(items)
            with repeat() as loop:
                rounds = echo(loop.round)
                loop.until(loop.round >= limit)
            chosen = "none"
            with when(rounds == 2):
                chosen = echo(each)
            return echo(chosen)

    assert waits(stored(boxes)) == {
        "echo": ("step", set()),
        "echo_2": ("step", set()),
        "echo_3": ("for_each", {"echo"}),
        "echo_4": ("repeat", {"echo_2"}),
        "echo_5": ("when", {"echo_3", "echo_4"}),
        "chosen_chosen": ("step", {"echo_5"}),
        "echo_6": ("step", {"chosen_chosen"}),
        "result": ("step", {"echo_6"}),
    }
    assert boxes.local().result == boxes.submit().result == [1, 2]


def test_fast_lane_does_not_wait_for_the_slow_one(tmp_path: Path) -> None:
    @workflow
    def lanes(folder: str) -> object:
        with parallel():
            fast = meet(folder, "fast")
            # In phases, this step would never end.
            slow = meet(folder, "slow", wait="next")
            meet(folder, "next", seen=fast)
            return echo([fast, slow])

    assert lanes.submit(folder=str(tmp_path)).result == ["fast", "slow"]


def test_allowed_failure_keeps_the_results_of_other_steps() -> None:
    @workflow
    def sweep() -> object:
        with for_each(item=["good", "bad"], max_failures=0.5) as item, parallel():
            first = echo(item)
            other = echo(1)
            both = echo([first, other])
            alone = echo(other)
        return echo([both, alone])

    assert sweep.local().result == sweep.submit().result == [[["good", 1], None], [1, 1]]


@pytest.mark.parametrize("where", ["local", "submit"])
def test_cleanup_runs_if_its_sequence_has_started(tmp_path: Path, where: str) -> None:
    release = meet.with_options(cleanup=True)

    @workflow
    def rented(folder: str) -> None:
        with parallel():
            with sequence():
                machine = echo("machine")
                data = echo("bad")
                release(folder, "started", seen=machine)
            with sequence():
                echo(data)
                release(folder, "not started")

    with pytest.raises(Exception, match="bad value"):
        _ = getattr(rented, where)(folder=str(tmp_path)).result
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"started": "'machine'"}


def test_too_many_steps_are_refused_with_the_limit() -> None:
    @workflow
    def large() -> None:
        with parallel():
            results = [echo()]
            while len(results) < 10_000:
                results.append(echo(results[-10:]))

    with pytest.raises(MesonError, match="at most 10,000 steps and blocks; use map"):
        large.submit()


def test_block_cannot_be_entered_twice() -> None:
    @workflow
    def lanes() -> None:
        lane = sequence()
        with parallel():
            for number in range(2):
                with lane:
                    echo(number)

    with pytest.raises(MesonError, match="already in the flow"):
        lanes.definition()
