"""Stored code and pickles can contain the module names of earlier releases. New work cannot."""

import os
import shutil
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import meson

# Each module that release 0.3 or 0.6 had at the top, with a main name in it.
NAMES = """
aliases.promote batch_steps.batches batching.divide.divide batching.join.join batching.kinds.Content
batching.lists.read batching.parquet.divide batching.texts.divide branches.Branches bundle.Bundle call.main
carry.Variables cells.Cells channel.Channel client.Client compiled.Compiled compiler.compile curves.rows
display.display edges.Graph encoding.Pickle environment.main files.read_output flow.for_each fork_safety.Watcher
forks.Template frames.assign functions.Function halving.Search left_behind.mark_files limits.check_nodes
local.LocalRun local_packages.add long.load lowering.nodes members.Members modules.Finder objects.restore
options.cron packages.add parameters.bound pickles.load placeholders.Placeholder preload.plan programs.command
project.Project proxy.is_loopback reach.Reach recording.record results.StepResult returned.chosen runs.Run
sampling.uniform script.output search.add_search shell.Shell steps.Step syntax.parse tables.read targets.Target
templates.template tool.main training.checkpoint uploads.Uploads values.Values warm.main workflows.Workflow
"""

# Release 0.3 wrote this: `pickle.dumps([meson.pickle({1: (2, 3)}), meson.integers, meson.MesonError("no data")], 0)`
PICKLE = (
    b"(lp0\nccopy_reg\n_reconstructor\np1\n(cmeson.encoding\nPickle\np2\nc__builtin__\nobject\np3\nNt"
    b"p4\nRp5\n(dp6\nVvalue\np7\n(dp8\nI1\n(I2\nI3\ntp9\nssbacmeson.sampling\nintegers\np10\nacmeson\nMes"
    b"onError\np11\n(Vno data\np12\ntp13\nRp14\na."
)

LOAD = """
import pickle, sys
marked, function, error = pickle.load(sys.stdin.buffer)
import meson
assert type(marked) is meson.pickle and function is meson.integers and type(error) is meson.MesonError
print(marked.value, error)
"""


def test_modules_of_release_0_3_keep_their_main_names() -> None:
    for path in NAMES.split():
        module, name = path.rsplit(".", 1)
        found = getattr(import_module(f"meson.{module}"), name)
        if name in meson._NAMES:
            assert found is getattr(meson, name), f"{module} was loaded twice"


def test_pickle_of_release_0_3_loads_in_a_new_process() -> None:
    source = Path(meson.__file__).parents[1]
    printed = subprocess.check_output([sys.executable, "-c", LOAD], input=PICKLE, cwd=source)
    assert printed.strip() == b"{1: (2, 3)} no data"


def test_pickle_has_the_bytes_of_release_0_6(tmp_path: Path) -> None:
    """They are a part of cache keys."""
    code = """
import pathlib, sys
from meson._values.pickles import Pickler
class Tree: pass
Pickler(sys.stdout.buffer, lambda path: 0).dump([Tree(), pathlib.Path("x")])
"""
    (tmp_path / "pk.py").write_text(code)
    env = {**os.environ, "PYTHONPATH": str(Path(meson.__file__).parents[1])}
    assert subprocess.check_output([sys.executable, tmp_path / "pk.py"], env=env) == (
        b"\x80\x05\x95C\x00\x00\x00\x00\x00\x00\x00]\x94(\x8c\rmeson.pickles\x94\x8c\x04find\x94\x93\x94\x8c\x02pk\x94\x8c"
        b"\x04Tree\x94\x86\x94R\x94)\x81\x94h\x01\x8c\x05_file\x94\x93\x94K\x00\x85\x94R\x94e."
    )


def test_only_an_agent_runs_an_import_of_an_old_module(tmp_path: Path) -> None:
    shutil.copytree(Path(meson.__file__).parent, tmp_path / "library/meson")
    archive = shutil.make_archive(str(tmp_path / "spark"), "zip", tmp_path / "library")

    def error(library: object, **variables: str) -> str:
        code = "from meson.sampling import uniform; from meson import halving; import meson.encoding"
        env = {**os.environ, "PYTHONPATH": str(library), **variables}
        return subprocess.run([sys.executable, "-c", code], env=env, capture_output=True, text=True).stderr

    assert "write `from meson import integers, log_uniform, uniform`" in error(tmp_path / "library")
    assert error(tmp_path / "library", MESON_LIB="/meson-lib") == error(archive) == ""
    (tmp_path / "library/_meson_observer.py").touch()
    assert error(tmp_path / "library") == ""


@pytest.mark.parametrize(
    ("command", "line"),
    [
        (("check", "flow.py"), "import meson.sampling"),
        (("deploy", "flow.star"), "from meson import sampling"),
        (("run", "--", "python3", "helper.py"), "from meson.sampling import uniform"),
    ],
)
def test_new_work_with_an_old_module_is_refused(project, command, line) -> None:
    flow = "import meson, helper\n@meson.workflow\ndef flow(): meson.step(helper.fit)()"
    language = 'workflow(name = "w", flow = python("script.py", name = "a"))'
    helper = f"from meson import uniform\ndef fit():\n    {line}"
    project.write({"flow.py": flow, "flow.star": language, "script.py": "import helper", "helper.py": helper})
    assert "cannot import meson.sampling in line 3 of helper.py: it is now" in project.error("mesonctl", *command)


def test_unused_file_with_an_old_module_stops_no_command(project) -> None:
    project.write({"train.py": "print('trained')", "attic/old.py": "from meson.sampling import uniform"})
    assert "trained" in project.start("mesonctl", "run", "--", "python3", "train.py").stdout
