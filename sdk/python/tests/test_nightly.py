"""The time of a run, repeats of a day, data that is late, and the versions of a model."""

import json
import subprocess
import time
import uuid
from datetime import date, datetime, timezone

import pytest

import meson
from meson import MesonError, step, workflow

HEAD = """
import pathlib
import meson
from meson import step, workflow
HOME = pathlib.Path({home!r})
NAME = {name!r}
ALIAS = NAME + "@champion"
BERLIN = meson.cron("30 0 * * *", timezone="Europe/Berlin")

def note(text):
    with open(HOME / "notes", "a") as file:
        print(text, file=file)
"""


class Team:
    """Has one file, whose workflow `flow` has a name of its own."""

    def __init__(self, project):
        self.project, self.name = project, f"n{uuid.uuid4().hex[:8]}"
        self.alias = f"{self.name}@champion"

    def write(self, code):
        self.project.write({"flow.py": code})
        file = self.project.folder / "flow.py"
        file.write_text(HEAD.format(home=str(self.project.folder), name=self.name) + file.read_text())

    def edit(self, old, new):
        file = self.project.folder / "flow.py"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def json(self, *command):
        done = self.project.start("mesonctl", "--json", *command)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def ended(self, run):
        self.project.start("mesonctl", "status", run, "--watch")
        return self.json("status", run)

    def run(self, *arguments):
        return self.ended(self.json("run", *arguments)["id"])

    def days(self, first, last, *more):
        return self.json("days", self.name, "--from", first, "--to", last, *more)["days"]

    def backfill(self, first, last, *more):
        started = self.json("backfill", self.name, "--from", first, "--to", last, *more)
        until(lambda: not self.json("workflow", "show", self.name).get("backfills"))
        return started

    def notes(self):
        file = self.project.folder / "notes"
        return file.read_text().splitlines() if file.exists() else []

    def champion(self):
        return self.project.run("python", "-c", f"import meson; print(meson.alias({self.alias!r}))")


def until(look):
    end = time.monotonic() + 180
    while not (found := look()):
        assert time.monotonic() < end
        time.sleep(0.1)
    return found


@pytest.fixture
def team(project):
    team = Team(project)
    yield team
    for name in team.name, f"{team.name}_next":
        project.start("mesonctl", "workflow", "delete", name)


def test_calls_and_followers_get_the_day_once(team):
    team.write("""
        @step
        def see(who, at, day):
            note(f"{who} {at:%F %H:%M %z} {day}")

        @workflow(dynamic=True)
        def called():
            see("called", meson.scheduled_at(), meson.scheduled_at().date())

        @workflow(name=NAME, schedule=BERLIN)
        def flow():
            called()

        @workflow(name=NAME + "_next", triggers=[meson.after(NAME)])
        def follower():
            see("next", meson.scheduled_at(), meson.scheduled_at().date())
    """)
    for name in "follower", "flow":
        team.json("deploy", f"flow.py:{name}")
    team.backfill("2026-03-29", "2026-03-30")
    times = ["2026-03-29 00:30 +0100 2026-03-29", "2026-03-30 00:30 +0200 2026-03-30"]
    until(lambda: len(team.notes()) == 4)
    assert sorted(team.notes()) == [f"{who} {at}" for who in ("called", "next") for at in times]

    # The followers start in the order of the ends, so the second one shows that the first has none.
    assert team.run(team.name, "--at", "2026-03-29")["time"] == "2026-03-29T00:30:00.000+01:00"
    team.run(team.name, "--at", "2026-03-30", "--trigger")
    until(lambda: len(team.notes()) >= 5)
    assert team.notes()[4:] == [f"next {times[1]}"]


def test_retry_neither_replaces_a_later_run_nor_starts_followers_twice(team):
    team.write("""
        @step(retries=0)
        def write(day):
            assert str(day) != "2026-03-01" or (HOME / "mended").exists()

        @step
        def see(day):
            note(day)

        @workflow(name=NAME, schedule=BERLIN)
        def flow():
            write(meson.scheduled_at().date())

        @workflow(name=NAME + "_next", triggers=[meson.after(NAME)])
        def follower():
            see(meson.scheduled_at().date())
    """)
    for name in "follower", "flow":
        team.json("deploy", f"flow.py:{name}")
    failed = team.run(team.name, "--at", "2026-03-01")["id"]
    team.project.write({"mended": ""})
    later = team.run(team.name, "--at", "2026-03-01")["id"]
    refused = team.project.start("mesonctl", "retry", failed)
    assert refused.returncode != 0 and f"run {later} has replaced {failed}" in refused.stderr

    team.json("retry", later, "--from", "write")
    assert team.ended(later)["state"] == "succeeded"
    team.run(team.name, "--at", "2026-03-02")
    until(lambda: "2026-03-02" in team.notes())
    assert len(team.json("runs", "--workflow", f"{team.name}_next")["items"]) == 2


def test_repeat_keeps_given_values_and_unchanged_work(team):
    team.write("""
        @step
        def train():
            note("trained")
            return {"weight": 2}

        @step(retries=0)
        def publish(model, market, title, limit, day):
            note(f"{market} {title} {limit} {day} {model['wieght']}")

        @workflow(name=NAME, schedule=BERLIN)
        def flow(market: str = "sandbox", title: str = "old", limit: int | None = None):
            publish(train(), market, title, limit, meson.scheduled_at().date())
    """)
    team.edit("import pathlib", "from __future__ import annotations\nimport pathlib")
    team.project.run("python", "-c", "from flow import flow; flow.deploy(params={'market': 'norway'})")
    day = ("2026-03-01", "2026-03-01")
    team.backfill(*day)
    failed = team.days(*day)[0]["run"]
    team.edit("wieght", "weight")
    team.edit('"old"', '"new"')

    assert team.run("flow.py", "--from", failed, "-p", "limit=3")["state"] == "succeeded"
    assert team.run("flow.py", "--from", "last")["state"] == "succeeded"
    team.json("deploy", "flow.py")
    assert team.run(team.name, "--from", failed, "-p", "market=peru")["state"] == "succeeded"
    assert team.run("--from", failed)["state"] == "failed"
    assert team.days(*day)[0]["state"] == "failed"
    assert team.backfill(*day)["skips"] == {"failed": 1}
    assert len(team.backfill(*day, "--repeat", "failed")["starts"]) == 1
    (outcome,) = team.days(*day)
    assert (outcome["state"], outcome["repeats"]) == ("succeeded", 2)
    published = ["norway new 3 2026-03-01 2", "peru new None 2026-03-01 2", "norway new None 2026-03-01 2"]
    assert team.notes() == ["trained", *published]
    team.run("--from", outcome["run"], "--force")
    assert team.notes()[4:] == ["trained", published[2]]


def test_late_data_is_awaited_and_a_correction_is_stale(team):
    team.write("""
        @step
        def total(folder):
            note((folder / "rows").read_text())

        @workflow(name=NAME, schedule=BERLIN)
        def flow(root: str = str(HOME)):
            path = meson.text(root, "/day=", meson.scheduled_at().date())
            total(meson.external(path, wait="1h", marker="_SUCCESS", retry_delay="200ms"))
    """)
    team.json("deploy", "flow.py")
    days = ("2026-03-01", "2026-03-02")
    team.project.write({"day=2026-03-01/rows": "half", "day=2026-03-02/rows": "b", "day=2026-03-02/_SUCCESS": ""})
    run = team.json("run", team.name, "--at", days[0])["id"]
    until(lambda: "waiting for its data" in team.project.start("mesonctl", "explain", run).stdout)
    assert "has not ended" in team.project.error("mesonctl", "run", team.name, "--at", days[0])
    assert team.backfill(*days)["skips"] == {"running": 1}
    team.project.write({"day=2026-03-01/rows": "a", "day=2026-03-01/_SUCCESS": ""})
    assert team.ended(run)["state"] == "succeeded"

    team.project.write({"day=2026-03-02/rows": "corrected"})
    assert [it["state"] for it in team.days(*days, "--stale")] == ["succeeded", "stale"]
    assert team.backfill(*days, "--repeat", "stale")["starts"] == ["2026-03-02T00:30:00.000+01:00"]
    assert [it["state"] for it in team.days(*days, "--stale")] == ["succeeded", "succeeded"]
    assert team.notes() == ["b", "a", "corrected"]


def test_bad_input_names_its_cause_and_starts_nothing(team):
    team.write("""
        @workflow(name=NAME, schedule=meson.cron("0 6 * * 1"))
        def flow():
            meson.external("${{ run.day }}".join([f"{HOME}/never/", ""]), wait="1s")
    """)
    team.json("deploy", "flow.py")
    for command, cause in [
        (("run", team.name, "--at", "2026-03-03"), "has no time at 2026-03-03"),
        (("run", team.name, "--at", "2099-03-02"), "in the future"),
        (("backfill", team.name, "--from", "1926-01-01", "--to", "2026-01-01"), "from 1970 on"),
        (("backfill", team.name, "--from", "2026-01-01", "--to", "2126-01-01"), "not a period in the past"),
        (("backfill", team.name, "--stop", "abc"), "has no backfill"),
    ]:
        assert cause in team.project.error("mesonctl", *command)
    assert team.json("runs", "--workflow", team.name)["items"] == []
    for start, end in [("2026-03-03", "2026-03-08"), ("2099-01-01", "2099-02-01")]:
        assert team.json("days", team.name, "--from", start, "--to", end)["days"] == []
    error = team.run(team.name, "--at", "2026-03-02")["error"]
    assert "has not arrived within 1s" in error
    assert "never/2026-03-02" in error


def test_day_whose_run_is_deleted_is_missing_again(team):
    team.write("""
        @workflow(name=NAME, schedule=BERLIN)
        def flow():
            meson.noop()
    """)
    team.json("deploy", "flow.py")
    day = ("2026-03-01", "2026-03-01")
    team.backfill(*day)
    team.json("delete", team.days(*day)[0]["run"])
    assert team.days(*day)[0]["state"] == "missing"
    assert len(team.backfill(*day)["starts"]) == 1
    assert team.days(*day)[0]["state"] == "succeeded"


CONTEST = """
    @step
    def fit(data):
        accuracy = float(data.read_text())
        meson.log(step=1, accuracy=accuracy)
        return accuracy

    @step
    def beats(model, champion):
        return champion is None or model > champion

    @step(retries=0)
    def score(model):
        note(f"scored with {model}")
        assert not (HOME / "broken").exists()

    @workflow(name=NAME, schedule=BERLIN)
    def flow(file: str = "", asks: bool = False):
        model = fit(meson.external(meson.text(HOME, "/", file)))
        with meson.when(beats(model, meson.alias(ALIAS))):
            with meson.when(asks):
                meson.approval("Promote?", name="review")
            meson.promote(model, ALIAS)
        score(meson.alias(ALIAS, name="live"))
"""


def contest(team, accuracy, *more):
    team.project.write({str(accuracy): str(accuracy)})
    return team.json("run", "flow.py", "-p", f"file={accuracy}", *more)["id"]


def test_late_approval_compares_again(team):
    team.write(CONTEST)
    worse = contest(team, 0.6, "-p", "asks=true")
    until(lambda: worse in team.project.start("mesonctl", "approvals").stdout)
    team.ended(contest(team, 0.9))
    team.json("approve", worse, "review")
    assert "has moved" in team.ended(worse)["error"]
    team.json("retry", worse)
    assert team.ended(worse)["state"] == "succeeded"
    assert team.champion() == "0.9"
    # Its failed promotion has stored the version.
    team.json("alias", "set", team.alias, worse)
    assert team.champion() == "0.6"


def test_record_has_the_approval_that_made_the_version_live(team):
    team.write(CONTEST)
    best = contest(team, 0.9, "-p", "asks=true")
    until(lambda: best in team.project.start("mesonctl", "approvals").stdout)
    team.ended(contest(team, 0.6))
    team.json("approve", best, "review", "--note", "too late")
    assert "has moved" in team.ended(best)["error"]
    team.json("retry", best)
    until(lambda: best in team.project.start("mesonctl", "approvals").stdout)
    team.json("approve", best, "review", "--note", "still better")
    assert team.ended(best)["state"] == "succeeded"
    approvals = team.json("artifacts", "show", team.alias)["record"]["approvals"]
    assert approvals[-1]["note"] == "still better"


def test_earlier_day_and_retry_undo_no_promotion_or_rollback(team):
    team.write(CONTEST)
    team.ended(contest(team, 0.5, "--at", "2026-03-01"))
    team.ended(contest(team, 0.6, "--at", "2026-03-03"))
    earlier = team.ended(contest(team, 0.7, "--at", "2026-03-02"))
    assert (earlier["state"], team.champion()) == ("succeeded", "0.6")
    assert "later time" in earlier["warnings"][0]
    team.json("alias", "set", team.alias, earlier["id"])
    assert team.champion() == "0.7"

    team.project.write({"broken": ""})
    failed = team.ended(contest(team, 0.8))["id"]
    for expected in "0.7", "0.6", "0.5":
        team.json("alias", "back", team.alias)
        assert team.champion() == expected
    assert "no earlier version" in team.project.error("mesonctl", "alias", "back", team.alias)
    (team.project.folder / "broken").unlink()
    team.json("retry", failed)
    assert team.ended(failed)["state"] == "succeeded"
    assert (team.notes()[-1], team.champion()) == ("scored with 0.5", "0.5")


def test_record_outlives_a_retry_and_its_run(team):
    team.write(CONTEST)
    team.project.write({"data": "0.9", ".gitignore": "data\nnotes\n"})
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for command in ["init", "-q"], ["add", "."], ["commit", "-qm", "first"]:
        subprocess.run([*git, *command], cwd=team.project.folder, check=True)
    team.json("deploy", "flow.py")
    run = team.json("run", team.name, "--at", "2026-03-01", "-p", "file=data", "-p", "asks=true")["id"]
    until(lambda: run in team.project.start("mesonctl", "approvals").stdout)
    team.json("approve", run, "review", "--note", "looks good")
    team.ended(run)
    shown = team.json("artifacts", "show", team.alias)
    record = shown["record"]
    assert (record["time"], record["params"]) == ("2026-03-01T00:30:00.000+01:00", {"file": "data", "asks": True})
    assert [(it["name"], it["last"]) for it in record["scores"]] == [("accuracy", 0.9)]
    assert [it["url"] for it in record["data"]] == [str(team.project.folder / "data")]
    assert [it["note"] for it in record["approvals"]] == ["looks good"]
    assert (record["git_commit"], record["git_dirty"]) == (team.project.run("git", "rev-parse", "HEAD"), False)

    team.project.write({"data": "0.25"})
    team.json("retry", run, "--from", "external")
    team.ended(run)
    assert team.json("artifacts", "show", team.alias) == shown
    team.json("delete", run)
    assert team.json("artifacts", "show", team.alias) == shown
    team.project.run("mesonctl", "artifacts", "fetch", team.alias, "--code")
    assert (team.project.folder / "code/flow.py").read_text() == (team.project.folder / "flow.py").read_text()

    better = team.ended(contest(team, 0.95))["id"]
    assert team.json("alias", "set", team.alias, run) == {"id": shown["id"]}
    version = team.json("alias", "history", team.alias)["history"][1]["id"]
    team.json("alias", "set", team.alias, better)
    team.json("artifacts", "delete", team.name, shown["id"])
    for command in ["back", team.alias], ["set", team.alias, run]:
        assert f"the version {shown['id']} is deleted" in team.project.error("mesonctl", "alias", *command)
    team.json("alias", "delete", team.alias)
    team.json("artifacts", "delete", team.name, version)
    assert "which is deleted" in team.project.error("mesonctl", "alias", "set", team.alias, better)


def test_program_starts_a_workflow_by_its_name(team):
    team.write("""
        @step
        def see(shape, day):
            return f"{shape} {day}"

        @workflow(name=NAME, schedule=BERLIN)
        def flow(shape: tuple = (1,)):
            return see(shape, meson.scheduled_at().date())
    """)
    team.json("deploy", "flow.py")
    start = f"import meson; print(meson.submit({team.name!r}, {{'shape': (2, 3)}}, at='2026-03-01').result)"
    assert team.project.run("python", "-c", start) == "(2, 3) 2026-03-01"


@step
def listed(*values):
    return list(values)


@workflow(schedule=meson.cron("30 0 * * *", timezone="Europe/Berlin"))
def gated():
    before = meson.alias("m@live")
    rows = meson.wait_for("ready", where="signal.day == run.day", outputs=["rows"])
    choice = meson.approval("Go?", choices=["yes", "no"], name="ask")["choice"]
    meson.promote(listed(rows), "m@live")
    return listed(meson.scheduled_at(), meson.scheduled_at().date(), before, choice)


def test_local_run_takes_its_world_and_leaks_nothing():
    given = {"decisions": {"ask": "no"}, "signals": {"ready": {"day": "2026-07-01", "rows": 5}}}
    night = gated.with_options(at=date(2026, 7, 1), **given)
    run = night.with_options(aliases={"m@live": (1, 2)}).local()
    assert run.result == [datetime(2026, 6, 30, 22, 30, tzinfo=timezone.utc), date(2026, 7, 1), (1, 2), "no"]
    assert (f"{run.result[0]:%F %H:%M}", run.aliases) == ("2026-07-01 00:30", {"m@live": [5]})
    assert night.local().result[2] is None
    for options, cause in [
        ({"decisions": {"ask": "reject"}}, "rejected"),
        ({"decisions": {"other": "no"}}, "needs one of the decisions yes, no, reject"),
        ({"at": "2026-07-02"}, "does not match"),
        ({"at": datetime(2026, 7, 1)}, "a time with a zone"),
    ]:
        with pytest.raises(MesonError, match=cause):
            night.with_options(**options).local()
    with pytest.raises(MesonError, match="it is for local"):
        night.submit()


def test_local_run_refuses_a_time_that_the_clock_skips():
    @workflow(schedule=meson.cron("30 2 * * *", timezone="Europe/Berlin"))
    def early():
        return listed(meson.scheduled_at())

    with pytest.raises(MesonError, match="skips 02:30"):
        early.with_options(at="2026-03-29").local()
    assert f"{early.with_options(at='2026-10-25').local().result[0]:%H:%M %z}" == "02:30 +0200"
