"""Commands and scripts in the real folder of their project."""

import json
import os

import pytest
from dynamic import until
from test_scripts import fetch, run

import meson
from meson._client.client import Client

DEFAULT = {"pyproject.toml": '[project]\nname = "a"\n\n[tool.meson]\nin-place = true  # Ours.\n'}
TRIAL = """
import argparse, os, pathlib, time, meson
parser = argparse.ArgumentParser()
parser.add_argument("--n", type=int)
n = parser.parse_args().n
os.mkdir("busy")
pathlib.Path("out/model").write_text(str(n))
time.sleep(0.2)
meson.log(step=1, loss=abs(n - 2))
os.rmdir("busy")
"""
CHAIN = """
import meson

@meson.workflow(dynamic={dynamic})
def chain():
    meson.Script("train.py"{options})()
    return meson.Script("score.py", retries=0, keep=["score"]{options})().files
"""
TRAIN = """
from pathlib import Path
model = Path(__file__).resolve().parent / "model"
model.write_text(Path("rate").read_text())
Path("best").write_text(str(model))
print("x", end="", file=open(Path(__file__).resolve().parent / ".cache/trainings", "a"))
"""


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def view(id):
    return Client().get(f"/v1/runs/{id}")


def state_of(folder):
    found = {it: it.stat() for it in folder.rglob("*")}
    return {it: (of.st_ino, of.st_nlink, of.st_mode, of.st_ctime_ns) for it, of in found.items()}


def test_plain_command_uploads_nothing_and_records_a_digest(project):
    project.write({"train.py": "open('model', 'w').write('1')"})
    first, _ = run(project, "--in-place", "--", "python3", "train.py")
    project.write({"train.py": "open('model', 'w').write('2')"})
    second, _ = run(project, "--in-place", "--keep-code", "--", "python3", "train.py")
    assert (project.folder / "model").read_text() == "2"
    assert not view(first).get("bundle") and not view(first)["steps"][0]["outputs"] and view(second)["bundle"]
    assert view(first)["tags"]["code_digest"] != view(second)["tags"]["code_digest"]


def test_kept_files_are_promoted_and_the_folder_is_untouched(project, tmp_path_factory):
    disk = tmp_path_factory.mktemp("disk")
    (disk / "best").write_text("from an earlier attempt")
    (project.folder / "out").symlink_to(disk)
    command = "sh", "-c", "head -c 9000000 /dev/zero >out/model; echo 1 >log; stat -c '%i %h %z' out/model"
    id, done = run(project, "--in-place", "--keep=out", "--promote=placed@best", "--", *command)
    assert sorted(fetch(project, id)) == ["out/best", "out/model"]
    assert (meson.alias("placed@best") / "out/model").stat().st_size == 9_000_000
    assert project.run("stat", "-c", "%i %h %z", "out/model") in done.stdout
    assert sorted(os.listdir(disk)) == ["best", "model"]
    assert "name the model with --keep" in project.error("mesonctl", "run", "--in-place", "--promote=a@b", "--", "true")


def test_trials_take_turns_and_the_best_one_is_kept(project):
    project.write({**DEFAULT, "train.py": TRIAL, "out/model": ""})
    id, done = run(project, "--search=n=1,2,3", "--minimize=loss", "--keep=out", "--", "python3", "train.py")
    assert '{"n":2}' in done.stderr and fetch(project, id) == {"out/model": "2"}


def test_trials_that_would_mix_their_files_are_refused(project):
    search = "mesonctl", "run", "--in-place", "--search=n=1,2", "--minimize=loss"
    for flags in ["--resume"], ["--keep=out", "--option=max_parallel=2"]:
        assert "each other's files" in project.error(*search, *flags, "--", "true")


@pytest.mark.parametrize("keep", [[], ["out"]])
def test_script_after_a_search_must_use_its_result(project, keep):
    search = f"meson.Script(['true'], keep={keep}).search(dict(n=[1, 2]), minimize='loss', trials=2)"
    flow = f"import meson\n@meson.workflow\ndef after():\n    best = {search}\n"
    score = "    meson.Script(['true'], name='score')()\n"
    project.write({**DEFAULT, "flow.py": flow + score})
    assert "would not get the files of the best trial" in project.error("mesonctl", "check", "flow.py")
    project.write({"flow.py": f"{flow}    meson.Script(['true'])(n=best.trial)\n{score}"})
    assert project.start("mesonctl", "check", "flow.py").stderr == ""


def test_default_of_the_project_can_be_overruled(project):
    project.write(DEFAULT)
    before = state_of(project.folder)
    run(project, "--copy", "--", "sh", "-c", "touch made")
    assert "with --copy" in project.error("mesonctl", "run", "--checkpoint=out", "--", "sh", "-c", "true")
    assert state_of(project.folder) == before
    run(project, "--", "sh", "-c", "touch made")
    assert (project.folder / "made").exists()
    project.write({"pyproject.toml": '[tool.meson]\nin-place = "yes"\n'})
    assert "invalid tool.meson.in-place" in project.error("mesonctl", "run", "--", "sh", "-c", "true")


@pytest.mark.parametrize(("dynamic", "is_default"), [(False, False), (False, True), (True, False), (True, True)])
def test_chain_shares_the_folder_and_repeats_only_changes(project, dynamic, is_default):
    flow = CHAIN.format(dynamic=dynamic, options="" if is_default else ", in_place=True")
    project.write({"flow.py": flow, "train.py": TRAIN, "score.py": "1 / 0", "rate": "1", ".cache/trainings": ""})
    project.write(DEFAULT if is_default else {})

    def start(*flags):
        done = project.start("mesonctl", "run", "flow.py", "--wait", *flags)
        assert done.stdout, done.stderr
        return meson.Run(done.stdout.split()[0]), (project.folder / ".cache/trainings").read_text()

    assert start()[0].state == "failed"
    project.write({"score.py": "open('score', 'w').write(open(open('best').read()).read())"})
    continued, trainings = start("--from=last")
    assert ((continued.result / "score").read_text(), trainings) == ("1", "x")
    for edit, score in ({"rate": "22"}, "22"), ({"train.py": TRAIN.replace("read_text()", "read_text() * 2")}, "2222"):
        project.write(edit)
        assert (start("--from=last")[0].result / "score").read_text() == score


@pytest.mark.parametrize("command", ['["sh", "train.sh"]', '["python3", "-S", "train.sh"]'])
def test_any_script_is_reused_until_its_code_changes(project, command):
    flow = f"import meson\n@meson.workflow\ndef seen():\n    meson.Script({command}, in_place=True)()"
    project.write({"flow.py": flow, "train.sh": ""})
    project.run("mesonctl", "run", "flow.py", "--wait")
    for edit, fate in ({}, "reused"), ({"train.sh": "# New."}, "runs"):
        project.write(edit)
        listed = project.start("mesonctl", "run", "flow.py", "--from=last", "--dry-run", "--json").stdout
        assert [it["fate"] for it in json.loads(listed)["steps"]] == [fate]


def test_second_run_in_a_folder_gets_a_warning(project):
    waits = "touch began; until [ -e ends ]; do sleep 0.05; done"
    first = project.run("mesonctl", "run", "--in-place", "--detach", "--cpus=0.1", "--", "sh", "-c", waits)
    until((project.folder / "began").exists)
    _, done = run(project, "--in-place", "--cpus=0.1", "--", "sh", "-c", "touch ends")
    assert "shares its folder with another run" in done.stderr
    meson.Run(first).wait(show=False)
    assert "another run" not in run(project, "--in-place", "--", "sh", "-c", "true")[1].stderr


def test_mixed_chain_of_a_dynamic_workflow_is_refused(project):
    body = "".join(f"    meson.Script(['true'], in_place={it})()\n" for it in (True, False))
    project.write({"flow.py": f"import meson\n@meson.workflow(dynamic=True)\ndef mixed():\n{body}"})
    assert "would not get all files of earlier scripts" in project.error("mesonctl", "run", "flow.py", "--wait")
