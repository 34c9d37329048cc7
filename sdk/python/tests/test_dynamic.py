"""What dynamic workflows can call, and what they get back. Each runs with `local()` and on a cluster."""

import pytest
from conftest import Cluster
from dynamic import load, noted

import meson


@pytest.fixture(autouse=True)
def _url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


@pytest.fixture(params=["local", "submit"])
def result(request, tmp_path):
    return lambda text, **params: getattr(load(tmp_path, text), request.param)(**params).result


def test_values_arrive_unchanged(result):
    text = """
        import collections
        Split = collections.namedtuple("Split", "train test")

        @step(outputs=["a", "b"])
        def pair(size=2):
            return 1, size

        @workflow(dynamic=True)
        def flow(shape, size: int = 5, flag=None):
            values = [shape, {0: "cat", (1, 2): None}, Split(1, [2]), {"z": 1.0, "a": 2**70}, "${{ x }}", {3}]
            values += [[(it, "x") for it in range(9000)], {"$artifact": 1}]
            assert [repr(same(it)) for it in values] == [repr(it) for it in values]
            return shape, flag is None, pair(), meson.scheduled_at().year > 2000
    """
    assert result(text, shape=(3, 4)) == ((3, 4), True, (1, 2), True)


def test_exception_keeps_its_class_and_attributes(result):
    text = """
        class Poor(ValueError):
            def __init__(self, score, *, limit):
                super().__init__(f"{score} is below {limit}")
                self.score = score

        @step(retries=0)
        def check(score):
            raise Poor(score, limit=1) if score else FileNotFoundError(2, "gone", "a.txt")

        @workflow(dynamic=True)
        def flow():
            found = []
            for call in [lambda: check(0.5), lambda: check.map([0.25]), lambda: same(check.start(0))]:
                try:
                    call()
                except Poor as error:
                    found += [error.score, str(error)]
                except OSError as error:
                    found.append(error.filename)
            return found
    """
    assert result(text) == [0.5, "0.5 is below 1", 0.25, "0.25 is below 1", "a.txt"]


def test_maps_searches_aliases_and_graphs_can_be_called(result):
    text = """
        @step
        def add(a, b=1):
            return a + b

        @step
        def trial(rate):
            meson.log(step=1, loss=abs(rate - 2))
            return rate * 10

        @workflow
        def graph(a: int, unused=None):
            return add(add(a))

        @workflow(dynamic=True)
        def count(n):
            return add(count(n - 1)) if n else 0

        @workflow(dynamic=True)
        def flow():
            best = trial.search({"rate": [1, 2, 3]}, minimize="loss", trials=3)
            before = meson.alias("dynamic@best")
            meson.promote({1: best.result}, "dynamic@best")
            sums = add.partial(b=10).map(same.start((1, 2))), add.map([])
            parts = meson.start(same.map, meson.batches(same.start([1, 2, 3]), 2))
            called = graph(1), count(2), count.start(1)
            return best.params, before, meson.alias("dynamic@best"), sums, meson.concat(parts), *called
    """
    assert result(text) == ({"rate": 2}, None, {1: 20}, ([11, 12], []), [1, 2, 3], 3, 2, 1)


def test_graph_can_call_a_dynamic_workflow(result):
    text = """
        @workflow(dynamic=True)
        def inner(n):
            return (same(n) + 1, 7) if n is not None else (0, 0)

        @workflow
        def flow():
            a, b = inner(same(1))
            return same([b, a])
    """
    assert result(text) == [7, 2]


def test_async_steps_can_be_gathered(result):
    text = """
        import asyncio

        @step
        async def twice(n):
            return 2 * n

        @workflow(dynamic=True)
        async def flow():
            return await asyncio.gather(twice(1), twice(await twice(2)), same.start(3))
    """
    assert result(text) == [2, 8, 3]


def test_files_and_tables_pass_in_both_directions(result):
    text = """
        import tempfile

        @step
        def shout(file):
            target = Path(tempfile.mkdtemp()) / "loud.txt"
            target.write_text(file.read_text().upper())
            return target

        @workflow(dynamic=True)
        def flow():
            import numpy
            with tempfile.TemporaryDirectory() as folder:
                file = Path(folder) / "a.txt"
                file.write_text("hi")
                loud = shout.start(file)
            return shout(loud.result()).read_text(), same(numpy.arange(3)).tolist()
    """
    assert result(text) == ("HI", [0, 1, 2])


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("ThreadPoolExecutor().submit(same, 1).result()", "another thread.*use step.start"),
        ("fail.start()", r'fail\(\) in dynamic_\d+.py:\d+, "fail.start\(\)" has failed with KeyError.*never read'),
        ("assert same.start(1)", r"add \.result\(\)"),
        ("meson.parallel().__enter__()", "write `if`"),
        ("same(lambda: 1)", "cannot leave its process"),
    ],
)
def test_mistakes_cannot_be_caught(result, body, message):
    text = f"""
        from concurrent.futures import ThreadPoolExecutor

        @step(retries=0)
        def fail():
            raise KeyError("a")

        @workflow(dynamic=True)
        def flow():
            try:
                {body}
            except BaseException:
                pass
    """
    with pytest.raises(meson.MesonError, match=message):
        result(text)


def test_endless_calls_end_at_the_limit(result, monkeypatch):
    # Restores the limit after `local()`.
    monkeypatch.setattr("meson._dynamic.caller.MAX_CALLS", 3)
    text = """
        @workflow(dynamic=True)
        def flow():
            meson._dynamic.caller.MAX_CALLS = 3
            while True:
                try:
                    same(1)
                except Exception:
                    pass
    """
    with pytest.raises(meson.MesonError, match=r"same\(1\).*limit of 3 calls"):
        result(text)


def test_endless_recursion_is_a_recursion_error(result):
    text = """
        import inspect, sys

        def deeper():
            return same(1) + deeper()

        @workflow(dynamic=True)
        def flow():
            limit = sys.getrecursionlimit()
            sys.setrecursionlimit(len(inspect.stack(0)) + 85)
            try:
                deeper()
            except RecursionError:
                return same("too deep")
            finally:
                sys.setrecursionlimit(limit)
    """
    assert result(text) == "too deep"


def test_texts_of_a_command_line_get_their_types(result):
    text = """
        from datetime import date
        from typing import Optional

        @workflow(dynamic=True)
        def flow(day: date, n: int = None, flag: Optional[bool] = None, shape=(1, 1), name: Optional[str] = None):
            return day.year, n * 2, flag, shape, name
    """
    assert result(text, day="2020-01-02", n="3", flag="false", shape="2,3", name="7") == (2020, 6, False, (2, 3), "7")


def test_after_orders_calls_without_data(result, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "days").write_text("first")
    text = """
        @step
        def slow(file):
            time.sleep(0.3)
            note(file.read_text())

        @workflow(dynamic=True)
        def flow():
            same.after(slow.start(meson.external("days"))).start("second")
    """
    assert (result(text), noted(tmp_path)) == (None, ["first", "second"])


def test_local_fails_for_a_lost_change_of_a_folder(tmp_path):
    text = """
        @step
        def add_file(folder):
            (folder / "new").touch()

        @workflow(dynamic=True)
        def flow():
            add_file(Path(FOLDER))
    """
    with pytest.raises(meson.MesonError, match="changes its argument `folder`"):
        load(tmp_path, text).local()


def test_programs_get_texts_and_files(tmp_path):
    (tmp_path / "show.py").write_text("import sys, meson\nmeson.output(text=open(sys.argv[1]).read() + sys.argv[2])")
    text = """
        @step
        def write():
            Path("a.txt").write_text("file ")
            return Path("a.txt")

        @workflow(dynamic=True)
        def flow():
            files = write(), write.start()
            texts = [meson.python("show.py", [it, "${{ 1 }}"], outputs=["text"]).text for it in files]
            try:
                meson.command("exit 3", retries=0)
            except meson.StepFailed as error:
                return texts, error.exit_code
    """
    assert load(tmp_path, text).submit().result == (["file ${{ 1 }}"] * 2, 3)


def test_futures_start_without_waiting_for_each_other(tmp_path):
    text = """
        @step
        def slow():
            await_file("log")
            return {"big": b"x" * 3_000_000, "n": 1}

        @step
        def size(data):
            return len(data)

        @workflow(dynamic=True)
        def flow():
            later = size.start(slow.start()["big"])
            same("opens")
            return later.result(), os.path.exists(os.environ["MESON_SANDBOX"] + "/results")
    """
    assert load(tmp_path, text).submit().result == (3_000_000, False)


@pytest.fixture
def limits_memory(tmp_path, monkeypatch):
    cluster = Cluster(tmp_path, "dev", "--http", "ADDRESS", "--data", "data", "--enforce-memory")
    monkeypatch.setenv("MESON_URL", cluster.url)
    try:
        cluster.wait()
        yield
    finally:
        cluster.stop()


def test_timeout_and_memory_have_exception_types(tmp_path, limits_memory):
    text = """
        @step(retries=0)
        def use(megabytes, seconds):
            data = b"x" * (megabytes << 20)
            time.sleep(seconds)
            return len(data) >> 20

        @workflow(dynamic=True)
        def flow():
            try:
                use.with_options(timeout="300ms")(0, 30)
            except meson.StepTimeout:
                note("timeout")
            for memory, seconds in [(64, 30), (512, 0)]:
                try:
                    return use.with_options(resources={"mem": f"{memory}m"})(200, seconds)
                except meson.StepOutOfMemory:
                    note(memory)
    """
    assert (load(tmp_path, text).submit().result, noted(tmp_path)) == (200, ["timeout", "64"])


def test_result_beyond_the_memory_names_futures(tmp_path, limits_memory):
    text = """
        @step(resources={"mem": "1g"})
        def large():
            return b"x" * (100 << 20)

        @workflow(dynamic=True, resources={"mem": "80m"})
        def flow():
            data = large()
            time.sleep(30)
    """
    with pytest.raises(meson.RunFailed, match="pass large results on as futures"):
        load(tmp_path, text).submit().wait(show=False)


def test_cached_call_follows_its_code_and_arguments(project):
    text = """
        from meson import step, workflow

        @step(cache=True)
        def prepare(n):
            return n + {}

        @step
        def fit(n):
            return n * {}

        @workflow(dynamic=True)
        def cached_calls(last: int):
            return [fit(prepare(n)) for n in (1, last)]

        if __name__ == "__main__":
            run = cached_calls.submit(last={})
            print(run.result, *[row["state"] for row in run["prepare"].rows()])
    """
    for numbers, expected in [
        ((0, 1, 2), "[1, 2] succeeded succeeded"),
        ((0, 2, 3), "[2, 6] memoized succeeded"),
        ((1, 2, 3), "[4, 8] succeeded succeeded"),
    ]:
        project.write({"flow.py": text.format(*numbers)})
        assert project.run("python", "flow.py") == expected


def test_steps_of_notebooks_and_modules_keep_options(project):
    project.write({"tools.py": "import meson\n@meson.step\ndef one():\n    return 1\nALL = {'one': one}"})
    cells = """
        import os
        word = "set"
        @step(env={"WORD": word})
        def read():
            return os.environ["WORD"]
        # %%
        @workflow(dynamic=True)
        def flow():
            import tools
            return read(), tools.ALL["one"]()
        print(flow.submit().result)
    """
    assert project.run(*project.notebook(cells)) == "('set', 1)"


def test_result_of_batches_has_items(result):
    text = """
        @step
        def export():
            Path(FOLDER, "rows.txt").write_text("a\\nb\\nc\\n")
            return Path(FOLDER, "rows.txt")

        @workflow(dynamic=True)
        def flow():
            parts = meson.batches(export(), 2)
            return parts[len(parts) - 1].read_text() if parts else None
    """
    assert result(text) == "c\n"
