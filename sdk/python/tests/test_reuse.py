"""What a step sees in a forked or warm process. crates/executor/tests/it/reuse.rs has limits, owners and failures."""

from __future__ import annotations

import ast
import json
import textwrap
from typing import Any

import pytest
from project import Project

from meson import MesonError, command, gang, step, workflow

# An installed package that counts its imports.
LIBRARY = """
import os, random, sys
with open(os.environ["IMPORTS"], "a") as file:
    file.write("x")
THREADS = os.environ.get("THREADS")
START = os.getcwd()
own, fixed = random.Random(), random.Random(1)
state = []
print("the library is loaded", file=sys.stderr)
"""


def sweep(project: Project, code: str, library: str | None = LIBRARY, last: str = "fit.map") -> Any:
    """Returns the results of `fit` for three items, one after the other."""
    flow = f"@workflow\ndef flow():\n    return {last}([0, 1, 2], max_parallel=1)\n"
    main = "if __name__ == '__main__':\n    run = flow.submit()\n    print((run.result, run.id))\n"
    project.write({"flow.py": f"import os\nfrom meson import step, workflow\n{textwrap.dedent(code)}\n{flow}{main}"})
    project.write({"site-packages/library.py": library} if library else {})
    printed = project.run("python", "flow.py", path=["site-packages"], IMPORTS=str(project.folder / "imports"))
    results, project.run_id = ast.literal_eval(printed)
    return results


def imports(project: Project) -> int:
    return len((project.folder / "imports").read_text())


def test_forks_share_the_import_and_nothing_else(project: Project) -> None:
    code = """
        import random
        calls = []
        @step
        def fit(n):
            import library, numpy.random
            calls.append(n), library.state.append(n)
            seen = calls, library.state, os.environ.get("LEFT"), os.path.exists("left"), library.START == os.getcwd()
            os.environ["LEFT"] = "1"
            open("left", "w").close()
            numbers = random.random(), library.own.random(), numpy.random.rand(), os.getpid()
            product = float((numpy.eye(300) @ numpy.eye(300)).sum())
            return os.environ["MESON_START"], seen, numbers, library.fixed.random(), product
    """
    starts, seen, numbers, fixed, sums = zip(*sweep(project, code))
    assert set(starts) == {"forked"} and imports(project) == 1
    assert list(seen) == [([n], [n], None, False, True) for n in range(3)]
    assert all(len(set(column)) == 3 for column in zip(*numbers))
    assert len(set(fixed)) == 1 and set(sums) == {300}
    log = project.start("mesonctl", "logs", project.run_id, "fit", "--iteration", "2", "--stream", "stderr")
    assert "the library is loaded" in log.stdout


@pytest.mark.parametrize(
    ("decorator", "line", "start"),
    [("step", "os.environ['THREADS'] = str(n)", "forked"), ("step(cold=True, env={'THREADS': 7})", "n = 7", "cold")],
)
def test_variables_reach_the_import(project: Project, decorator: str, line: str, start: str) -> None:
    code = f"@{decorator}\ndef fit(n):\n    {line}\n    import library\n"
    code += "    return library.THREADS == str(n), os.environ['MESON_START']"
    assert sweep(project, code) == [(True, start)] * 3
    assert imports(project) == 3


def test_warm_processes_share_the_import_but_no_random_numbers(project: Project) -> None:
    code = """
        import random
        @step(warm=True)
        def fit(n):
            import library, numpy.random
            library.state.append(n)
            numbers = random.random(), library.own.random(), numpy.random.rand(), os.getpid()
            return os.environ["MESON_START"], library.state, library.START == os.getcwd(), numbers
    """
    # Other code needs another warm process.
    first, second = sweep(project, code), sweep(project, f"{code}    # edited", None)
    assert imports(project) == 1
    for results in (first, second):
        assert [it[:3] for it in results] == [("warm", [0, 1, 2][: n + 1], True) for n in range(3)]
    assert all(one != other for one, other in zip(first[0][3], second[0][3]))


@pytest.mark.parametrize("warm", [False, True])
def test_module_of_an_argument_sets_variables_before_the_import(project: Project, warm: bool) -> None:
    project.write({"models.py": "import os\nos.environ['THREADS'] = '5'\nclass Model:\n    pass\n"})
    code = f"""
        @step
        def create():
            from models import Model
            return Model()
        @step(warm={warm})
        def fit(n, model):
            import library
            return library.THREADS
    """
    assert sweep(project, code, last="fit.partial(model=create()).map") == ["5"] * 3


@pytest.mark.parametrize(
    "library",
    [
        "import threading, time\nt = threading.Thread(target=time.sleep, args=[99], daemon=True)\nt.start()\n"
        "def works(): return t.is_alive()",
        "file = open(__file__, 'rb', buffering=0)\ndef works(): return file.read(4) == b'file'",
        "import mmap\nm = mmap.mmap(-1, 1)\ndef works():\n    m[0] += 1\n    return m[0] == 1",
        "import os\nTASK = os.getenv('MESON_TASK')\ndef works(): return TASK == os.environ['MESON_TASK']",
        "import random\nrandom.seed(1)\ndef works(): return random.random() == random.Random(1).random()",
    ],
    ids=["thread", "file", "memory", "variable", "seed"],
)
def test_each_attempt_imports_a_library_that_cannot_fork(project: Project, library: str) -> None:
    code = "@step(retries=0)\ndef fit(n):\n    import library\n    return library.works()"
    assert sweep(project, code, library) == [True] * 3


@pytest.mark.parametrize("warm", [False, True])
def test_changed_package_is_imported_again(project: Project, warm: bool) -> None:
    code = f"@step(warm={warm})\ndef fit(n):\n    import library\n    return library.VERSION"
    assert sweep(project, code, "VERSION = 1") == [1] * 3
    assert sweep(project, code, "VERSION = 22") == [22] * 3


def test_warm_fork_notices_a_change_after_the_import_of_its_template(project: Project) -> None:
    code = """
        @step
        def edit():
            import library
            with open(library.__file__, "w") as file:
                file.write("VERSION = 22")
            return 0
        @step(warm=True)
        def fit(n, edited):
            import library
            return library.VERSION
    """
    last = "fit.partial(edited=0 if os.path.exists(os.environ['IMPORTS']) else edit()).map"
    sweep(project, code, "VERSION = 1", last)
    project.write({"imports": ""})
    assert sweep(project, code, None, last) == [22] * 3


def test_table_has_the_library_of_a_cold_start(project: Project) -> None:
    steps = """
        def create():
            import pandas
            return pandas.DataFrame({"a": [1]})
        def kind(table):
            import polars
            assert type(table).__module__.startswith("pandas"), type(table)
    """
    flow = """
        create = python(call = "steps.py:create", outputs = ["table"])
        kind = python(call = "steps.py:kind", inputs = {"table": create.table}, retries = 0)
        workflow(name = "tables", flow = create >> kind)
    """
    project.write({"steps.py": steps, "flow.star": flow})
    project.run("mesonctl", "run", "flow.star", "--wait")


def test_forked_script_ends_like_a_new_interpreter(project: Project) -> None:
    script = """
        import atexit, os, sys, threading, time
        assert (__name__, os.environ["MESON_START"], sys.argv[0]) == ("__main__", "forked", "train.py")
        assert sys.stdin.read() == "" and sys.path[0] == os.getcwd() == os.path.dirname(__file__)
        def write():
            with open(os.environ["MESON_OUTPUT"], "a") as file:
                file.write("done=1\\n")
        if sys.argv[1] == "file":
            file = open(os.environ["MESON_OUTPUT"], "a")
            file.write("done=1\\n")
        elif sys.argv[1] == "atexit":
            atexit.register(write)
        else:
            threading.Timer(0.1, write).start()
    """
    flow = """
        train = python("train.py", args = ["${{ how }}"], outputs = ["done"], retries = 0)
        workflow(name = "script", flow = for_each(over = {"how": ["file", "atexit", "thread"]}, do = train))
    """
    project.write({"train.py": script, "flow.star": flow})
    project.run("mesonctl", "run", "flow.star", "--wait")


def test_warm_step_keeps_its_model_but_no_files(project: Project) -> None:
    code = """
        import functools
        from pathlib import Path
        @step
        def train(word):
            Path("model").write_text(word)
            return Path("model")
        @functools.cache
        def load(path):
            return path.read_text()
        @step(warm=True)
        def fit(n, models):
            seen = load(models[n // 2]), models[0].read_text(), os.listdir("."), load.cache_info().misses
            models[0].write_text("z")
            Path("result").write_text(str(n))
            return seen[:2], "result" in seen[2], seen[3], os.environ["MESON_ITERATION"], Path("result")
        @step
        def read(results):
            return [[*it[:-1], it[-1].read_text()] for it in results]
        def both(items, **options):
            return read(fit.partial(models=train.map(["a", "b"])).map(items, **options))
    """
    assert sweep(project, code, last="both") == [
        [("a", "a"), False, 1, "0", "0"],
        [("a", "a"), False, 1, "1", "1"],
        [("b", "a"), False, 2, "2", "2"],
    ]


@pytest.mark.parametrize("warm", [False, True])
def test_large_array_is_shared_but_protected(project: Project, warm: bool) -> None:
    code = f"""
        @step
        def create():
            import numpy
            return numpy.zeros(1 << 18)
        @step(warm={warm}, retries=0)
        def fit(n, array):
            import glob
            array += 1
            (file,) = glob.glob(os.environ["MESON_SANDBOX"] + "/in/*/*.npy")
            return float(array[0]), os.access(file, os.W_OK), os.environ["MESON_START"]
    """
    results = sweep(project, code, last="fit.partial(array=create()).map")
    assert results == [(1.0, False, "warm" if warm else "forked")] * 3


def test_warm_is_refused_where_it_cannot_work() -> None:
    with pytest.raises(MesonError, match="either `warm` or `cold`"):
        step(warm=True, cold=True)(print)
    with pytest.raises(MesonError, match="a gang cannot be warm"):
        step(warm=True, gang=gang(2))(print)
    with pytest.raises(MesonError, match="only a function with @step"):
        workflow(name="shell")(lambda: command("true", warm=True)).definition()


def test_warm_step_sees_a_change_of_external_data(project: Project) -> None:
    code = """
        import functools
        from pathlib import Path
        from meson import external, step, workflow
        @functools.cache
        def load(path):
            return path.read_text()
        @step(warm=True)
        def score(model):
            return load(model)
        @workflow
        def flow(url: str):
            return score(external(url))
        if __name__ == "__main__":
            for text in ("1", "22", "333"):
                Path("model").write_text(text)
                print(flow.submit(url=str(Path("model").resolve())).result, end=" ")
    """
    project.write({"flow.py": code})
    assert project.run("python", "flow.py").split() == ["1", "22", "333"]


def test_forks_compile_a_module_once_for_each_content(project):
    project.write({"helper.py": "def where():\n    return where.__code__.co_filename\n"})
    code = """
        @step
        def fit(n):
            import sys
            compiled = []
            sys.addaudithook(lambda event, it: event == "compile" and compiled.append(os.path.basename(str(it[1]))))
            with open("written.py", "w") as file:
                file.write(f"N = {n}")
            import helper, importlib
            importlib.invalidate_caches()
            written = importlib.import_module("written")
            return "helper.py" in compiled, helper.where() == os.path.abspath("helper.py"), written.N
    """
    assert sweep(project, code) == [(True, True, 0), (False, True, 1), (False, True, 2)]


@pytest.mark.parametrize("warm", [False, True])
def test_writes_after_quiet_attempts_are_noticed_and_undone(project: Project, warm: bool) -> None:
    code = f"""
        import meson
        from pathlib import Path
        @step(warm={warm})
        def fit(action):
            root, source = Path(os.environ["MESON_SANDBOX"]), Path("flow.py")
            files = [it for it in root.rglob("*") if it.is_file() and it.name != "values"]
            seen = sorted((str(it.relative_to(root)), it.stat().st_mode, it.read_text()[:9]) for it in files)
            if action == "edit":
                before = source.stat()
                source.write_text(source.read_text().upper())
                os.utime(source, ns=(before.st_atime_ns, before.st_mtime_ns))
            elif action == "metric":
                Path(os.environ["MESON_METRICS"]).write_text("1 loss 0.25\\n")
            elif action:
                (root / action).write_text("x" * 2**21)
            return seen
        def all_actions(items, **options):
            actions = ["metric", "work/large", "training/checkpoint/a", "in/a", "out/a", "progress", "edit", ""]
            return fit.map(["", *(it for action in actions for it in ("", "", action))], **options)
    """
    first, *later = sweep(project, code, last="all_actions")
    # A warm process keeps its report, whose old entries the executor overwrites.
    again = [(name, mode, "\0" * 9 if warm and name == "reads" else text) for name, mode, text in first]
    assert later == [again] * 24

    def shown(command: str, *options: str) -> str:
        done = project.start("mesonctl", command, project.run_id, *options)
        return done.stdout + done.stderr

    assert "0.25" in shown("metrics")
    assert "has written: large (2.0 MiB);" in shown("logs", "fit", "--iteration=6")
    assert "never committed its checkpoint" in shown("logs", "fit", "--iteration=9")


def test_forks_find_the_entry_points_that_a_new_process_finds(project: Project) -> None:
    info = "site-packages/library-1.dist-info"
    project.write({f"{info}/METADATA": "Name: library", f"{info}/entry_points.txt": "[trial]\nfirst = library"})
    code = """
        @step(retries=0)
        def fit(n):
            import library
            import sys
            opened = []
            if n:
                folder = f"{['.', os.path.dirname(library.__file__)][n - 1]}/late-1.dist-info"
                os.mkdir(folder)
                with open(f"{folder}/entry_points.txt", "w") as file:
                    print("[trial]", f"late{n} = library", sep=os.linesep, file=file)
            sys.addaudithook(lambda event, it: event == "open" and opened.append(str(it[0])))
            names = sorted(library.metadata.entry_points(group="trial").names)
            return names, any("entry_points" in it for it in opened)
    """
    found = sweep(project, code, "from importlib import metadata")
    assert list(map(list, found)) == [[["first"], False], [["first", "late1"], True], [["first", "late2"], True]]


def test_loop_with_slow_starts_names_warm(project: Project) -> None:
    flow = """
        import time
        from meson import step, workflow
        time.sleep(0.1)
        @step
        def tiny(n):
            return n
        @workflow
        def slow_starts():
            tiny.map(range(25))
            tiny.with_options(name="kept", warm=True).map(range(25))
        if __name__ == "__main__":
            print(slow_starts.submit().wait().id)
    """
    project.write({"flow.py": textwrap.dedent(flow)})
    waited = project.start("python", "flow.py")
    status = project.start("mesonctl", "status", waited.stdout.strip()).stdout
    for text in (waited.stderr, status, project.start("mesonctl", "profile", "slow_starts").stdout):
        (hint,) = [it for it in text.splitlines() if "`warm=True`" in it]
        assert "tiny" in hint and "new processes take about" in hint


def test_tiny_warm_attempts_use_one_core_at_most(project: Project) -> None:
    flow = """
        import time
        from meson import step, workflow
        @step(warm=True)
        def spin(n):
            end = time.thread_time() + 0.001
            while time.thread_time() < end:
                pass
        @workflow
        def one_thread():
            spin.map(range(200))
    """
    project.write({"flow.py": textwrap.dedent(flow)})
    run = project.start("mesonctl", "run", "flow.py", "--wait").stdout.split()[0]
    for name in ("one_thread", run):
        (step,) = json.loads(project.start("mesonctl", "profile", name, "--json").stdout)["steps"]
        assert 0 < step["cpu_millis"]["max"] <= 1000
