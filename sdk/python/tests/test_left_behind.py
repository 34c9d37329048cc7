"""What only the submitting process has: its files, its arguments, its variables and the state of its libraries."""

import pytest

_FLOW = """
    @meson.workflow
    def flow():
        return read()

    if __name__ == "__main__":
        {before}
        print(flow.submit().result)
"""


def script(project, code, before="pass"):
    project.write(
        {"flow.py": f"\n    import argparse, meson, os, pathlib, random\n{code}{_FLOW.format(before=before)}"}
    )


_DATA = """
    DATA = (pathlib.Path(__file__).parent / "data").resolve()

    @meson.step(files={files})
    def read():
        {body}
"""
_LIST = 'return [file.name for file in DATA.glob("*.csv")]'
_WRITE = 'DATA.mkdir(exist_ok=True); (DATA / "b.csv").touch()'


@pytest.mark.parametrize(
    ("body", "files", "code", "message"),
    [
        (_LIST, [], 1, "has looked for data of your project, which steps do not get"),
        ('return os.path.exists("data/a.csv")', [], 1, "has looked for data"),
        ('return os.path.exists(".env")', [], 0, ""),
        (_LIST, ["data"], 0, ""),
        ('return str(pathlib.Path("/tmp") / "data"), DATA.name', [], 0, ""),
        (f"{_WRITE}; return DATA", [], 0, ""),
        (_WRITE, [], 0, "has written data, which is deleted"),
    ],
)
def test_step_fails_only_if_it_misses_a_file_of_the_project(project, body, files, code, message):
    project.write({"data/a.csv": "", ".env": ""})
    script(project, _DATA.format(files=files, body=body))
    done = project.start("python", "flow.py")
    assert (done.returncode, "Warning" in done.stderr) == (code, bool(message) and not code), done.stderr
    assert message in done.stderr


@pytest.mark.parametrize(
    ("before", "body", "is_refused"),
    [
        ("random.seed(0)", "random.random()", True),
        ("random.seed(0)", "random.seed(1); random.random()", False),
        ("random.seed(0)", "random.Random(1).random()", False),
        ("np.random.seed(0)", "np.mean([1])", False),
        ("if False: random.seed(0)", "random.random()", False),
        ("np.seterr(all='raise')", "np.log(0)", True),
        ("np.seterr(all='ignore')", "np.log(0)", False),
        ("np.seterr(all='raise')", "pass", False),
    ],
)
def test_setting_below_main_is_refused_if_a_step_needs_it(project, before, body, is_refused):
    script(project, f"    import numpy as np\n    @meson.step\n    def read():\n        {body}\n", before)
    flow = project.folder / "flow.py"
    flow.write_text(flow.read_text().replace("print(flow.submit().result)", "flow.definition(); random.seed(2)"))
    done = project.start("python", "flow.py")
    assert (done.returncode, bool(done.stderr)) == (is_refused, is_refused), done.stderr
    assert ("move it into the step" in done.stderr) == is_refused


def test_steps_get_the_settings_of_a_notebook(project):
    cells = """
        import random, numpy as np
        SEED = 3
        random.seed(1)
        # %%
        random.seed(SEED)
        np.seterr(divide="raise")
        np.seterr(over="ignore")
        if False:
            random.seed(2)
        # %%
        @step
        def read():
            return random.random(), np.geterr()["divide"]

        print(workflow(name="settings")(lambda: read()).submit().result == read())
    """
    assert project.run(*project.notebook(cells)) == "True"


def test_global_from_the_command_line_is_refused(project):
    code = """
    parser = argparse.ArgumentParser()
    parser.add_argument("--rate", default="1")
    arguments = parser.parse_args()

    @meson.step
    def read():
        return arguments.rate
    """
    script(project, code)
    assert project.run("python", "flow.py") == "1"
    assert "`arguments` of flow.py:6" in project.error("python", "flow.py", "--rate", "5")


def test_cached_step_runs_again_for_another_variable(project):
    code = """
    RATE = os.environ.get("RATE", "1")

    @meson.step(cache=True)
    def read():
        return RATE
    """
    script(project, code)
    assert project.run("python", "flow.py") == "1"
    assert project.run("python", "flow.py", RATE="2") == "2"
