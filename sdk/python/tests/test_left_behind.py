"""What only the submitting process has: its files, its arguments, its variables and the state of its libraries."""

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


def test_data_that_agents_do_not_get_gives_a_warning_with_its_line(project):
    code = """
    DATA = pathlib.Path(__file__).parent / "data"

    @meson.step(files={files})
    def read():
        return [file.name for file in DATA.glob("*.csv")]
    """
    project.write({"data/a.csv": ""})
    script(project, code.format(files=[]))
    assert "flow.py:4: UserWarning: steps do not get data" in project.start("python", "flow.py").stderr
    script(project, code.format(files=["data"]))
    assert project.run("python", "-Werror::UserWarning", "flow.py") == "['a.csv']"


def test_seed_outside_of_the_steps_gives_a_warning(project):
    code = "\n    @meson.step\n    def read():\n        return random.random()\n"
    script(project, code, before="random.seed(0)")
    assert "random.seed() below `if __name__" in project.start("python", "flow.py").stderr
    cells = "    import random\n    random.seed(0)\n    # %%" + code + "    workflow(lambda: read()).compile()"
    done = project.start(*project.notebook(cells))
    assert "random.seed() in the notebook has no effect" in done.stderr, done.stdout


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
