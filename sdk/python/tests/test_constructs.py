"""Carried values, cleanup steps, conditions, inner workflows, and workflows in Python on the command line."""

import json
import os

import pytest

from meson import MesonError, repeat, step, workflow

_STEPS = """
        @step
        def add(a, b=1):
            return a + b

        @step
        def pair(a):
            return {"a": a, "b": 10 * a}
"""


def test_repeat_carries_the_variables_that_it_assigns(project):
    result = project.compare(f"""{_STEPS}
        @workflow
        def flow():
            count, state, start = 0, pair(1), add(5)
            with repeat() as loop:
                count = add(count)
                state = pair(add(state["a"], start))
                history = loop.carry([])
                longer = add(history, [count])
                loop.next(history, longer)
                loop.until((count >= 3) & ~(state["b"] == 0))
            return [count, state, longer]
    """)
    assert result == "[3, {'a': 19, 'b': 190}, [1, 2, 3]]"


@step
def add(a, b=1):
    return a + b


def growing_list():
    history = []
    with repeat() as loop:
        history.append(add(history, [1]))
        loop.until(loop.round > 3)


def no_next_value():
    with repeat() as loop:
        loop.until(add(loop.carry(0)) > 3)


@pytest.mark.parametrize("function", [growing_list, no_next_value])
def test_state_that_a_loop_would_forget_is_refused(function):
    with pytest.raises(MesonError, match=r"test_constructs.py:\d+.*loop.carry\(first\)"):
        workflow(function).local()


def test_cleanup_step_runs_after_success_failure_and_cancel(project):
    project.write(
        {
            "flow.py": """
        import pathlib, time
        from meson import RunFailed, step, workflow

        @step(retries=0)
        def train(mode, folder):
            pathlib.Path(folder, f"started-{mode}").touch()
            time.sleep(600 if mode == "cancel" else 0)
            return 1 / (mode != "fail")

        @step(cleanup=True, retries=0)
        def release(mode, folder, model):
            with open(f"{folder}/released", "a") as file:
                print(mode, model, end=",", file=file)
            raise RuntimeError("this changes nothing")

        @workflow
        def flow(mode, folder=str(pathlib.Path.cwd())):
            release(mode, folder, train(mode, folder))

        if __name__ == "__main__":
            flow.local(mode="local")
            try:
                flow.local(mode="fail")
            except ZeroDivisionError:
                pass
            states = []
            for mode in ["succeed", "fail", "cancel"]:
                run = flow.submit(mode=mode)
                while mode == "cancel" and not pathlib.Path("started-cancel").exists():
                    time.sleep(0.05)
                if mode == "cancel":
                    run.cancel()
                try:
                    run.wait(show=False)
                except RunFailed:
                    pass
                states.append(run.state)
            print(*states, open("released").read())
    """
        }
    )
    released = "local 1.0,fail None,succeed 1.0,fail None,cancel None,"
    assert project.run("python", "flow.py") == f"succeeded failed cancelled {released}"


def test_workflow_is_a_step_with_a_result(project):
    result = project.compare(f"""{_STEPS}
        @step
        def is_recent(time):
            import datetime
            return abs(datetime.datetime.now(datetime.timezone.utc) - time) < datetime.timedelta(hours=1)

        @workflow
        def inner(start: int, step: int = None):
            return [add(start), step]

        @workflow
        def flow():
            with for_each(start=[1, 2]) as start:
                first, second = inner(start)
            return [inner(add(0), 7), is_recent(meson.scheduled_at())]
    """)
    assert result == "[[2, 7], True]"


_PIPELINE = {
    "data.csv": "a,b",
    "pipeline.py": """
        from pathlib import Path
        import meson
        print("a print does not disturb the output")

        @meson.step
        def count(data, names, note):
            return [data.read_text(), names, note]

        @meson.workflow(name="from-the-command-line")
        def flow(data: Path, names: list[str] = [], note=None):
            counted = count(data, names, note)
            meson.command(meson.text("echo said=\\\\\\"", counted[0], '\\\\" > $MESON_OUTPUT'), outputs=["said"])

        @meson.workflow
        def other(): ...

        if __name__ == "__main__":
            raise SystemExit("mesonctl does not run this")
    """,
}


def test_mesonctl_runs_checks_and_deploys_python(project):
    def outputs(*command):
        done = project.start("mesonctl", *command, "-p", "data=@data.csv", "-p", "names=a,b", "--wait", "--json")
        assert done.returncode == 0, done.stdout + done.stderr
        return [step["outputs"] for step in json.loads(done.stdout)["steps"]]

    project.write(_PIPELINE)
    assert "write pipeline.py:flow or pipeline.py:other" in project.error("mesonctl", "run", "pipeline.py")
    assert "command" in project.run("mesonctl", "check", "pipeline.py:flow")
    assert outputs("run", "pipeline.py:flow") == [{"result": ["a,b", ["a", "b"], None]}, {"said": "a,b"}]
    assert "cannot pass dta.csv as data" in project.error("mesonctl", "run", "pipeline.py:flow", "-p", "data=@dta.csv")
    assert "@1 deployed" in project.run("mesonctl", "deploy", "pipeline.py:flow")
    assert outputs("run", "from-the-command-line", "-p", "note=@ada")[0] == {"result": ["a,b", ["a", "b"], "@ada"]}


def test_text_for_bash_runs_in_bash_until_a_failure(project):
    text = r"""
        count = command("#!/usr/bin/env bash\n((half = 10 / 2))\necho half=$half\nfalse\necho later")
        workflow(name = "bash", flow = count)
    """
    project.write({"w.star": text})
    run = json.loads(project.start("mesonctl", "run", "w.star", "--wait", "--json").stdout)
    log = project.start("mesonctl", "logs", run["id"], "count").stdout
    assert (run["state"], sorted(log.splitlines())) == ("failed", ["half=5", "meson: exit status 1"])


def test_graph_reads_a_field_of_a_dynamic_workflow(project):
    flow = """
        from typing import NamedTuple
        import meson

        class Split(NamedTuple):
            train: int
            test: int

        @meson.workflow(dynamic=True)
        def split() -> Split:
            return Split(8, 2)

        @meson.step
        def double(rows):
            return 2 * rows

        @meson.workflow
        def flow():
            return double(split().test)

        if __name__ == "__main__":
            print(flow.local().result, flow.submit().result)
    """
    project.write({"flow.py": flow})
    assert project.run("python", "flow.py") == "4 4"


def test_check_names_the_lines_that_an_upgrade_affects(project):
    python = """\
        import meson

        @meson.step
        def load(): ...

        @meson.workflow
        def flow():
            load()
            meson.command("false; true", name="shell", retries=0)
            meson.command("true", retries=2)
    """
    language = """\
        load_rows = command("true")
        shell = command("false; true", retries = 0)
        workflow(name = "w", flow = load_rows >> shell >> command("true", name = "same", retries = 2))
    """
    project.write({"flow.py": python, "w.star": language})
    for file, first, line in [("flow.py", "load", 8), ("w.star", "load_rows", 1)]:
        assert project.start("mesonctl", "check", "--upgrade", file).stdout.splitlines() == [
            f"{file}:{line}: {first} is not retried after its own error; to retry it, add retries=2",
            f"{file}:{line + 1}: shell stops at its first failed command; add `|| true` where a failure is expected",
        ]
    project.write({"flow.py": python.replace("@meson.workflow", "@meson.workflow(dynamic=True)")})
    assert project.run("mesonctl", "check", "--upgrade", "flow.py").startswith("flow.py:6: workflow is dynamic")


def test_folder_with_gigabytes_is_refused_in_both_front_ends(project):
    project.write(
        {
            "data/big.bin": "",
            "flow.star": 'workflow(name = "a", flow = command("ls", name = "a", files = ["data"]))',
            "flow.py": "import meson\n@meson.workflow\ndef flow():\n    meson.command('ls', files=['data'])\n",
        }
    )
    os.truncate(project.folder / "data/big.bin", 5 << 30)
    for file, line in [("flow.star", 1), ("flow.py", 4)]:
        error = project.error("mesonctl", "check", file)
        assert f"{file}:{line}" in error and "too large" in error and "pass data" in error


def test_language_reads_folders_links_and_files_from_windows(project):
    flow = 'workflow(name = "a", flow = command("cat conf/* link", name = "a", files = ["conf", "link"]))'
    project.write({"conf/a": "1", "b": "2", "flow.star": flow.encode("utf-8-sig")})
    (project.folder / "link").symlink_to("b")
    assert project.run("mesonctl", "step", "flow.star", "a") == "12"
