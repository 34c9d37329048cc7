"""Attempts record what they read. Users see the decisions that follow, and can overrule them."""

import json
import re
import shutil
import sqlite3
from contextlib import closing

import pandas
import pytest
from conftest import Cluster, program
from project import Project

import meson
from meson._client.client import Client

HEAD = """
import glob, os, pathlib, shutil, subprocess
import meson
from meson import step, workflow
OUT = pathlib.Path({outside!r})
"""


class User:
    """Has a project, and a folder for data beside it."""

    def __init__(self, folder, url):
        self.project, self.outside = Project(folder / "project", url), folder / "outside"
        self.name = re.sub(r"\W", "-", folder.name)
        self.outside.mkdir()

    def write(self, steps, body, options=""):
        flow = f"@workflow(name={self.name!r}, {options})\ndef flow():\n    " + "\n    ".join(body)
        self.project.write({"flow.py": steps})
        steps = (self.project.folder / "flow.py").read_text()
        self.project.write({"flow.py": f"{HEAD.format(outside=str(self.outside))}{steps}\n{flow}\n"})

    def run(self, *flags, **variables):
        """Returns the ended run."""
        done = self.project.start("mesonctl", "run", "flow.py", "--wait", *flags, **variables)
        self.printed = done.stdout + done.stderr
        assert done.stdout, self.printed
        return meson.Run(done.stdout.split()[0], Client())

    def reused(self, *flags, **variables):
        """Continues the last run. Returns the steps that it has reused."""
        self.run("--from", "last", *flags, **variables)
        return set(re.findall(r"^(\w+)(?: \(.*\))?: reused from", self.printed, re.MULTILINE))


@pytest.fixture
def user(cluster, bytecode, tmp_path, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)
    return User(tmp_path, cluster.url)


def test_edit_repeats_only_the_program_that_reads_the_file(user):
    assert shutil.which("Rscript"), "install R"
    scripts = {"a.py": "open('a.txt').read()", "b.sh": "cat b.txt", "c.R": "readLines('c.txt')"}
    user.project.write({**scripts, **{f"{name}.txt": "1\n" for name in "abcd"}})
    calls = ["meson.Script('a.py')()", "meson.Script(['sh', 'b.sh'])()", "meson.Script(['Rscript', 'c.R'])()", "d()"]
    user.write("@step\ndef d():\n    open('d.txt').read()", ["with meson.parallel():", *(f"    {it}" for it in calls)])
    user.run()
    for name in "abcd":
        user.project.write({f"{name}.txt": "2\n"})
        assert user.reused() == {*"abcd"} - {name}, user.printed
        assert f"{name}: not reused: file {name}.txt changed" in user.printed


def test_user_overrules_the_judge(user):
    steps = "plain = step(retries=0)\n"
    steps += "".join(
        f"@{'step(cache=True)' if it == 'c' else 'plain'}\ndef {it}():\n    return {it!r} * 1\n" for it in "abc"
    )
    user.write(steps, ["a()", "b()", "c()"])
    user.run()
    # `last` is a run of this workflow.
    user.project.run("mesonctl", "run", "--", "true")
    assert user.reused("--repeat", "b") == {"a", "c"}
    assert "b: not reused: you have asked to repeat it" in user.printed
    assert user.reused("--repeat", "a", "--repeat", "c") == set()
    assert "c: not reused: you have asked to repeat it" in user.printed
    user.write(steps.replace("* 1", "* 2"), ["a()", "b()", "c()"])
    code = "from flow import flow; print(flow.with_options(from_run='last', reuse=['a', 'c']).submit().id)"
    run = meson.Run(user.project.run("python", "-c", code)).wait(show=False)
    assert [run[it].result for it in "abc"] == ["a", "bb", "c"]

    def error(*flags):
        return user.project.error("mesonctl", "run", "flow.py", "--from", "last", *flags)

    assert 'no reusable step "x"\nhelp: name one of a, b, c' in error("--repeat", "x")
    assert "both to be repeated and to be reused" in error("--repeat", "a", "--reuse", "a")


def test_record_of_many_files_is_small_and_notices_each(user):
    for number in range(2_000):
        file = user.outside / f"{number % 50}/{number}"
        file.parent.mkdir(exist_ok=True)
        file.write_text("1")
    user.write("@step\ndef total():\n    return sum(int(it.read_text()) for it in OUT.glob('*/*'))", ["return total()"])
    user.run()
    assert "total" in user.reused()
    (user.outside / "49/1999").write_text("2")
    assert user.run("--from", "last").result == 2_001
    assert f"total: not reused: folder {user.outside}/ changed" in user.printed


def test_reads_without_a_plain_open_are_noticed(user):
    steps = """
    @step
    def database():
        import sqlite3
        return sqlite3.connect(f"file:{OUT}/db?mode=ro", uri=True).execute("select a from t").fetchone()[0]

    @step
    def table():
        import pandas
        return int(pandas.read_parquet(OUT / "table").a[0])

    @step
    def relative():
        return int(os.read(os.open("number", os.O_RDONLY, dir_fd=os.open(OUT, os.O_RDONLY)), 9))
    """

    def write(number):
        rows = pandas.DataFrame({"a": [number]})
        rows.to_parquet(user.outside / "table/0.parquet")
        with closing(sqlite3.connect(user.outside / "db")) as database:
            rows.to_sql("t", database, if_exists="replace")
        (user.outside / "number").write_text(str(number))

    (user.outside / "table").mkdir()
    user.write(steps, ["with meson.parallel():", "    all = [database(), table(), relative()]", "return all"])
    write(1)
    user.run()
    assert user.reused() >= {"database", "table", "relative"}, user.printed
    write(2)
    assert user.run("--from", "last").result == [2, 2, 2]


def test_record_with_a_gap_keeps_no_result(user):
    steps = """
    @step(cache=True)
    def load():
        import resource, sys
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        size = (OUT / "rows").stat().st_size
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        subprocess.run([sys.executable, "-c", ""])
        return size
    """
    user.write(steps, ["return load()"])
    for size in (1, 2):
        (user.outside / "rows").write_text("x" * size)
        assert user.run().result == size


def test_executor_without_records_causes_no_stale_result(bytecode, tmp_path, monkeypatch, request):
    monkeypatch.setenv("MESON_EXECUTOR_UNOBSERVED", "1")
    cluster = Cluster(tmp_path, "dev", "--http", "ADDRESS", "--data", "data", "--agents", "1")
    request.addfinalizer(cluster.stop)
    cluster.wait()
    monkeypatch.setenv("MESON_URL", cluster.url)
    user = User(tmp_path, cluster.url)
    body = "return open('RATE'.lower()).read() + os.environ['unit'.upper()]"
    steps = f"@step\ndef a():\n    {body}\n@step(cache=True)\ndef b():\n    {body}"
    user.write(steps, ["return [a(), b()]"], "defaults={'files': ['rate']}")
    user.project.write({"rate": "1"})
    user.run(UNIT="s")
    for rate, unit in ("2s", "2m"):
        user.project.write({"rate": rate})
        assert user.run("--from", "last", UNIT=unit).result == [rate + unit] * 2


def test_output_that_another_run_has_replaced_is_written_again(user):
    steps = """
    @step
    def write():
        (OUT / "features").write_text(os.environ["KIND"])

    @step
    def read():
        return (OUT / "features").read_text()
    """
    user.write(steps, ["write()", "return read()"])
    first = user.run(KIND="first")
    assert "write" in user.reused(KIND="first")
    user.run(KIND="other")
    assert user.run("--from", first.id, KIND="first").result == "first"


def test_warm_process_depends_on_its_earlier_reads(user):
    steps = """
    KNOWN = {}

    @step(cache=True, warm=True)
    def scale(number):
        if not KNOWN:
            KNOWN["factor"] = int(open("factor").read())
        return number * KNOWN["factor"]
    """
    user.write(steps, ["return [scale(1), scale(2)]"], "dynamic=True, files=['factor']")
    for factor in (1, 5):
        user.project.write({"factor": str(factor)})
        assert user.run().result == [factor, 2 * factor]


def test_warm_process_ends_when_its_outside_data_changes(user):
    steps = """
    KNOWN = {}

    @step(warm=True)
    def score():
        if not KNOWN:
            os.symlink(OUT, "linked")
            KNOWN["model"] = open("linked/model").read()
        return KNOWN["model"]
    """
    user.write(steps, ["return score()"])
    for model in ("old", "newer"):
        (user.outside / "model").write_text(model)
        assert user.run().result == model


def test_checkpoint_remembers_the_data_of_a_cancelled_attempt(user):
    steps = """
    @step
    def train():
        state = meson.checkpoint_dir() / "state"
        if not state.exists():
            state.write_text((OUT / "first").read_text())
            meson.checkpoint()
            subprocess.run(f"touch {OUT}/saved; until [ -e {OUT}/go ]; do sleep 0.05; done", shell=True)
        return state.read_text()
    """
    user.write(steps, ["return train()"])
    (user.outside / "first").write_text("old")
    cancelled = meson.Run(user.project.run("mesonctl", "run", "flow.py"))
    while not (user.outside / "saved").exists():
        assert cancelled.state in ("queued", "running")
    user.project.run("mesonctl", "cancel", cancelled.id)
    user.project.start("mesonctl", "status", cancelled.id, "--watch")
    (user.outside / "go").touch()
    resumed = user.run("--from", cancelled.id)
    assert "continued from checkpoint 1" in user.printed
    (user.outside / "first").write_text("newer")
    assert [user.run("--from", it.id).result for it in (cancelled, resumed)] == ["newer", "newer"]


def test_retry_repeats_outdated_steps_but_spares_checkpoints(user):
    steps = """
    @step
    def load():
        return (OUT / "rows").read_text()

    @step(retries=0)
    def train(rows):
        if (OUT / "saves").exists():
            (meson.checkpoint_dir() / "state").touch()
            meson.checkpoint()
        assert (OUT / "works").exists()
        return rows
    """
    user.write(steps, ["return train(load())"])
    (user.outside / "rows").write_text("old")
    run = user.run()
    (user.outside / "saves").touch()
    (user.outside / "rows").write_text("new")
    printed = user.project.start("mesonctl", "retry", run.id).stderr
    assert f"load: repeated by the retry: file {user.outside}/rows changed" in printed
    with pytest.raises(meson.RunFailed):
        run.wait(show=False)
    assert run["load"].result == "new"

    (user.outside / "works").touch()
    (user.outside / "rows").write_text("newest")
    assert "step train would lose its checkpoint" in user.project.error("mesonctl", "retry", run.id)
    assert run.retry("load").result == "newest"


def test_retry_writes_again_only_what_a_cleanup_has_deleted(user):
    steps = """
    @step
    def consume():
        (OUT / "inbox").read_text()

    @step
    def archive():
        (OUT / "inbox").unlink()

    @step
    def stage():
        (OUT / "scratch").mkdir()
        (OUT / "scratch/part").write_text("rows")

    @step(retries=0)
    def train():
        assert (OUT / "works").exists()
        return len(glob.glob(f"{OUT}/scratch/*"))

    @step(cleanup=True)
    def remove():
        shutil.rmtree(OUT / "scratch", ignore_errors=True)
    """
    user.write(steps, ["consume()", "archive()", "stage()", "parts = train()", "remove()", "return parts"])
    (user.outside / "inbox").touch()
    run = user.run()
    (user.outside / "works").touch()
    assert run.retry().result == 1


def test_no_value_of_a_variable_or_secret_is_stored(user, cluster):
    steps = """
    @step(cache=True, env={"KEY": meson.secret("observed-key")})
    def look():
        return os.path.exists(OUT / os.environ["KEY"]) + len(os.environ["PASSWORD"])
    """
    user.write(steps, ["look()"])
    user.project.run("sh", "-c", f"echo key-that-is-secret | {program('mesonctl')} secret set observed-key")
    run = user.run(PASSWORD="password-that-is-secret")
    assert run.state == "succeeded", user.printed
    user.project.run("mesonctl", "backup", user.outside / "backup")
    stored = b"".join(it.read_bytes() for it in user.outside.rglob("*") if it.is_file())
    assert run.id.encode() in stored
    assert b"is-secret" not in stored
    assert "is-secret" not in json.dumps(Client().get(f"/v1/runs/{run.id}/events"))


def test_data_that_is_tried_as_a_path_costs_no_memory(user):
    steps = """
    @step(retries=0, cache=True)
    def decode():
        import tracemalloc
        texts = [f"{number}" + "abcdefgh/" * size for number in range(5) for size in (2_000, 120_000)]
        tracemalloc.start()
        assert not any(os.path.isfile(it) or os.getenv(it[:20_000]) for it in texts)
        return tracemalloc.get_traced_memory()[1]
    """
    user.write(steps, ["return decode()"])
    assert user.run().result < 5 << 20
    assert user.run()["decode"].state == "memoized"


def test_record_above_its_limit_fails_no_step_and_keeps_no_result(user):
    steps = """
    @step(retries=0, cache=True)
    def look():
        with open(OUT / "starts", "a") as file:
            file.write("x")
        # 900 paths of 2 kB, and at most 30 in each folder.
        deep = "/".join(["d" * 250] * 8)
        paths = [OUT / f"{it // 30}/{deep}/{it}" for it in range(900)]
        for it in paths:
            os.stat(it)
        return sum(it.stat().st_size for it in paths)
    """
    for number in range(900):
        file = user.outside.joinpath(str(number // 30), *["d" * 250] * 8, str(number))
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    user.write(steps, ["return look()"])
    assert user.run().result == 0
    file.write_text("1")
    assert user.run().result == 1
    assert (user.outside / "starts").read_text() == "xx"


def test_step_that_is_not_observed_depends_on_more(user):
    body = """():
    import posix
    values = open("rate").read(), os.environ["TINU"[::-1]]
    return [os.stat is posix.stat and os.environ.__getitem__.__module__ == "os", *values]
"""
    options = {"observed": "", "plain": "observe=False", "warm": "observe=False, warm=True"}
    steps = "".join(f"@step(cache=True, {it})\ndef {name}{body}" for name, it in options.items())
    user.write(steps, ["return [observed(), plain(), warm()]"], "defaults={'files': ['rate']}")
    for rate, unit in "1s", "2s", "2m":
        user.project.write({"rate": rate})
        assert user.run(UNIT=unit).result == [[it, rate, unit] for it in (False, True, True)]
    assert user.run(UNIT="m")["plain"].state == "memoized"
