"""A laptop and a cluster judge outside files alike, and no effect is repeated in silence."""

import ctypes
import json
import os
import sqlite3
from contextlib import closing, contextmanager

import pytest
from dynamic import until
from project import Project
from test_observed import User

import meson

DATABASE = """
import contextlib, sqlite3

def query(text):
    with contextlib.closing(sqlite3.connect(OUT / "sales.db")) as database, database:
        return database.execute(text).fetchall()

@step
def rate():
    return int((OUT / "rate").read_text())

@step
def load(amount):
    query(f"insert into sales values ({amount})")

@step(retries=0)
def report():
    assert (OUT / "online").exists()
    return query("select sum(amount) from sales")[0][0]
"""


@pytest.fixture(params=["dev", "machines"])
def user(request, bytecode, tmp_path, monkeypatch):
    url = request.getfixturevalue("cluster" if request.param == "dev" else "machines").url
    monkeypatch.setenv("MESON_URL", url)
    user = User(tmp_path, url)
    if request.param == "machines":
        user.outside = request.getfixturevalue("machines").shared_folder()
    return user


on_laptop = pytest.mark.parametrize("user", ["dev"], indirect=True)


def query(user, text):
    with closing(sqlite3.connect(user.outside / "sales.db")) as database, database:
        return database.execute(text).fetchall()


def status(user, run):
    return json.loads(user.project.start("mesonctl", "status", run.id, "--json").stdout)


def verdicts(user, *command):
    done = user.project.start("mesonctl", *command, "--dry-run", "--json")
    assert done.returncode == 0, done.stderr
    return {it["step"]: (it["fate"], it["reason"]) for it in json.loads(done.stdout)["steps"]}


def failed_report(user):
    user.write(DATABASE, ["load(rate())", "load(20)", "return report()"])
    query(user, "create table sales (amount)")
    (user.outside / "rate").write_text("100")
    run = user.run()
    assert run.state == "failed", user.printed
    return run


def test_own_inserts_are_no_change_and_foreign_ones_a_question(user):
    failed_report(user)
    run = user.run("--from", "last")
    assert query(user, "select * from sales") == [(100,), (20,)], user.printed
    assert not status(user, run).get("warnings")

    query(user, "insert into sales values (3)")
    (user.outside / "online").touch()
    for command in ["run", "flow.py", "--from", "last"], ["retry", run.id]:
        refusal = user.project.error("mesonctl", *command)
        assert f"{user.outside}/sales.db" in refusal and "--reuse load --reuse load_2" in refusal
    assert user.run("--from", "last", "--reuse", "load", "--reuse", "load_2").result == 123, user.printed


def test_insert_of_a_called_workflow_is_no_certain_change(user):
    count = "@step\ndef count():\n    return len(query('select * from sales'))"
    calls = ["count()", "@workflow", "def inner():", "    load(1)", "inner()", "return report()"]
    user.write(DATABASE + count, calls)
    query(user, "create table sales (amount)")
    run = user.run()
    (user.outside / "online").touch()
    refusal = user.project.error("mesonctl", "run", "flow.py", "--from", run.id)
    assert "sales.db has changed, perhaps by a step of its run" in refusal
    assert run.retry().result == 1


def test_dry_runs_name_the_file_and_the_user_can_keep_the_result(user):
    run = failed_report(user)
    (user.outside / "rate").write_text("1")
    (user.outside / "online").touch()
    for command in ["retry", run.id], ["run", "flow.py", "--from", run.id]:
        found = verdicts(user, *command)
        assert found["rate"] == ("runs", f"file {user.outside}/rate changed; to keep its result, use --reuse rate")
        assert found["load"][0] != "reused"
        found = verdicts(user, *command, "--reuse", "rate")
        assert [found[it][0] for it in ("rate", "load", "report")] == ["reused", "reused", "runs"]
    assert status(user, run)["retries"] == 0
    assert "add `--reuse rate`" in user.project.error("mesonctl", "retry", run.id, "--reuse", "load")
    assert "rate" in user.project.error("mesonctl", "retry", run.id, "--reuse", "rat")
    assert run.retry(reuse=["rate"]).result == 120


def test_cache_notices_a_file_that_a_step_of_the_run_has_waited_for(user):
    steps = """
    @step(cache=True)
    def read(name):
        return (OUT / name).read_text()

    @step
    def deliver():
        os.system(f"cp {OUT}/next {OUT}/late")
    """
    user.write(steps, ["first = read('early')", "deliver()", "return first, read('late')"])
    for name in "early", "next":
        (user.outside / name).write_text("1")
    assert user.run().result == ("1", "1")
    (user.outside / "next").write_text("2")
    run = user.run()
    assert run.result == ("1", "2")
    assert [it["state"] for it in status(user, run)["steps"][:3]] == ["memoized", "succeeded", "succeeded"]


def test_files_of_programs_and_native_readers_count(user):
    steps = """
    @step(cache=True)
    def count(path, log):
        return subprocess.check_output(f"cat {path}; echo >> {log}", shell=True, text=True)

    @step(cache=True)
    def native():
        from pyarrow import fs
        return fs.LocalFileSystem().open_input_stream(f"{OUT}/other").read().decode()
    """
    user.write(steps, ["return count(f'{OUT}/rows', f'{OUT}/log'), native()"])
    Project(user.outside, "").write({"rows": "1", "other": "1", "log": ""})
    assert not status(user, user.run()).get("warnings")
    (user.outside / "log").write_text("")
    view = status(user, user.run())
    assert ([it["state"] for it in view["steps"][:2]], view.get("warnings")) == (["memoized"] * 2, None)
    assert (user.outside / "log").read_text() == ""
    Project(user.outside, "").write({"rows": "2", "other": "3"})
    assert user.run().result == ("2", "3")


@on_laptop
def test_lost_files_are_named_in_the_output_of_both_commands(user):
    steps = """
    @step
    def create():
        (OUT / "data.csv").write_text("1")

    @step
    def append():
        with open(OUT / "rows.log", "a") as file:
            file.write("row")

    @step(retries=0)
    def train():
        os.system("true")
        assert (OUT / "online").exists()
    """
    user.write(steps, ["append()", "create()", "train()"])
    run = user.run()
    for name in "data.csv", "rows.log":
        (user.outside / name).unlink()
    for command in ["run", "flow.py", "--from", run.id], ["retry", run.id]:
        assert "rows.log, which is gone" in user.project.error("mesonctl", *command)
        done = user.project.start("mesonctl", *command, "--reuse", "append", "--dry-run")
        assert f"it has written {user.outside}/data.csv, which is gone" in done.stdout


def test_cleanup_is_named_and_a_step_can_undo_nothing(user):
    steps = """
    @step
    def train():
        with open(OUT / "trainings", "a") as file:
            file.write("x")

    @step(retries=0)
    def upload():
        assert (OUT / "online").exists()

    @step(undoes=UNDOES)
    def alert(text):
        print(text)
    """
    body = ["train()", "try:", "    upload()", "except Exception as error:", "    alert(f'{error}')", "    raise"]
    for undoes, flags, count in [(True, ["--from", "train"], 2), (True, ["--reuse", "train"], 1), (False, [], 1)]:
        (user.outside / "online").unlink(missing_ok=True)
        (user.outside / "trainings").write_text("")
        user.write(steps.replace("UNDOES", str(undoes)), body, "dynamic=True")
        run = user.run()
        (user.outside / "online").touch()
        if undoes:
            assert "the cleanup alert may have undone its work" in user.project.error("mesonctl", "retry", run.id)
        done = user.project.start("mesonctl", "retry", run.id, "--wait", *flags)
        assert done.returncode == 0, done.stderr
        assert (user.outside / "trainings").read_text() == "x" * count


@on_laptop
def test_listing_depends_on_all_variables_in_both_clients(user):
    steps = """
    os.environ.setdefault("SET_BY_AN_IMPORT", "1")

    @step(cache=True)
    def train():
        import ctypes.util, platform
        platform.processor(), ctypes.util.find_library("m")
        return dict(os.environ).get("RATE")
    """
    user.write(steps, ["return train()"])
    user.project.run("python", "-c", "import flow; flow.flow.submit().wait()", RATE="1")
    view = status(user, user.run(RATE="1"))
    assert (view["steps"][0]["state"], view.get("warnings")) == ("memoized", None)
    view = status(user, user.run(RATE="1", KEY="1"))
    assert view["steps"][0]["state"] == "succeeded"
    assert user.run(RATE="2").result == "2"


@pytest.fixture
def mounted(request, user):
    """Returns a context in which all agents have another file system at a folder."""
    if os.geteuid() != 0:
        pytest.skip("a mount needs root")
    library, is_apart = ctypes.CDLL(None, use_errno=True), request.node.callspec.params["user"] == "machines"
    # A machine gets the mounts of the host at its start.
    spread = request.getfixturevalue("machines").kill_agent if is_apart else lambda: None

    @contextmanager
    def mount(folder, kind):
        # The server of this device never answers.
        device = os.open("/dev/fuse", os.O_RDWR)
        options = f"fd={device},rootmode=40000,user_id=0,group_id=0" if kind == "fuse" else ""
        status = library.mount(b"other", bytes(folder), kind.encode(), 0, options.encode())
        assert status == 0, os.strerror(ctypes.get_errno())
        try:
            spread()
            yield
        finally:
            os.close(device)
            library.umount2(bytes(folder), 2)
            spread()

    return mount


def cached_reads(user):
    steps = """
    @step(cache=True, retries=0)
    def read(folder):
        return (OUT / folder / "rows").read_text()
    """
    user.write(steps, ["with meson.parallel():", "    far, near = read('far'), read('near')", "return far, near"])
    Project(user.outside, "").write({"far/rows": "1", "near/rows": "1"})
    user.run()


def test_mount_that_hangs_is_named_and_hides_no_other_change(user, mounted):
    cached_reads(user)
    (user.outside / "near/rows").write_text("2")
    with mounted(user.outside / "far", "fuse"):
        run = meson.Run(user.project.run("mesonctl", "run", "flow.py"))
        # The step then hangs, as in a fresh run.
        until(lambda: all(it.get("reuse") for it in status(user, run)["steps"][:2]))
    reasons = [it["reuse"] for it in status(user, run)["steps"][:2]]
    assert "far/rows was not checked" in reasons[0] and "near/rows changed" in reasons[1]
    user.project.start("mesonctl", "status", run.id, "--watch")


@pytest.mark.parametrize("user", ["machines"], indirect=True)
def test_agent_without_the_mount_gives_no_old_result(user, mounted):
    cached_reads(user)
    (user.outside / "far/rows").write_text("2")
    with mounted(user.outside / "far", "tmpfs"):
        run = user.run()
    assert run.state == "failed" and f"{user.outside}/far/rows" in user.printed
    assert user.run().result == ("2", "1")
