"""Steps in several processes agree like calls in one process."""

import sys

import pytest


def test_steps_agree_on_the_order_of_a_set(project):
    code = """
        @step(cold=True)
        def order(labels):
            return list(labels)

        @step
        def count(orders):
            return len(set(map(tuple, orders)))

        @workflow
        def flow():
            return count(order.map([set("abcdefghijklmnop")] * 2))
    """
    assert project.compare(code) == "1"


def test_folder_keeps_its_order_outside_of_the_cache_key(project):
    code = """
        import meson, os, pathlib

        @meson.step
        def train(names):
            for time, name in enumerate(names):
                os.makedirs(f"saved/{name}")
                os.utime(f"saved/{name}", (time, time))
            return pathlib.Path("saved")

        @meson.step(cache=True)
        def by_time(folder):
            return [it.name for it in sorted(folder.iterdir(), key=os.path.getmtime)]

        @meson.workflow
        def times(names: list):
            return by_time(train(names))

        if __name__ == "__main__":
            for names in (["epoch-9", "epoch-10"], ["epoch-9", "epoch-10", "best"]):
                assert times.submit(names=names).result == names
            print(times.submit(names=names[::-1]).wait(show=False)["by_time"].state)
    """
    project.write({"flow.py": code})
    assert project.run("python", "flow.py") == "memoized"


def test_warm_attempts_have_the_files_of_the_import(project):
    code = """
        import multiprocessing, os, pathlib
        OUT = pathlib.Path("plots/new")
        OUT.mkdir(parents=True, exist_ok=True)
        (OUT / "style").write_text("dark")

        @step(warm=True, retries=0)
        def plot(number):
            style = (OUT / "style").read_text()
            with multiprocessing.get_context("forkserver").Pool(1) as pool:
                return style, pool.apply(os.getenv, ["MESON_TASK"]) == os.getenv("MESON_TASK")

        @workflow
        def flow():
            return plot.map(range(2), max_parallel=1)
    """
    project.write({"flow.py": f"\n        from meson import step, workflow{code}"})
    assert project.run("python", "-c", "import flow; print(flow.flow.submit().result)") == str([("dark", True)] * 2)


def test_own_class_and_lazy_scan_reach_the_next_step(project):
    code = """
        import pathlib

        class Weights:
            factor = 5

        @step
        def scan(file):
            import polars
            return polars.scan_csv(file)

        @step(retries=0)
        def total(rows, weights):
            return rows.collect()["a"].sum() * weights.factor

        @workflow
        def flow():
            return total(scan(pathlib.Path("rows.csv")), meson.pickle(Weights()))
    """
    project.write({"rows.csv": "a\n1\n2\n"})
    assert project.compare(code) == "15"


@pytest.mark.parametrize("cache", [False, True])
def test_object_keeps_the_class_of_its_own_folder(project, cache):
    steps = """
        import dataclasses, meson, names

        class Model:
            name = names.NAME

        @dataclasses.dataclass
        class Options(Model):
            pass

        def train(models=()):
            return [*models, meson.pickle(Model()), Options()]

        def score(models):
            return "".join(it.name for it in models)
    """
    flow = f"""
        both = {{"outputs": ["all"], "cache": {cache}}}
        a = python(call = "a/steps.py:train", name = "a", **both)
        b = python(call = "b/steps.py:train", name = "b", inputs = {{"models": a.all}}, **both)
        score = python(call = "a/steps.py:score", inputs = {{"models": b.all}}, outputs = ["names"], cache = {cache})
        workflow(name = "namesakes", flow = score)
    """
    for name in "ab":
        project.write({f"{name}/steps.py": steps, f"{name}/names.py": f"NAME = {name!r}", "flow.star": flow})
    done = project.start("mesonctl", "run", "flow.star", "--wait")
    assert 'names="aabb"' in done.stdout, done.stdout + done.stderr


def test_annotations_need_not_have_values(project):
    code = f"""
        {"from __future__ import annotations" if sys.version_info < (3, 14) else ""}
        import meson

        @meson.step
        def same(n: Unknown) -> Unknown:
            return n

        @meson.workflow
        def flow(n: int | None = None, m: int = 1):
            return same([n, m])

        if __name__ == "__main__":
            print(flow.submit(n=2, m="3").result)
    """
    project.write({"flow.py": code})
    assert project.run("python", "flow.py") == "[2, 3]"
