"""A label is only shown, and `env` has only the variables of the user."""

import json
import uuid

import pytest

# Format 1 has a setting under each of these names.
_NAMES = (
    "READ_ONLY_INPUTS ONE_LOG WARM COLD UNOBSERVED RESUMES DYNAMIC_FUNCTION IN_IMAGE USED_AGAIN SHELL_WORDS "
    "OPTIONAL_WORDS CATALOG CATALOG_FILES SCHEDULED_AT FOR_GRAPH THREADS"
)
_VARIABLES = {f"MESON_{name}": "1" for name in _NAMES.split()}


@pytest.mark.parametrize("label", ["external", "script", "return", "dynamic", "hive"])
def test_continued_run_reuses_a_step_with_any_label(project, tmp_path_factory, label):
    effects = tmp_path_factory.mktemp("effects") / "lines"
    flow = f'command(argv = ["sh", "-c", "echo once >> {effects}"], name = "a", kind = "{label}")'
    project.write({"w.star": f'workflow(name = "labeled_{uuid.uuid4().hex}", flow = {flow})'})
    for more in ([], ["--from", "last"]):
        project.run("mesonctl", "run", "w.star", "--wait", *more)
    assert effects.read_text() == "once\n"
    (view,) = json.loads(project.start("mesonctl", "--json", "status", "last").stdout)["steps"]
    assert (view["kind"], view["program"]) == (label, "command")


@pytest.mark.parametrize("dynamic", [False, True])
def test_steps_get_variables_with_the_names_of_old_settings(project, dynamic):
    code = f"""
        import os, sys

        @step(kind="return")
        def look(values):
            print("to stderr", file=sys.stderr)
            values.append(1)
            return {{it: os.environ[it] for it in {[*_VARIABLES]}}}

        @workflow(dynamic={dynamic}, defaults={{"env": {_VARIABLES}}})
        def flow():
            look([])
            return [look([]), "last"]
    """
    assert project.compare(code) == str([_VARIABLES, "last"])
