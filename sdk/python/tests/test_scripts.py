"""Unchanged scripts: `mesonctl run -- COMMAND`, `meson.Script`, and the files that steps write."""

import json
import re
from pathlib import Path

import pytest

import meson

ARGUMENTS = "import json, sys; json.dump(sys.argv[1:], open('args', 'w'))\n"
TRIAL = ARGUMENTS + "import meson; meson.log(step=1, loss=float(sys.argv[1].partition('=')[2]))\n"
TEXTS = ["two words", "'a' \"b\"", "${{ run.id }}", "$${{", "$HOME", "", "--json", "a\nb"]


def run(project, *arguments, code=0):
    """Returns the id of the run, and the ended mesonctl."""
    done = project.start("mesonctl", "run", *arguments)
    assert done.returncode == code, done.stdout + done.stderr
    return re.search(r"^run (\S+):", done.stderr, re.MULTILINE)[1], done


def fetch(project, *arguments):
    folder = project.folder / project.run("mesonctl", "fetch", *arguments)
    return {str(it.relative_to(folder)): it.read_text() for it in folder.rglob("*") if it.is_file()}


def test_command_runs_in_a_copy_and_keeps_written_files(project):
    script = """
        echo b > changed; LC_ALL=C ls -A; echo "$TEXT"; python3 args.py "$@"
        mkdir out; cp data/rows out/model; echo new > data/cache
        ln -s "$PWD/out/model" out/last; ln -s nowhere out/broken
    """
    project.write({"train.sh": script, "args.py": ARGUMENTS, "changed": "a\n", "deleted": ""})
    project.write({".gitignore": "*.log\ndata\n", "old.log": "", "data/rows": "rows"})
    for words in ("init", "add .", "-c user.name=a -c user.email=a@example.org commit -m first"):
        project.run("git", *words.split())
    project.write({".env": "KEY=1", "env/pyvenv.cfg": "", "untracked": ""})
    (project.folder / "deleted").unlink()
    id, done = run(project, "--copy", "--data=data", "--mem=300m", "--env=TEXT=${{", "--", "sh", "train.sh", *TEXTS)
    assert done.stdout.split()[:7] == [".gitignore", "args.py", "changed", "data", "train.sh", "untracked", "${{"]
    assert ".env is not sent" in done.stderr and "out/broken" in done.stderr
    files = {"args": json.dumps(TEXTS), "changed": "b\n", "data/cache": "new\n"}
    assert fetch(project, id) == {**files, "out/model": "rows", "out/last": "rows"}
    assert (project.folder / "changed").read_text() == "a\n"
    assert "meson-files" not in project.start("git", "status").stdout
    status = project.start("mesonctl", "status", id, "--json").stdout
    assert project.run("git", "rev-parse", "HEAD") in status and '"git_dirty": "true"' in status


def test_project_in_the_home_folder_has_only_its_files(project):
    project.write({"own": ""})
    assert project.run("mesonctl", "run", "--", "ls", "-Am", HOME=str(project.folder), XDG_CACHE_HOME="") == "own"


def test_copy_has_the_imports_of_the_original(project):
    script = "import json, lib, os; print(os.path.relpath(lib.__file__), os.path.exists('src/lib/key.json'))"
    project.write({"train.py": script, "tools/json.py": "raise SystemExit(1)", ".gitignore": "key.json"})
    project.write({"src/lib/__init__.py": "", "src/lib/key.json": "{}"})
    command = "mesonctl", "run", "--copy", "--", "python3", "train.py"
    assert project.run(*command, path=["src"]) == "src/lib/__init__.py False"


def test_large_project_is_refused_until_it_is_ignored(project):
    project.write({"images/all.bin": ""})
    with open(project.folder / "images/all.bin", "wb") as file:
        file.truncate(5 << 30)
    assert "images has 5,120 MB; add it to .gitignore" in project.error("mesonctl", "run", "--copy", "--", "true")
    project.run("mesonctl", "run", "--", "true")
    project.write({".gitignore": "images/"})
    project.run("mesonctl", "run", "--detach", "--", "true")


def test_workflow_wins_over_a_program_with_its_name(project):
    project.write({"w.star": "workflow(name = 'uname', flow = noop(name = 'nothing'))"})
    project.run("mesonctl", "deploy", "w.star")
    assert project.run("mesonctl", "run", "--", "uname").startswith("uname-")


def test_failed_command_continues_in_its_own_folder(project):
    script = """
        import meson, os
        is_first = not os.path.exists("out/model")
        with open("out/model", "a") as file:
            file.write("epoch;")
        meson.checkpoint()
        open("large", "wb").truncate(2 << 20)
        assert not is_first
    """
    project.write({"train.py": script})
    command = ["--checkpoint=out", "--keep=out", "--", "python3", "train.py"]
    id, done = run(project, *command, code=1)
    assert "not stored: large (2.0 MiB)" in done.stderr
    assert fetch(project, id) == {"out/model": "epoch;"}
    project.write({"train.py": script + "    print('corrected')"})
    id, done = run(project, "--from", id, *command)
    assert "continued from checkpoint 1" in done.stderr
    assert "deleting files that the step has written: large" in done.stderr
    assert fetch(project, id) == {"out/model": "epoch;epoch;"}


@pytest.mark.parametrize("search", [[], ["--search=lr=1", "--minimize=loss"]])
def test_command_can_allow_several_regions(project, search):
    project.write({"train.py": TRIAL})
    options = ['--option=region=["us","eu"]', "--option=replication=global", *search]
    id, _ = run(project, *options, "--", "python3", "train.py", "--start=1")
    code = "import json; from meson._client.client import Client; "
    code += f"print(json.dumps(Client().get('/v1/runs/{id}/definition')))"
    definition = project.run("python3", "-c", code)
    assert json.loads(definition)["region"] == "us"
    assert '"regions": ["us", "eu"]' in definition


def test_command_searches_dotted_flags(project):
    project.write({"train.py": TRIAL})
    space = ["--search=optimizer.lr=2,1.0", "--search=+tag=1.10", "--flag-format={name}={value}", "--minimize=loss"]
    id, done = run(project, *space, "--", "python3", "train.py")
    assert '"optimizer.lr":1.0' in done.stderr
    assert json.loads(fetch(project, id)["args"]) == ["optimizer.lr=1.0", "+tag=1.10"]
    project.run("mesonctl", "alias", "set", "dotted@best", id, "--url", project.url, MESON_URL="invalid")
    assert "optimizer.lr=1.0" in fetch(project, "dotted@best")["args"]
    for words in ("status dotted@best", "artifacts show dotted@best", f"artifacts show dotted {id}"):
        assert id in project.start("mesonctl", *words.split()).stdout
    assert "the alias or its run" in project.error("mesonctl", "delete", "dotted@best")


@pytest.mark.parametrize("dynamic", [False, True])
def test_script_is_called_mapped_and_searched(project, dynamic):
    flow = """
        import json, meson
        train = meson.Script("train.py", retries=0)

        @meson.step
        def read(folders):
            return [json.loads((it / "args").read_text()) for it in folders]

        @meson.workflow(dynamic=DYNAMIC)
        def flow(fast: bool = False):
            one = train(lr=1, fast=fast, text="${{ a b")
            many = train.partial(lr=1).map(**{"a-b": [True, None, 0]})
            best = train.search({"opt.lr": [2, 1], "opt-lr": ["${{"]}, minimize="loss", trials=2)
            return [read([one.files, best.files]), read(many.files), best.params]

        if __name__ == "__main__":
            print(json.dumps(flow.submit().result))
    """
    project.write({"train.py": TRIAL, "flow.py": flow.replace("DYNAMIC", str(dynamic))})
    assert json.loads(project.run("python", "flow.py")) == [
        [["--lr=1", "--fast=False", "--text=${{ a b"], ["--opt.lr=1", "--opt-lr=${{"]],
        [["--lr=1", f"--a-b={it}"] for it in (True, None, 0)],
        {"opt.lr": 1, "opt-lr": "${{"},
    ]


def test_log_of_a_function_names_only_lost_files(project):
    flow = """
        import meson, pathlib

        @meson.step(files=["."])
        def fit():
            for name in ("returned", "forgotten", meson.checkpoint_dir() / "state"):
                pathlib.Path(name).write_bytes(bytes(2 << 20))
            return pathlib.Path("returned"), bytes(2 << 20)

        @meson.workflow
        def flow():
            fit()

        if __name__ == "__main__":
            print(flow.submit().wait(show=False).id)
    """
    project.write({"flow.py": flow, "given": bytes(2 << 20), ".gitignore": "*.csv", "rows.csv": ""})
    done = project.start("python", "flow.py")
    assert "rows.csv is not sent, because git ignores it" in done.stderr
    log = project.start("mesonctl", "logs", done.stdout.strip(), "--follow")
    assert "has written: forgotten (2.0 MiB);" in log.stdout
    assert "never committed" in log.stdout


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"keep": "out"}, "wrong type"),
        ({"keep": ["*.pt"]}, "a pattern"),
        ({"checkpoint": Path("../out")}, "not relative"),
        ({"checkpoint": "data/out", "data": ["data"]}, "separate folders"),
        ({"data": ["missing"]}, "does not exist"),
    ],
)
def test_invalid_paths_are_refused(options, message):
    with pytest.raises(meson.MesonError, match=message):
        meson.workflow(lambda: meson.command("true", **options)).definition()
