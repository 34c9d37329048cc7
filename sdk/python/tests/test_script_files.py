"""The files of scripts: between parallel steps, after a failure, in place, on a full disk, and in a deployment."""

import os
import re
from contextlib import nullcontext

import pytest
from conftest import program
from dynamic import import_text
from test_scripts import fetch, run

import meson

HEAD = """
import meson

def sh(name, text, **options):
    return meson.Script(["sh", "-c", text, "sh"], name=name, flag_format="{value}", retries=0, **options)
"""


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def start(project, body, options=""):
    """Runs a workflow with this body. Returns its id, and what mesonctl has printed."""
    project.write({"flow.py": f"{HEAD}\n@meson.workflow({options})\ndef files():{body}"})
    done = project.start("mesonctl", "run", "flow.py", "--wait")
    assert done.stdout, done.stderr
    return done.stdout.split()[0], done.stdout + done.stderr


def log(project, id, step):
    return project.start("mesonctl", "logs", id, step).stdout


def test_parallel_scripts_are_merged_without_a_guess(project):
    project.write({"model": "old", "mixed": "old", "notes": "old"})
    body = """
        with meson.parallel():
            sh("left", "echo 1 > same; echo 1 > mixed; echo left > left")()
            sh("right", "echo 1 > same; rm mixed; mkdir mixed; touch mixed/a; test ! -e left")()
        with meson.for_each(n=[1, 2]) as n:
            sh("fit", "echo $1 > model; echo draft > score$1")(n=n)
            sh("score", "cp model score$1")(n=n)
        with meson.when(False):
            sh("never", "rm same")()
        sh("narrow", "echo new > notes", keep=["out"])()
        sh("last", "cat same left score1 score2 > seen; ls model mixed notes >> seen; true")()
        sh("alone", "cat model > seen", inherit=False)()
    """
    id, printed = start(project, body)
    assert fetch(project, id, "last") == {"seen": "1\nleft\n1\n2\n"}, printed
    assert fetch(project, id, "alone") == {"seen": "old"}
    assert fetch(project, id).items() >= {"left/left": "left\n", "alone/seen": "old"}.items()
    notes = log(project, id, "last")
    assert "leaving out model: fit[0] and fit[1] have changed it in parallel" in notes
    assert "leaving out notes: step narrow has changed it" in notes


@pytest.mark.parametrize("dynamic", [False, True])
def test_retry_and_search_hand_their_files_on(project, dynamic, tmp_path_factory):
    works = tmp_path_factory.mktemp("outside") / "works"
    trial = "import meson, sys; meson.log(step=1, loss=int(sys.argv[1][-1])); open('model', 'a').write(sys.argv[1])"
    project.write({"trial.py": trial})
    body = f"""
        sh("prepare", "printf rows > model; echo $MESON_ATTEMPT > attempt")()
        meson.Script("trial.py").search({{"n": [2, 1]}}, minimize="loss", trials=2)
        sh("each", "echo $1 > part$1").map(n=[1, 2])
        return sh("last", "cat attempt part1 part2 model >> seen; test -e {works}")().files
    """
    id, printed = start(project, body, f"dynamic={dynamic}")
    assert "last" in printed and meson.Run(id).state == "failed", printed
    works.touch()
    assert (meson.Run(id).retry().result / "seen").read_text() == "1\n1\n2\nrows--n=1"


_ROUNDS = "with meson.repeat(max_rounds={}) as loop: sh('a', 'true', {})(); loop.until(True)"
_INNER = "meson.workflow(name='inner')(lambda: [sh('own', 'true', {})(), None][1])()"
_FIRST, _LAST = "sh('first', 'true', {})()", "sh('last', 'true', {})()"


@pytest.mark.parametrize(
    ("lines", "lack"),
    [
        ([_ROUNDS.format(2, "")], "earlier rounds"),
        ([_ROUNDS.format(1, "")], ""),
        ([_ROUNDS.format(2, "inherit=False"), _LAST.format("")], ""),
        ([_ROUNDS.format(2, "in_place=True")], ""),
        ([_FIRST.format(""), _INNER.format("")], "its caller's scripts"),
        ([_FIRST.format(""), _INNER.format("inherit=False")], ""),
        ([_INNER.format(""), _LAST.format("")], "the workflow inner"),
        ([_INNER.format(""), _LAST.format("inherit=False")], ""),
        ([it.format("in_place=True") for it in (_FIRST, _INNER, _LAST)], ""),
        ([_FIRST.format(""), _INNER.format("in_place=True")], "earlier scripts in copies"),
        ([_FIRST.format(""), _LAST.format("in_place=True")], "earlier scripts in copies"),
        ([_FIRST.format("in_place=True"), _LAST.format("")], "step first, which runs in place"),
        (["for n in range(102): sh(f's{n}', 'true')()"], "so many earlier scripts"),
        (["meson.Script(['true']).map(n=range(1001))", _LAST.format("")], ""),
    ],
)
@pytest.mark.filterwarnings("error::UserWarning")
def test_script_that_would_lack_earlier_files_is_refused(tmp_path, lines, lack):
    flow = import_text(tmp_path, "\n    ".join([f"{HEAD}\n@meson.workflow\ndef flow():", *lines])).flow
    refused = pytest.raises(meson.MesonError, match=rf"in dynamic_\d+.py:\d+.* the files of {lack}.*inherit=False")
    with refused if lack else nullcontext():
        flow.definition()


def test_cleanup_gets_the_files_of_earlier_scripts(project):
    body = """
        sh("rent", "echo 7 > machine")()
        sh("train", "false")()
        sh("release", "cp machine released", cleanup=True)()
    """
    id, printed = start(project, body)
    assert fetch(project, id, "release") == {"released": "7\n"}, printed


@pytest.mark.parametrize("code", [0, 1])
def test_small_text_file_with_a_secret_is_kept_only_by_name(project, code):
    script = f"""
        mkdir out; echo "$URL" | tee out/config.json >named; ln -s config.json out/link
        echo 'password: Walnut83' >out/split.yaml; echo warehouse.example.org >out/host
        printf '\\0%s' "$URL" >out/model; exit {code}
    """
    project.write({"train.sh": script})
    project.run("sh", "-c", f"echo mysql://ml:Walnut83@warehouse.example.org | {program('mesonctl')} secret set kept")
    flags = "--secret", "URL=kept", "--keep", "out", "--keep", "named"
    id, done = run(project, *flags, "--", "sh", "train.sh", code=code)
    assert sorted(fetch(project, id)) == ["named", "out/host", "out/model"]
    assert "are not kept: out/config.json, out/split.yaml;" in done.stderr


def test_failure_keeps_files_and_names_ignored_paths(project):
    script = "import os; os.system('git init -q clone'); open('model', 'w').write('weights'); open('data/rows')"
    project.write({"train.py": script, ".gitignore": "a.log\n/data/\n", "a.log": "", "data/rows": ""})
    id, done = run(project, "--copy", "--", "python3", "train.py", code=1)
    assert 'File "train.py", line 1' in done.stderr and "leaving out clone/.git" in done.stderr
    assert "ignored by git or private; if data/rows is one, send it with `data` or --data" in done.stderr
    assert fetch(project, id) == {"model": "weights"}
    assert "anyway, set --step to train" in project.error("mesonctl", "alias", "set", "failed@best", id)


@pytest.mark.parametrize("end", ["timeout", "cancel"])
def test_stopped_command_keeps_its_files(project, end):
    limit = ["--option=timeout=3s"] if end == "timeout" else []
    id = project.run("mesonctl", "run", "--detach", *limit, "--", "sh", "-c", "echo 1 > model; echo saved; sleep 900")
    if end == "cancel":
        while "saved" not in log(project, id, "command"):
            assert meson.Run(id).state in ("queued", "running")
        project.run("mesonctl", "cancel", id)
    project.start("mesonctl", "status", id, "--watch")
    assert fetch(project, id) == {"model": "1\n"}


def test_data_and_checkpoint_are_real_folders(project):
    project.write({"data/full/a": "", ".gitignore": "full"})
    script = "touch $MESON_CHECKPOINT/b; find data runs -type f"
    _, done = run(project, "--data=data/full", "--checkpoint=runs/out", "--", "sh", "-c", script)
    assert done.stdout.split()[:2] == ["data/full/a", "runs/out/b"]


def test_command_runs_in_place_also_by_a_schedule(project):
    project.write({".gitignore": "rows", "rows": "monday "})
    command = "--name=in-place", "--in-place", "--", "sh", "-c", "cat rows >> seen"
    id, done = run(project, *command)
    assert "fetch" not in done.stderr
    run(project, "--from", id, *command)
    assert "next run" in project.run("mesonctl", "run", "--schedule=0 6 1 6 *", *command)
    project.write({"rows": "tuesday"})
    project.run("mesonctl", "run", "in-place", "--wait")
    assert (project.folder / "seen").read_text() == "monday monday tuesday"
    assert "cannot be used with" in project.error("mesonctl", "run", "--checkpoint=out", *command)

    project.folder.rename(f"{project.folder}-moved")
    project.folder.mkdir()
    assert "use a folder that the pool shares" in project.error("mesonctl", "run", "in-place", "--wait")
    assert not any(project.folder.iterdir())


def test_scheduled_command_names_frozen_data_and_promotes(project):
    project.write({".gitignore": "sales", "sales/day": "monday", "tables/a.csv": ""})
    flags = "--name=nightly", "--schedule=0 6 1 6 *", "--data=sales", "--promote=nightly@best"
    warned = project.start("mesonctl", "run", *flags, "--", "cp", "sales/day", "model").stderr
    assert "present content of sales, tables; to read newer data" in warned
    id = meson.Run(project.run("mesonctl", "run", "nightly")).wait(show=False).id
    assert fetch(project, id) == {"model": "monday"}
    assert "it keeps none" in project.error("mesonctl", "run", "--promote=nightly@best", "--", "true")
    assert (meson.alias("nightly@best") / "model").read_text() == "monday"


# Only this shell has the small disk, and its processes end with it.
SMALL_DISK = """
    ip link set lo up
    mkdir -p $DATA/$PART
    mount -t tmpfs -o size=200m small $DATA/$PART
    $MESOND dev --data $DATA --agents 1 >$DATA.log 2>&1 &
    curl -fso /dev/null --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors $MESON_URL/readyz
    timeout 60 $MESONCTL run --copy -- sh -c 'echo new >model; rm rows; cat /dev/zero >big' >&2 || echo "exit code $?"
    timeout 60 $MESONCTL run --copy -- cat model 2>>$DATA.log
"""


@pytest.mark.parametrize("part", ["mesos/agents", "."], ids=["agent", "laptop"])
def test_script_that_fills_the_disk_fails_alone(project, part, tmp_path_factory):
    files = {"model": "old\n", "rows": "rows"}
    project.write(files)
    isolated = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    isolated += ["--map-root-user"] if os.getuid() else []
    variables = {"DATA": str(tmp_path_factory.mktemp("disk")), "PART": part, "MESON_URL": "http://127.0.0.1:7070"}
    variables |= {name.upper(): program(name) for name in ("mesond", "mesonctl")}
    done = project.start(*isolated, "sh", "-ec", SMALL_DISK, **variables)
    assert {it.name: it.read_text() for it in project.folder.iterdir()} == files
    assert re.search("disk.* is full|No space left on device", done.stderr), done.stderr
    assert (done.stdout.splitlines()[:2], done.returncode) == (["exit code 1", "old"], 0), done.stderr


def test_empty_folders_exist_and_links_and_partial_data_are_named(project, tmp_path):
    project.write({"a.txt": "a", "data/raw": "raw", ".gitignore": "data\n"})
    (tmp_path / "b.txt").symlink_to("a.txt")
    (tmp_path / "models").mkdir()
    first = 'sh("first", "cp data/raw data/new; test -d models", data=["data"])()'
    id, printed = start(project, f' {first}; sh("second", "ls data")()')
    assert "are linked" in printed
    assert "data has only the files that earlier scripts have written" in log(project, id, "second")
