"""What `mesonctl` and the client in Python print about files and runs."""

import json
import re

import pytest

import meson

FLOW = """
import collections, meson

@meson.step
def fit(rate):
    meson.log(step=0, loss=rate)

@meson.step
def make(size):
    return collections.deque(range(size * 100_000))

@meson.workflow
def tried(size: int = 1):
    fit.search({"rate": [7, 4]}, minimize="loss", trials=3)
    make(size)
"""


@pytest.mark.parametrize(
    "script",
    [
        "import meson; meson.log(step=1, loss=1)",
        "import argparse; argparse.ArgumentParser().error('no rate')",
        "import sys; rate = sys.argv[1]",
        "rate = 1",
    ],
)
def test_script_in_place_of_a_workflow_gets_its_command(project, script):
    project.write({"train.py": script})
    error = project.error("mesonctl", "run", "train.py")
    assert "`mesonctl run -- python3 train.py`" in error and "executor" not in error


def test_logs_are_in_order_and_messages_are_plain(project, monkeypatch):
    flow = r"""
        import warnings, meson
        warnings.warn("\x1b[35mcareful")

        @meson.workflow
        def rounds():
            with meson.for_each(n=[1, 2], max_parallel=1):
                meson.command("echo train", name="train")
                meson.command("echo evaluate", name="evaluate")
            meson.command(r"printf '\033[35mpurple\007\n' >&2; false", name="end", retries=0)
    """
    project.write({"flow.py": flow})
    printed = project.error("mesonctl", "run", "flow.py", "--wait")
    assert "warning: flow.py:3: careful\n" in printed
    monkeypatch.setenv("MESON_URL", project.url)
    run = meson.Run(printed.split()[0])
    with pytest.raises(meson.RunFailed) as failed:
        run.wait()
    shown = [project.start("mesonctl", it, run.id).stdout for it in ("status", "explain", "history")]
    for text in [printed, str(failed.value), *shown]:
        assert "purple" in text and not re.search("[\x1b\x07]", text)
    for log in [run.logs(), project.start("mesonctl", "logs", run.id).stdout]:
        assert re.findall(r"^\S+$", log, re.MULTILINE) == [*["train", "evaluate"] * 2, "\x1b[35mpurple\x07"]
    assert run.id in project.start("mesonctl", "run", "list").stdout
    assert f"run {run.id} failed" in project.error("mesonctl", "retry", run.id, "--wait")
    assert run.logs("end").count("purple") == 2


def test_warning_comes_before_the_code_of_a_script_and_an_imported_workflow_runs(project):
    project.write({"train.py": "print('epoch 1')", "flow.py": FLOW, "other.py": "from flow import tried; print(1)"})
    printed = project.error("mesonctl", "run", "train.py")
    assert printed.index("mesonctl run -- python3 train.py") < printed.index("epoch 1")
    project.run("mesonctl", "check", "other.py")
    assert "'-- --C'" not in project.error("mesonctl", "run", "train.py", "--C", "2")


def test_trials_and_values_are_explained(project):
    project.write({"flow.py": FLOW})
    run = project.start("mesonctl", "run", "flow.py", "--wait", "-p", "size=3").stdout.split()[0]
    metrics = project.start("mesonctl", "metrics", run).stdout
    rates = re.findall(r"fit\[(\d)\] +rate=(\d)", metrics)
    assert len(rates) == 3 and rates == re.findall(r"fit\[(\d)\] +loss +\S+ +(\d)", metrics)
    project.run("mesonctl", "alias", "set", "queue@best", run, "--step=make")
    for named in ([run, "make"], ["queue@best"]):
        code = project.start("mesonctl", "fetch", *named).stderr.split("to load it: ")[1]
        assert project.run("python", "-c", f"import meson; print(len({code}))") == "300000"


def test_run_of_a_workflow_has_its_git_commit(project):
    flow = "import meson\n@meson.step\ndef only(): pass\n@meson.workflow\ndef tagged(): only()"
    project.write({"flow.py": flow, ".gitignore": "__pycache__"})
    commit = ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "--allow-empty", "-m", "next"]

    def submit(tags, key=None):
        flags = [f"--tag={name}={it}" for name, it in tags.items()] + ([f"--key={key}-1"] if key else [])
        code = f"from flow import tagged; print(tagged.with_options(tags={tags}, key={key!r}).submit().id)"
        runs = [project.run("mesonctl", "run", "flow.py", *flags), project.run("python", "-c", code)]
        one, other = (json.loads(project.start("mesonctl", "status", it, "--json").stdout)["tags"] for it in runs)
        assert one == other
        return one, runs

    own, many = {"team": "ads"}, {f"t{it}": "x" for it in range(31)}
    project.run("git", "init")
    project.run("git", "add", ".")
    assert submit(own)[0] == own
    project.run(*commit)
    assert submit(own)[0] == {**own, "git_commit": project.run("git", "rev-parse", "HEAD"), "git_dirty": "false"}
    assert submit(many)[0] == many
    keyed = submit(own, "nightly")
    project.run(*commit)
    assert submit(own, "nightly") == keyed
    project.write({".gitignore": "__pycache__\nflow.py"})
    assert submit(own)[0]["git_dirty"] == "true"
    project.run("git", "rm", "--cached", "flow.py")
    project.run(*commit, "--all")
    assert submit(own)[0]["git_dirty"] == "true"


@pytest.mark.parametrize("ignored", ["other.py", "flow.py", "flow.star", "job.sh"])
def test_run_with_ignored_code_differs_from_its_commit(project, ignored):
    step = 'command("true", name="job", files=["job.sh", "empty.py"])'
    project.write(
        {
            "flow.py": f"import meson\n@meson.workflow\ndef tagged(): meson.{step}",
            "flow.star": f'job = {step}\nworkflow(name = "tagged", flow = job)',
            "job.sh": "",
            "empty.py": "",
            ".gitignore": f"__pycache__\n{ignored}",
        }
    )
    project.run("git", "init")
    project.run("git", "add", ".")
    project.run("git", "-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "first")
    for file, *command in [
        ("flow.py", "mesonctl", "run", "flow.py"),
        ("flow.py", "python", "-c", "from flow import tagged; print(tagged.submit().id)"),
        ("flow.star", "mesonctl", "run", "flow.star"),
    ]:
        tags = json.loads(project.start("mesonctl", "status", project.run(*command), "--json").stdout)["tags"]
        assert json.loads(tags["git_dirty"]) == (ignored in (file, "job.sh")), command


def test_metrics_show_the_parameters_of_a_late_iteration(project):
    flow = """
        import meson

        @meson.step(warm=True)
        def fit(rate):
            if rate == 6000:
                meson.log(step=0, loss=1)

        @meson.workflow
        def late():
            fit.map(rate=range(5000, 6001))
    """
    project.write({"flow.py": flow})
    run = project.start("mesonctl", "run", "flow.py", "--wait").stdout.split()[0]
    assert re.search(r"fit\[1000\] +rate=6000", project.start("mesonctl", "metrics", run).stdout)
