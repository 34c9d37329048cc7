"""Functions with `@step`, as `meson.call` runs them on an agent."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1] / "src"


def call(folder: Path, target: str, **values: object) -> subprocess.CompletedProcess[str]:
    (folder / "values").write_text(json.dumps({"outputs": ["result"], **values}))
    (folder / "output").write_text("")
    variables = {"MESON_VALUES": "values", "MESON_OUTPUT": "output", "MESON_SANDBOX": str(folder), "MESON_TASK": "t"}
    environment = {**os.environ, **variables, "PYTHONPATH": str(PACKAGE), "PYTHONDONTWRITEBYTECODE": "1"}
    command = [sys.executable, "-m", "meson.call", target]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)


@pytest.mark.parametrize("value", [None, {"result": 1, "more": 2}, [1]])
def test_result_is_stored_as_it_is(tmp_path: Path, value: object) -> None:
    (tmp_path / "steps.py").write_text(f"from meson import step\n@step\ndef fit(part): return {value!r}\n")
    done = call(tmp_path, "steps.py:fit", items={"part": 1})
    assert done.returncode == 0, done.stderr
    assert json.loads((tmp_path / "output").read_text().partition("=")[2]) == value


def test_step_in_a_package_imports_its_neighbors(tmp_path: Path) -> None:
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/tools.py").write_text("ONE = 1\n")
    (tmp_path / "lib/steps.py").write_text(
        "import lib.tools\nfrom .tools import ONE\ndef fit(): return ONE + lib.tools.ONE\n"
    )
    done = call(tmp_path, "lib/steps.py:fit")
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "output").read_text() == "result=2\n"


def test_step_that_imports_its_file_cannot_start_the_workflow_again(tmp_path: Path) -> None:
    (tmp_path / "pipeline.py").write_text(
        "from meson import step, workflow\n@step\ndef fit(): return 1\n@workflow\ndef train(): fit()\ntrain.submit()\n"
    )
    done = call(tmp_path, "pipeline.py:fit")
    assert done.returncode != 0
    assert (
        "pipeline.py:6: cannot submit the workflow train while Meson imports pipeline.py; write it below `if __name__"
        in (done.stderr.splitlines()[-1])
    )
