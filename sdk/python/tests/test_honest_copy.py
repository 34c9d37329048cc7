"""A script in a copy gives the result of the shell, or it fails with a command that does."""

import random
import re
import shutil
import subprocess

import pytest
from conftest import program
from project import Project
from test_scripts import fetch, run

import meson
from meson._client.client import Client

# Unlike `--copy`, this does not declare that ignored files do not matter.
IN_A_COPY = ["--option=cache=true", "--force"]
FILES = {
    ".gitignore": ".env\nlocal.ini\n/src/data/raw/\n/src/logs/\n*.tmp\n",
    "models/old": "old",
    "settings.py": "",
    "shared/rows": "rows",
    "shared/tables.py": "",
    "src/.env": "TABLE=orders",
    "src/conf/base.ini": "base",
    "src/conf/local.ini": "local",
    "src/data/a.csv": "a",
    "src/data/b.tmp": "b",
    "src/data/raw/c.csv": "c",
    "src/logs/old/events": "",
}
HEAD = """
import glob, os, pathlib, sys
from importlib.util import find_spec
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
    'print(pathlib.Path("logs/old").is_dir())',
    'write("{root}/src/logs/absolute")',
    'print(open("logs/old/events", "a").write("appended"))',
]
# The error must have the word.
DIFFERENT = {
    'print(os.path.exists("conf/local.ini"))': "conf/local.ini",
    'print(sorted(glob.glob("conf/*.ini")))': "conf/local.ini",
    'print(sorted(os.listdir("data")))': "data/b.tmp",
    'print(sorted(it.name for it in HERE.glob("data/raw/**/*.csv")))': "data/raw/c.csv",
    'read(HERE / "data/raw/c.csv")': "data/raw/c.csv",
    'os.system("cat conf/local.ini")': "conf/local.ini",
    'read("../shared/rows")': "../shared/",
    'read(HERE.parent / "models/old")': "../models/",
    'read("../src/data/a.csv")': "../src/",
    'sys.path.append(".."); print(find_spec("settings") is None)': "../settings.py",
    'sys.path.insert(0, str(HERE.parent / "shared")); print(find_spec("tables") is None)': "../shared/",
    'write("../models/forest")': "../models",
    'write(HERE.parent / "reports/forest")': "../reports",
}
CHAIN = """
import meson

@meson.workflow
def chain():
    meson.Script(["sh", "first.sh"])()
    meson.Script(["false"])()

if __name__ == "__main__":
    print(chain.submit().id)
"""


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def warnings_of(id):
    return Client().get(f"/v1/runs/{id}").get("warnings", [])


def remedy_in(done):
    """Returns the first command in the error, with the options that keep it in a copy."""
    command = re.search("run `([^`]+)`", done.stderr)[1]
    return command.replace("mesonctl run", " ".join([program("mesonctl"), "run", *IN_A_COPY]))


def create(root, lines):
    shutil.rmtree(root, ignore_errors=True)
    Project(root, "").write({**FILES, "src/train.py": HEAD + "\n".join(lines).replace("{root}", str(root))})
    subprocess.run(["git", "init", "-q", root], check=True)


def files_of(root):
    found = (it for it in root.rglob("*") if it.is_file() and ".git" not in it.parts)
    return {it: it.read_bytes() for it in found}


@pytest.mark.parametrize("seed", range(len(DIFFERENT) + 2))
def test_command_equals_the_shell_or_names_one_that_does(seed, cluster, tmp_path):
    choose, root = random.Random(seed), tmp_path / "project"
    different = [*DIFFERENT.items()][seed : seed + 1]
    lines = choose.sample(HARMLESS, 4 if different else len(HARMLESS)) + [it for it, _ in different]
    create(root, lines)
    printed = subprocess.check_output(["sh", "-c", "python3 -B train.py"], cwd=root / "src", text=True)
    left, project = files_of(root), Project(root / "src", cluster.url)

    for flags in [], ["--in-place"]:
        create(root, lines)
        id, done = run(project, *flags, "--", "python3", "train.py")
        assert (done.stdout.splitlines(), files_of(root), warnings_of(id)) == (printed.splitlines(), left, [])

    create(root, lines)
    _, done = run(project, *IN_A_COPY, "--", "python3", "train.py", code=len(different))
    for _, cause in different:
        assert cause in done.stderr
        remedy = remedy_in(done)
        create(root, lines)
        done = project.start("sh", "-c", remedy)
        assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == printed.splitlines()


def test_write_above_the_copy_is_stored_and_fails(project):
    script = "mkdir ../models; echo 1 >../models/forest; echo 2 >../out/tree; echo 3 >../gone; rm ../gone; echo 4 >log"
    id, done = run(project, "--copy", "--", "sh", "-c", script, code=1)
    assert "outside of its copy: ../models/forest, ../out/tree;" in done.stderr
    outside = {"meson-outside/models/forest": "1\n", "meson-outside/out/tree": "2\n"}
    assert fetch(project, id) == {**outside, "log": "4\n"}


@pytest.mark.parametrize(
    "line, cause",
    [
        ('read(HERE.parents[1] / "demo/data/a.csv")', "lacks ../../demo/"),
        ('sys.path.append("../.."); find_spec("demo")', "lacks ../../demo/"),
        ('write("../output/model")', "above its copy"),
    ],
)
def test_path_from_the_top_of_the_repository_is_a_difference(project, line, cause):
    project.write({"demo/data/a.csv": "a", "demo/guide/train.py": HEAD + line})
    subprocess.run(["git", "init", "-q", project.folder], check=True)
    _, done = run(Project(project.folder / "demo/guide", project.url), *IN_A_COPY, "--", "python3", "train.py", code=1)
    assert cause in done.stderr
    project.run("sh", "-c", "cd demo/guide; " + remedy_in(done))


def test_folders_of_meson_are_not_those_of_the_repository(project):
    project.write({"lib/tables.py": "", "a/b/c/train.py": "import meson; print(1)"})
    subprocess.run(["git", "init", "-q", project.folder], check=True)
    assert (
        run(Project(project.folder / "a/b/c", project.url), *IN_A_COPY, "--", "python3", "train.py")[1].stdout == "1\n"
    )


def test_script_stops_at_its_first_look(project):
    project.write({".gitignore": "corpus", "corpus": "mine"})
    script = "test -e corpus || echo downloaded >corpus; sleep 600"
    assert "--data corpus" in run(project, *IN_A_COPY, "--", "sh", "-c", script, code=1)[1].stderr
    run(project, "--copy", "--", "sh", "-c", script.replace("600", "0"))


def test_usual_leftovers_are_no_difference(project):
    files = ".env", "env/pyvenv.cfg", ".cache/model", ".mypy_cache/a", "build/old.o", "notes.txt"
    project.write({".gitignore": "\n".join(it.partition("/")[0] for it in files), **dict.fromkeys(files, "")})
    project.write({"helper.py": "", "train.py": "import helper, importlib.metadata as it; it.entry_points()"})
    script = "cat .git/HEAD .env env/pyvenv.cfg .cache/model .mypy_cache/a; rm -r build; PYTHONPATH=. python3 train.py"
    run(project, *IN_A_COPY, "--", "sh", "-c", script)


def test_new_ignored_file_is_not_hidden_by_the_cache(project):
    project.write({".gitignore": "local.ini", "train.sh": "cat local.ini || echo default"})
    command = "--option=cache=true", "--", "sh", "train.sh"
    run(project, *command)
    project.write({"local.ini": ""})
    assert "lacks local.ini" in run(project, *command, code=1)[1].stderr


@pytest.mark.parametrize("script", ["echo row >>history; wc -l <history", "cat ../neighbor || true"])
def test_fallback_is_a_difference(project, script):
    project.write({"app/.gitignore": "history", "app/history": "row\n", "neighbor": ""})
    project.folder /= "app"
    error = run(project, *IN_A_COPY, "--", "sh", "-c", script, code=1)[1].stderr
    assert "the copy of your folder lacks" in error


def test_script_that_needs_git_names_a_command_that_works(project):
    project.run("git", "init", "-q")
    _, done = run(project, "--copy", "--", "git", "status", code=1)
    project.run("sh", "-c", remedy_in(done))


def test_script_that_misses_its_own_write_fails(project):
    project.write({"rate": "old"})
    script = f"echo new >{project.folder}/rate; cat rate"
    assert "use a relative path" in run(project, "--copy", "--", "sh", "-c", script, code=1)[1].stderr


@pytest.mark.parametrize("folder, repeats", [(".", False), ("{project}", True)])
def test_retry_repeats_only_a_script_that_sees_the_real_folder(project, tmp_path_factory, folder, repeats):
    starts = tmp_path_factory.mktemp("effects") / "starts"
    first = f"test -e other; test -e {folder.format(project=project.folder)}/local.ini; echo >>{starts}"
    project.write({"first.sh": first, "flow.py": CHAIN})
    failed = meson.Run(project.run("python", "flow.py"), Client())
    with pytest.raises(meson.RunFailed):
        failed.wait(show=False)
    project.write({"local.ini": ""})
    with pytest.raises(meson.RunFailed):
        failed.retry().wait(show=False)
    assert len(starts.read_text()) == 1 + repeats


def test_only_names_of_the_list_are_stored(project):
    script = """
        import contextlib, os
        os.path.exists("hunter2"), os.path.exists("../../../../hunter2"), print(os.listdir())
        with contextlib.suppress(OSError):
            open("../hunter2/log", "w")
    """
    project.write({"train.py": script, ".gitignore": "rows.csv", "rows.csv": ""})
    _, done = run(project, *IN_A_COPY, "--", "python3", "train.py", code=1)
    assert "hunter2" not in done.stdout + done.stderr and ".meson-" not in done.stdout
    assert "lacks rows.csv" in done.stderr


def test_absolute_path_into_an_earlier_copy_is_named(project):
    flow = "meson.Script('train.py')(); meson.Script('score.py', retries=0)()"
    project.write({"flow.py": f"import meson\n@meson.workflow\ndef paths():\n    {flow}"})
    project.write({"train.py": "import os; open('model', 'w'); open('best', 'w').write(os.path.abspath('model'))"})
    project.write({"score.py": "open(open('best').read())"})
    done = project.start("mesonctl", "run", "flow.py", "--wait")
    assert "used an absolute path into the copy of another attempt" in done.stdout + done.stderr


def test_new_ignored_file_changes_neither_a_key_nor_a_result(project):
    project.write({".gitignore": "*.log", "a.log": "", "train.sh": "true"})
    keyed = project.run("mesonctl", "run", "--key=k", "--detach", "--", "sh", "train.sh")
    first, _ = run(project, "--copy", "--", "sh", "train.sh")
    project.write({"b.log": ""})
    assert project.run("mesonctl", "run", "--key=k", "--detach", "--", "sh", "train.sh") == keyed
    assert f"reused from run {first}" in run(project, "--from", first, "--", "sh", "train.sh")[1].stderr
    meson.Run(keyed).wait(show=False)
