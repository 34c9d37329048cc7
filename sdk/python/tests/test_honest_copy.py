"""A script in a copy gives the result of the shell, or its run says what has differed."""

import random
import shutil
import subprocess

import pytest
from project import Project
from test_scripts import run

import meson
from meson._client.client import Client

FILES = {
    ".gitignore": ".env\nlocal.ini\n/src/data/raw/\n/src/logs/\n*.tmp\n",
    "models/old": "old",
    "shared/rows": "rows",
    "src/.env": "TABLE=orders",
    "src/conf/base.ini": "base",
    "src/conf/local.ini": "local",
    "src/data/a.csv": "a",
    "src/data/b.tmp": "b",
    "src/data/raw/c.csv": "c",
    "src/logs/old/events": "",
}
HEAD = """
import glob, os, pathlib
HERE = pathlib.Path(__file__).resolve().parent

def read(path):
    try:
        print(open(path).read())
    except OSError:
        print("missing")

def write(path):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    open(path, "w").write("new")
"""
# Each has the same effect in a copy.
HARMLESS = [
    'read("conf/base.ini")',
    'read("conf/other.ini")',
    'read(HERE / "data/a.csv")',
    'read("logs/new/events")',
    'write("logs/new/events")',
    'write(HERE / "out/model")',
    'read("{root}/shared/rows")',
    'write("{root}/models/absolute")',
    'print(os.path.isdir("data"))',
]
# A warning must have the word.
DIFFERENT = {
    'read(".env")': ".env",
    'print(os.path.exists("conf/local.ini"))': "conf/local.ini",
    'print(sorted(glob.glob("conf/*.ini")))': "conf/local.ini",
    'print(sorted(os.listdir("data")))': "data/b.tmp",
    'print(sorted(it.name for it in HERE.glob("data/**/*.csv")))': "data/raw/",
    'read(HERE / "data/raw/c.csv")': "data/raw/;",
    'print(pathlib.Path("logs/old").is_dir())': "logs/;",
    'read("../shared/rows")': "../shared/",
    'read(HERE.parent / "models/old")': "../models/",
    'write("{root}/src/logs/absolute")': "real folder",
    'write("../models/forest")': "../models",
    'write(HERE.parent / "reports/forest")': "../reports",
}


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def warnings_of(id):
    return Client().get(f"/v1/runs/{id}").get("warnings", [])


def create(root, lines):
    shutil.rmtree(root, ignore_errors=True)
    Project(root, "").write({**FILES, "src/train.py": HEAD + "\n".join(lines).replace("{root}", str(root))})
    subprocess.run(["git", "init", "-q", root], check=True)


def files_of(root):
    found = (it for it in root.rglob("*") if it.is_file() and ".git" not in it.parts)
    return {it: it.read_bytes() for it in found}


@pytest.mark.parametrize("seed", range(len(DIFFERENT) + 2))
def test_both_modes_equal_the_shell_or_the_copy_names_the_cause(seed, cluster, tmp_path):
    choose, root = random.Random(seed), tmp_path / "project"
    different = [*DIFFERENT.items()][seed : seed + 1]
    lines = choose.sample(HARMLESS, 4 if different else len(HARMLESS)) + [it for it, _ in different]
    create(root, lines)
    printed = subprocess.check_output(["sh", "-c", "python3 -B train.py"], cwd=root / "src", text=True)
    left, project = files_of(root), Project(root / "src", cluster.url)

    create(root, lines)
    id, done = run(project, "--in-place", "--", "python3", "train.py")
    assert (done.stdout, files_of(root), warnings_of(id)) == (printed, left, [])

    create(root, lines)
    id, done = run(project, "--", "python3", "train.py")
    assert f"the repository begins at {root}" in done.stderr
    for _, cause in different:
        [warning] = warnings_of(id)
        assert cause in warning and "--in-place" in warning and warning in done.stderr
    if not different:
        assert [it for it in done.stdout.splitlines() if not it.startswith("meson: ")] == printed.splitlines()
        assert not warnings_of(id)


def test_any_program_that_writes_above_its_copy_is_named(project):
    id, _ = run(project, "--", "sh", "-c", "mkdir ../models; echo 1 >../models/forest; ls -A")
    assert "are lost: ../models;" in warnings_of(id)[0]


def test_any_program_that_creates_an_unsent_file_is_named(project):
    project.write({".gitignore": "corpus", "corpus": "mine"})
    id, _ = run(project, "--", "sh", "-c", "test -e corpus || echo downloaded >corpus")
    assert "were not sent: corpus;" in warnings_of(id)[0]


def test_only_names_of_the_list_are_stored(project):
    script = """
        import contextlib, os
        os.path.exists("hunter2"), os.path.exists("../../../../hunter2"), print(os.listdir())
        with contextlib.suppress(OSError):
            open("../hunter2/log", "w")
    """
    project.write({"train.py": script, ".gitignore": "rows.csv", "rows.csv": ""})
    id, done = run(project, "--", "python3", "train.py")
    assert "hunter2" not in done.stdout + done.stderr and ".meson-" not in done.stdout
    assert "above its folder" in str(warnings_of(id)) and "rows.csv" in str(warnings_of(id))


def test_absolute_path_into_an_earlier_copy_is_named(project):
    flow = "meson.Script('train.py')(); meson.Script('score.py', retries=0)()"
    project.write({"flow.py": f"import meson\n@meson.workflow\ndef paths():\n    {flow}"})
    project.write({"train.py": "import os; open('model', 'w'); open('best', 'w').write(os.path.abspath('model'))"})
    project.write({"score.py": "open(open('best').read())"})
    done = project.start("mesonctl", "run", "flow.py", "--wait")
    [warning] = warnings_of(done.stdout.split()[0])
    assert warning.startswith("step score used an absolute path") and "absolute path" in done.stdout + done.stderr


def test_first_run_names_likely_inputs_before_it_waits(project):
    project.write({".gitignore": "data\nlogs\nnotes\nweights", "data/a": "", "logs/a.csv": "", "notes": ""})
    (project.folder / "weights").write_bytes(bytes(11 << 20))
    first, second = (project.start("mesonctl", "run", "--detach", "--", "sh", "-c", "true").stderr for _ in range(2))
    assert "the copy will lack data/, weights;" in first and not second


def test_new_ignored_file_changes_neither_a_key_nor_a_result(project):
    project.write({".gitignore": "*.log", "a.log": "", "train.sh": "true"})
    keyed = project.run("mesonctl", "run", "--key=k", "--detach", "--", "sh", "train.sh")
    first, _ = run(project, "--", "sh", "train.sh")
    project.write({"b.log": ""})
    assert project.run("mesonctl", "run", "--key=k", "--detach", "--", "sh", "train.sh") == keyed
    assert f"reused from run {first}" in run(project, "--from", first, "--", "sh", "train.sh")[1].stderr
    meson.Run(keyed).wait(show=False)
