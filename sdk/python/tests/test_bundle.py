"""The files that travel to the agents, and functions from notebooks."""

from __future__ import annotations

import gzip
import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

import pytest
from meson import MesonError, step, workflow

PACKAGE = Path(__file__).parents[1] / "src"

# Prints the functions and the files of a workflow.
_SHOW = """
definition, bundle, *_ = train.compile()
for node in definition["nodes"]:
    if "step" in node["kind"]:
        print(node["kind"]["step"]["kind"]["command"]["function"]["target"])
_ = open("bundle", "wb").write(bundle.pack()[1])
"""


def run(folder: Path, *command: str) -> str:
    environment = {**os.environ, "PYTHONPATH": str(PACKAGE), "PYTHONDONTWRITEBYTECODE": "1"}
    done = subprocess.run([sys.executable, *command], cwd=folder, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def packed(folder: Path) -> tarfile.TarFile:
    return tarfile.open(fileobj=io.BytesIO(gzip.decompress((folder / "bundle").read_bytes())))


def test_bundle_has_the_steps_and_what_they_import(tmp_path: Path) -> None:
    files = {
        "pipeline.py": f"import steps.models\nfrom meson import workflow\n@workflow\ndef train():\n    steps.models.fit()\n{_SHOW}",
        "steps/__init__.py": "",
        "steps/models.py": "import json, meson\nfrom . import tools\n@meson.step(files=['data/a.csv'])\ndef fit(): return tools.one()\n",
        "steps/tools.py": "def one():\n    import helper\n    return 1\n",
        "helper.py": "",
        "unused.py": "",
        "data/a.csv": "1",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert run(tmp_path, "pipeline.py").split() == ["steps/models.py:fit"]
    expected = ["data/a.csv", "helper.py", "steps/__init__.py", "steps/models.py", "steps/tools.py"]
    assert packed(tmp_path).getnames() == expected
    first = (tmp_path / "bundle").read_bytes()
    # Equal files give the same bundle, so it is stored once.
    os.utime(tmp_path / "helper.py", (1, 1))
    run(tmp_path, "-m", "pipeline")
    assert (tmp_path / "bundle").read_bytes() == first


_NOTEBOOK = '''
from meson import step, workflow
import math as m
from fractions import Fraction
from helper import double
LIMIT = {"a": 3}

def square(x):
    """Returns a square."""
    return m.pow(x, 2)

@step(retries=LIMIT["a"], timeout="1h")
def fit(x: int = 3) -> float:
    return double(square(x)) + LIMIT["a"] + float(Fraction(1, 2))

@workflow
def train():
    fit(4)
'''


def test_functions_of_a_notebook_become_a_file(tmp_path: Path) -> None:
    pytest.importorskip("IPython")
    (tmp_path / "helper.py").write_text("def double(x):\n    return 2 * x\n")
    (tmp_path / "cells.py").write_text(
        "from IPython.core.interactiveshell import InteractiveShell\n"
        "shell = InteractiveShell.instance()\n"
        f"for cell in {[_NOTEBOOK, _SHOW]!r}:\n    shell.run_cell(cell, store_history=True).raise_error()\n"
    )
    assert run(tmp_path, "cells.py").split() == ["__notebook__.py:fit"]
    archive = packed(tmp_path)
    assert archive.getnames() == ["__notebook__.py", "helper.py"]
    other = tmp_path / "agent"
    other.mkdir()
    archive.extractall(other)
    assert run(other, "-c", "import __notebook__; print(__notebook__.fit(4))") == "35.5\n"


_SHADOWS = '''
import xml.dom.minidom
from math import pow
from meson import step, workflow

input = object()

@step
def fit(input: str) -> list:
    with open(input) as file:
        return [pow(2, 3), xml.dom.minidom.parse(file).documentElement.tagName]

@workflow
def train():
    fit("a.xml")
'''


def test_notebook_keeps_imports_that_hide_builtins(tmp_path: Path) -> None:
    (tmp_path / "cells.py").write_text(
        "from IPython.core.interactiveshell import InteractiveShell\n"
        "shell = InteractiveShell.instance()\n"
        f"for cell in {[_SHADOWS, _SHOW]!r}:\n    shell.run_cell(cell, store_history=True).raise_error()\n"
    )
    run(tmp_path, "cells.py")
    other = tmp_path / "agent"
    other.mkdir()
    packed(tmp_path).extractall(other)
    (other / "a.xml").write_text("<model/>")
    assert run(other, "-c", "import __notebook__; print(__notebook__.fit('a.xml'))") == "[8.0, 'model']\n"


def test_function_inside_of_another_one_is_refused() -> None:
    @step
    def inner() -> None: ...

    @workflow
    def train() -> None:
        inner()

    with pytest.raises(MesonError, match="move it to the top level of the file"):
        train.definition()


def test_missing_file_is_an_error() -> None:
    import flows

    @workflow
    def train() -> None:
        flows.split.with_options(files=["no.csv"])("a")

    with pytest.raises(MesonError, match=r"the file 'no.csv' of step split in test_bundle.py:\d+.*: No such file"):
        train.definition()


def test_bundle_above_the_limit_names_the_largest_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import flows

    large = Path(flows.__file__).parent / "large.bin"
    large.write_bytes(os.urandom(17 << 20))

    @workflow
    def train() -> None:
        flows.split.with_options(files=["large.bin"])("a")

    try:
        bundle: Any = train.compile().bundle
        with pytest.raises(MesonError, match=r"17 MB, more than the limit of 16 MB; the largest is large.bin"):
            bundle.pack()
    finally:
        large.unlink()
