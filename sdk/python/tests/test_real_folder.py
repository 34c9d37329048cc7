"""A command that its user waits for runs in the real folder. Meson stores its code and what it has written."""

import os
import re
import subprocess
import sys

import pytest
from conftest import program
from dynamic import until
from test_in_place import state_of, view
from test_scripts import fetch, run

import meson

WAITS = "touch began; until [ -e {0}/ends ]; do sleep 0.05; done"


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch, tmp_path_factory):
    monkeypatch.setenv("MESON_URL", cluster.url)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


def start(project, script):
    """Returns a running `mesonctl` whose command has begun."""
    path = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    command = [program("mesonctl"), "run", "--cpus=0.1", "--", "sh", "-c", script]
    client = subprocess.Popen(
        command, cwd=project.folder, env={**os.environ, "PATH": path}, stderr=subprocess.PIPE, text=True
    )
    until((project.folder / "began").exists)
    return client


def finish(project, client):
    (project.folder / "ends").touch()
    printed = client.communicate()[1]
    assert client.returncode == 0, printed
    return re.search(r"^run (\S+):", printed, re.MULTILINE)[1], printed


def test_files_of_any_program_are_stored_and_promoted(project):
    project.write({".gitignore": "rate\nout\n", ".env": "KEY=1", "rate": "5\n", "out/old": "", "log": "a\n"})
    script = """
        awk '{ print 2 * $1 > "out/model" }' rate; echo b >>log; echo "$PWD"; git init -q
        mkdir part; echo 1 >part/state; mv part saved; echo 1 >temporary; rm temporary; : <>rate
    """
    id, done = run(project, "--promote=real@best", "--", "sh", "-c", script)
    assert done.stdout.startswith(f"{project.folder}\n") and "warning" not in done.stderr
    assert fetch(project, id) == {"out/model": "10\n", "log": "a\nb\n", "saved/state": "1\n"}
    assert (meson.alias("real@best") / "out/model").read_text() == "10\n" and view(id)["bundle"]
    id, _ = run(project, "--keep=out", "--", "sh", "-c", "echo 1 >out/new; echo 1 >other")
    assert fetch(project, id) == {"out/new": "1\n"}


def test_file_in_another_folder_of_the_repository_is_stored(project):
    project.write({"src/train.sh": "echo 1 >../model; echo 1 >../.history"})
    project.run("git", "init", "-q")
    project.folder /= "src"
    assert fetch(project, run(project, "--", "sh", "train.sh")[0]) == {"meson-outside/model": "1\n"}


@pytest.mark.parametrize("flags", [[], ["--in-place"]])
def test_new_files_get_the_umask_of_the_shell(project, flags):
    project.run("sh", "-c", 'umask 077; "$@"', "sh", program("mesonctl"), "run", *flags, "--", "touch", "key")
    assert (project.folder / "key").stat().st_mode & 0o777 == 0o600


def test_stdout_and_stderr_stay_apart(project):
    _, done = run(project, "--", "sh", "-c", "echo result; echo progress >&2; touch model")
    assert done.stdout == "result\n" and "\nprogress\n" in done.stderr


def test_cached_command_names_the_run_of_its_result(project):
    project.write({"train.sh": "echo trained"})
    (first, _), (_, again) = (run(project, "--option=cache=true", "--", "sh", "train.sh") for _ in range(2))
    assert again.stdout == "" and first in again.stderr


def test_meson_changes_no_file(project):
    project.write({"train.sh": "cat rows", "rows": "1"})
    before = state_of(project.folder)
    run(project, "--", "sh", "train.sh")
    assert state_of(project.folder) == before


@pytest.mark.parametrize("flag", ["--detach", "--copy", "--resume", "--checkpoint=out", "--option=cache=true"])
def test_other_runs_get_a_copy(project, flag):
    done = project.start("mesonctl", "run", flag, "--", "sh", "-c", "echo 1 >made")
    meson.Run(re.search(r"\S+-\w{12}", done.stdout + done.stderr)[0].rpartition("/")[2]).wait(show=False)
    assert not (project.folder / "made").exists()


def test_retry_gets_the_stored_code_in_a_copy(project, tmp_path_factory):
    online = tmp_path_factory.mktemp("server") / "online"
    project.write({"train.sh": f"echo old >>starts; test -e {online}"})
    id, _ = run(project, "--key=retried", "--", "sh", "train.sh", code=1)
    project.write({"train.sh": "echo new >>starts"})
    online.touch()
    project.run("mesonctl", "retry", id, "--wait")
    assert (project.folder / "starts").read_text() == "old\n" and fetch(project, id) == {"starts": "old\n"}


def test_killed_attempt_starts_again_in_a_copy(project):
    script = f"echo 1 >>starts; [ $PWD != {project.folder} ] || kill -9 $$"
    run(project, "--option=retries=1", "--", "sh", "-c", script)
    assert (project.folder / "starts").read_text() == "1\n"


def test_second_command_gets_a_copy(project):
    first = start(project, WAITS.format(project.folder))
    second, done = run(project, "--cpus=0.1", "--", "sh", "-c", "echo 2 >model")
    assert "another command runs in your folder" in done.stdout + done.stderr
    assert fetch(project, finish(project, first)[0]) == {"began": ""}
    assert not (project.folder / "model").exists() and fetch(project, second) == {"model": "2\n"}


def test_edits_during_the_run_are_not_stored(project):
    project.write({"notes": "old"})
    # Its log stays open. The pause is the documented time in which the executor notices a closed file.
    script = f"exec 3>log; echo own >model; echo own >kept; sleep 2; {WAITS.format('.')}; echo last >&3"
    client = start(project, script)
    project.write({"notes": "edited", "model": "of another program", "new": ""})
    id, printed = finish(project, client)
    assert fetch(project, id) == {"began": "", "kept": "own\n", "log": "last\n"}
    assert "(model), which another program has changed" in printed


def test_files_above_the_limits_stay_in_the_folder(project):
    script = "import os\nos.mkdir('tiles')\nfor it in range(20_001): open(f'tiles/{it}', 'w').close()\n"
    project.write({"train.py": f"{script}open('huge', 'w').truncate(100 << 30); open('score', 'w').write('1')"})
    id, done = run(project, "--", "python3", "train.py")
    assert "not stored (huge, tiles/)" in done.stderr and fetch(project, id, "--to=../limits") == {"score": "1"}
    command = "sh", "-c", "truncate -s 101G huge; echo 2 >score"
    assert "cannot promote" in run(project, "--promote=huge@best", "--", *command, code=1)[1].stderr


def test_results_of_an_earlier_run_are_no_difference(project):
    project.write({".gitignore": "out", "train.sh": "ls out; cat out/model; mkdir -p out; echo 1 >out/model"})
    run(project, "--", "sh", "train.sh")
    run(project, "--resume", "--", "sh", "train.sh")
    project.write({"score.sh": "ls out"})
    assert "lacks out/model" in run(project, "--resume", "--", "sh", "score.sh", code=1)[1].stderr
    project.write({"out/model": "edited"})
    assert "lacks out/model" in run(project, "--resume", "--", "sh", "train.sh", code=1)[1].stderr


def test_checkpoint_continues_beside_the_outputs_of_its_run(project):
    script = """
        import meson, sys
        state = meson.checkpoint_dir() / "state"
        print("resumed" if state.exists() else "new")
        open("log.txt", "w").write("1")
        state.touch(), meson.checkpoint()
        sys.exit(1)
    """
    project.write({"train.py": script})
    id, _ = run(project, "--", "python3", "train.py", code=1)
    project.write({"train.py": script.replace("exit(1)", "exit(0)")})
    assert run(project, "--from", id, "--", "python3", "train.py")[1].stdout.count("resumed\n") == 1
