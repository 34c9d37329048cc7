"""A step is an ordinary function."""

import pytest


def test_decorators_closures_and_stars_work(project):
    result = project.compare("""
        import functools, statistics, sys

        def with_connection(function):
            @functools.wraps(function)
            def wrapper(*positional, **named):
                return function("db", *positional, **named)
            return wrapper

        def doubled(function):
            def wrapper(value):
                return 2 * function(value)
            return wrapper

        @step
        @with_connection
        def query(connection, table):
            return f"{connection}.{table}"

        @step
        @doubled
        def one(value):
            return value

        @step
        def gather(first, *rest, shape=(1, 2), **named):
            return [first, rest, type(shape).__name__, named]

        @step
        async def later():
            return [item async for item in numbers()]

        async def numbers():
            yield 1

        @step
        def each():
            yield from "ab"

        @step
        def leave():
            sys.exit(len(sys.argv) - 1)

        power = step(functools.partial(pow, exp=2))
        add = step(lambda a, b: a + b)

        @workflow
        def flow(shape=0):
            with for_each(item=[1]) as item:
                stars = gather(item, 2, 3, z=1, a=2)
            median = step(statistics.median)([1, 2, 9])
            return [query("users"), one(4), stars, later(), each(), leave(), power(3), add(1, 2), median]
    """)
    stars = "[[1, (2, 3), 'tuple', {'z': 1, 'a': 2}]]"
    assert result == f"['db.users', 8, {stars}, [1], ['a', 'b'], None, 9, 3, 2]"


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_process_pool_can_run_a_step(project, method):
    code = f"""
        import multiprocessing

        @step
        def square(number):
            return number * number

        @step
        def total():
            with multiprocessing.get_context({method!r}).Pool(1) as pool:
                return sum(pool.map(square, range(4)))

        @workflow
        def flow():
            return total()
    """
    assert project.compare(code) == "14"


def test_timeout_runs_finally_and_keeps_prints(project):
    project.write(
        {
            "flow.py": """
        import time
        from meson import step, workflow

        @step(timeout="5s")
        def train():
            try:
                print("epoch 1")
                time.sleep(600)
            finally:
                print("released")

        @workflow
        def flow():
            train()
    """
        }
    )
    log = project.error("mesonctl", "step", "flow.py", "train")
    assert "epoch 1\nreleased\nmeson: the step ran longer than its timeout of 5s\n" in log


def test_reason_is_the_exception_with_the_name_of_the_file(project):
    project.write(
        {
            "flow.py": """
        import atexit, pathlib, sys
        from meson import step, workflow

        @step(retries=0)
        def fit():
            atexit.register(print, "tracker: synced", file=sys.stderr)
            (pathlib.Path(__file__).parent / "settings.yaml").read_text()

        @workflow
        def flow():
            fit()
    """
        }
    )
    reason = "flow.py:8: FileNotFoundError: [Errno 2] No such file or directory: 'settings.yaml'"
    assert reason in project.error("mesonctl", "run", "flow.py", "--wait")


@pytest.mark.parametrize("change", ["RATE = 0.5", "SETTINGS['rate'] = 0.5", "set_rate()"])
def test_global_that_agents_would_not_see_is_refused(project, change):
    project.write(
        {
            "flow.py": f"""
        from meson import step, workflow
        RATE = 0.1
        SETTINGS = dict(rate=0.1)

        def set_rate():
            global RATE
            RATE = 0.5

        @step
        def fit():
            return RATE + SETTINGS["rate"]

        @workflow
        def flow():
            fit()

        if __name__ == "__main__":
            {change}
            flow.submit()
    """
        }
    )
    assert "the steps would not see its value; pass it as an argument" in project.error("python", "flow.py")


def test_step_sees_the_shell_of_its_run_and_the_definition_does_not(project):
    project.write(
        {
            "flow.py": """
        import json, os, sys
        from meson import gang, step, workflow

        @step(gang=gang(2), resources={"cpus": 0.1})
        def world():
            return [sys.prefix, os.environ["HOME"], os.environ["FLAVOR"], os.environ["MESON_GANG_HOSTS"]]

        @workflow
        def flow():
            return world()

        if __name__ == "__main__":
            first = flow.with_options(name="flow").submit()
            os.environ["FLAVOR"] = "bitter"
            second = flow.submit()
            assert "bitter" not in json.dumps(flow.definition())
            assert first.result == [sys.prefix, os.getcwd(), "sweet", "127.0.0.1,127.0.0.1"], first.result
            print(second.result[2])
    """
        }
    )
    python = project.folder / "other/bin/python"
    project.run("python", "-m", "venv", "--without-pip", "other")
    assert project.run(str(python), "flow.py", FLAVOR="sweet", HOME=str(project.folder)) == "bitter"


def test_notebook_steps_use_its_classes_constants_and_decorators(project):
    command = project.notebook("""
        import enum, functools, logging, re
        from dataclasses import dataclass
        from pathlib import Path
        # %%
        class Kind(enum.Enum):
            A = 1

        @dataclass
        class Settings:
            kind: Kind
            depth: int = 1
        # %%
        class Net:
            size = 1
            def __call__(self, x):
                return 0
        # %%
        class Net:
            size = 1
            def __call__(self, x):
                return x * self.size
        # %%
        Net.size = 3
        net, log, WORD, DATA, LIMIT = Net(), logging.getLogger("a"), re.compile("a+"), Path("data"), 2
        net.seen = {1, 2}
        # %%
        def scaler(factor):
            return lambda x: x * factor
        tenfold = scaler(10)

        def percent(function):
            @functools.wraps(function)
            def wrapper(*positional, **named):
                return function(*positional, **named) * 100
            return wrapper
        # %%
        @step(retries=LIMIT)
        @percent
        def fit(settings, limit=LIMIT):
            log.info(DATA / "a")
            return tenfold(net(settings.depth)) + len(WORD.findall("aba")) + len(net.seen) + limit

        @step
        def wrap(value):
            return Settings(Kind.A, value)
        LIMIT = 7
        # %%
        @workflow
        def flow(settings):
            return wrap(fit(settings))
        # %%
        settings = Settings(Kind.A, 2)
        assert flow.local(settings=settings).result == flow.submit(settings=settings).result == Settings(Kind.A, 6600)
    """)
    project.run(*command)


def test_notebook_value_that_cannot_travel_is_refused(project):
    command = project.notebook("""
        import threading
        lock = threading.Lock()
        @step
        def fit():
            return lock.locked()
        workflow(name="flow")(lambda: fit()).submit()
    """)
    assert "it uses `lock` of the notebook, a value of type lock that cannot leave" in project.error(*command)


@pytest.mark.parametrize("body", ["size = n; size += 1", "n *= 2", "global size; size += 1"])
def test_increased_name_counts_only_if_it_is_global(project, body):
    def digests(size):
        flow = f"""
            from meson import step, workflow
            size = {size}
            @step
            def grow(n):
                {body}
            @workflow
            def grown():
                grow(1)
            if __name__ == "__main__":
                n = 3
                print(grown.compile().code)
        """
        project.write({"flow.py": flow})
        return project.run("python", "flow.py")

    assert (digests(1) != digests(20)) == ("global" in body)
