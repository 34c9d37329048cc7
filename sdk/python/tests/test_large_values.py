"""The results of a loop reach later steps at any size, also after the coordinator has been killed."""

import json
import time

import pytest
from dynamic import load

import meson

STEPS = """
        import json, random, time
        from pathlib import Path

        @step(warm=True)
        def embed(seed):
            chance = random.Random(seed)
            # Every tenth result is a file.
            return seed, [chance.random() for _ in range(384 if seed % 10 else 5000)]

        @step
        def total(results):
            assert all(type(it) is tuple for it in results)
            return [len(results), sum(sum(vector) for _, vector in results)]

        @step(warm=True)
        def length(result):
            return len(result[1])

        @step
        def wait(gate):
            Path(gate + ".reached").touch()
            while not Path(gate).exists():
                time.sleep(0.05)
"""
COUNT = 600


def expected():
    import random

    chances = [(seed, random.Random(seed)) for seed in range(COUNT)]
    return [(seed, [it.random() for _ in range(384 if seed % 10 else 5000)]) for seed, it in chances]


@pytest.mark.parametrize("is_dynamic", [False, True])
def test_large_results_reach_steps_loops_and_the_client(cluster, monkeypatch, tmp_path, is_dynamic):
    monkeypatch.setenv("MESON_URL", cluster.url)
    text = f"""
        @workflow(dynamic={is_dynamic})
        def flow():
            results = embed.map(range({COUNT}))
            return total(results), length.map(results), length(results[11]), results
    """
    all, found = expected(), load(tmp_path, STEPS + text).submit().result
    assert found[:3] == ([COUNT, sum(sum(it[1]) for it in all)], [len(it[1]) for it in all], 384)
    assert found[3] == all


def test_program_reads_large_results_after_a_kill(restartable, monkeypatch, tmp_path):
    cluster, shared = restartable
    monkeypatch.setenv("MESON_URL", cluster.url)
    gate = shared / f"gate-{time.time_ns()}"
    text = f"""
        @step(warm=True)
        def cell(row, column):
            return (row, column, "x" * 30_000)

        @workflow
        def flow():
            with meson.for_each(row=range(3)) as row:
                cells = cell.partial(row=row).map(column=range(15))
            wait({str(gate)!r})
            meson.command('cat "$MESON_INPUT_CELLS"', name="cat", inputs={{"cells": cells}})
    """
    run = load(tmp_path, STEPS + text).submit()
    while not gate.with_name(f"{gate.name}.reached").exists():
        assert run.state in ("queued", "running")
        time.sleep(0.05)
    cluster.kill_and_restart()
    gate.touch()
    cells = json.loads(meson.Run(run.id).wait(show=False).logs("cat"))
    assert cells == [[[row, column, "x" * 30_000] for column in range(15)] for row in range(3)]


def test_loop_gets_the_large_results_of_an_inner_loop(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("MESON_URL", cluster.url)
    text = """
        @step(warm=True)
        def part(number):
            return (number, "x" * 60_000)

        @step
        def numbers(parts):
            return [it[:1] for it in parts]

        @workflow
        def flow():
            with meson.for_each(row=[0]):
                parts = part.map(range(20))
            return numbers.map(parts)
    """
    assert load(tmp_path, text).submit().result == [[(it,) for it in range(20)]]


def test_deep_result_reaches_the_next_step(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("MESON_URL", cluster.url)
    text = """
        @step
        def nest():
            return eval("[" * 150 + "1" + "]" * 150)

        @step
        def levels(value):
            return repr(value).count("[")

        @workflow
        def flow():
            return levels(nest())
    """
    assert load(tmp_path, text).submit().result == 150


@pytest.mark.parametrize("levels", [120, 130])
def test_deep_output_of_a_program_names_the_limit(cluster, monkeypatch, tmp_path, levels):
    monkeypatch.setenv("MESON_URL", cluster.url)
    text = f"""
        @workflow
        def flow():
            meson.command("echo 'deep={"[" * levels}{"]" * levels}' > $MESON_OUTPUT", outputs=["deep"])
    """
    with pytest.raises(meson.MesonError, match="more than 110 levels deep; write it to a file"):
        load(tmp_path, text).submit().result  # noqa: B018


def test_lists_follow_a_run_with_a_large_parameter(project):
    name = f"listed_{project.folder.name[-8:].replace('-', '_')}"
    code = f"""
ids, rate = param(default = list(range(1000))), param(default = 0.5)
workflow(name = "{name}", params = [ids, rate], flow = approval("Go on?", name = "ask"))
"""
    project.write({"listed.star": code})

    def found(condition):
        listed = project.start("mesonctl", "--json", "runs", "--workflow", name, "--where", condition).stdout
        return [(it["id"], it["state"], it["retries"]) for it in json.loads(listed)["items"]]

    def reaches(state, retries):
        # The first conditions need no large parameter.
        for condition in "true", "params.rate == 0.5", "params.ids[999] == 999", "size(params) == 2":
            assert found(condition) == [(run, state, retries)]
        assert found("params.rate > 1.0") == found("params.ids[999] == 0") == []

    run = json.loads(project.start("mesonctl", "--json", "run", "listed.star").stdout)["id"]
    reaches("running", 0)
    project.run("mesonctl", "pause", run)
    reaches("paused", 0)
    for retries in 0, 1:
        project.run("mesonctl", "cancel", run)
        project.start("mesonctl", "status", run, "--watch")
        reaches("cancelled", retries)
        project.run("mesonctl", "retry" if retries == 0 else "delete", run)
    assert found("true") == []
    assert project.start("mesonctl", "status", run).returncode == 2
