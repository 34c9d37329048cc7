"""Plays past nights on a cluster, and compares it with model.py after each round. See docs/testing.md.

It needs `mesonctl` in the PATH, and a cluster without the workflows and aliases of flows.py.
"""

from __future__ import annotations

import argparse
import json
import random
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import asdict, replace
from datetime import date, datetime, timedelta
from pathlib import Path
from typing import Any, TypeVar

from model import IN_REVIEW, ZONE, Alias, Data, Model, Run, time_of

T = TypeVar("T")

CHAMPION = "model@champion"
# Each played period has this day, on which summer time begins in Berlin. A year also has its end.
CLOCK_CHANGE = date(2025, 3, 30)
# The nights that one round of each kind needs.
FEWEST_NIGHTS = 13
DEADLINE_SECONDS = 300


class Difference(Exception):
    """The cluster differs from the model."""


class CommandFailed(Exception):
    """`mesonctl` has failed."""


def expect(what: str, seen: object, expected: object) -> None:
    if seen == expected:
        return
    if isinstance(seen, dict) and isinstance(expected, dict):
        keys = [key for key in {**expected, **seen} if seen.get(key) != expected.get(key)]
        seen, expected = ({key: side.get(key) for key in keys} for side in (seen, expected))
    raise Difference(f"wrong {what}\n  expected: {expected}\n  seen:     {seen}")


def wait_for(what: str, look: Callable[[], T | None]) -> T:
    """Repeats `look` until it returns a value. Reads can fail during an election."""
    start, error = time.monotonic(), ""
    while (waited := time.monotonic() - start) < DEADLINE_SECONDS:
        try:
            if (found := look()) is not None:
                return found
        except CommandFailed as failure:
            error = f"\n{failure}"
        time.sleep(min(0.1 + waited / 10, 1))
    raise Difference(f"not reached within {DEADLINE_SECONDS} seconds: {what}{error}")


def parse_time(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def printed_time(day: date) -> str:
    return time_of(day).isoformat(timespec="milliseconds")


def period(days: list[date]) -> list[str]:
    return ["--from", str(days[0]), "--to", str(days[-1])]


class Referee:
    def __init__(self, nights: int, seed: int, shared: Path, project: Path, kill: str) -> None:
        self.random, self.model = random.Random(seed), Model()
        self.shared, self.project, self.kill_command = shared, project, shlex.split(kill)
        first = max(CLOCK_CHANGE - timedelta(days=nights // 2), date(CLOCK_CHANGE.year, 1, 1))
        self.days = [first + timedelta(days=number) for number in range(nights)]
        self.played: list[date] = []
        # In the first rounds, each kind takes its fewest nights and none of its chances.
        self.is_brief = True
        self.records: dict[str, list[str]] = {}
        self.events: Counter[str] = Counter()

    # The cluster.

    def mesonctl(self, *arguments: object) -> str:
        command = ["mesonctl", *map(str, arguments)]
        done = subprocess.run(command, cwd=self.project, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
        if done.returncode != 0:
            raise CommandFailed(f"{shlex.join(command)} has exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr if "--json" not in command else done.stdout

    def order(self, *arguments: object) -> str:
        """Runs a command that changes the cluster. It is not repeated, and the log shows it."""
        print("  mesonctl", *arguments, flush=True)
        return self.mesonctl(*arguments)

    def read(self, *arguments: object) -> str:
        return wait_for(f"mesonctl {arguments[0]} succeeds", lambda: self.mesonctl(*arguments))

    def json(self, *arguments: object) -> Any:
        return json.loads(self.read(*arguments, "--json"))

    def unknown_runs(self, workflow: str, known: Iterable[str]) -> dict[str, date]:
        """Returns the days of the other recent runs. It leaves out a run that the schedule starts today."""
        items = self.json("runs", "--workflow", workflow, "--limit", 50)["items"]
        days = {it["id"]: parse_time(it["scheduled_at"]).astimezone(ZONE).date() for it in items}
        return {id: days[id] for id in days.keys() - set(known) if days[id] <= self.days[-1]}

    def find_run(self, day: date) -> str:
        def look() -> str | None:
            runs = self.unknown_runs("nightly", (it.id for it in self.model.runs))
            return next((id for id in runs if runs[id] == day), None)

        return wait_for(f"{day} gets a new run", look)

    def follow(self, run: Run) -> None:
        """Waits until the run has ended or needs an approval. The model must have the same state."""
        run.id = run.id or self.find_run(run.day)

        def look() -> str | None:
            state = self.json("status", run.id)["state"]
            if state in ("succeeded", "failed", "cancelled"):
                return str(state)
            return IN_REVIEW if any(it["run"] == run.id for it in self.json("approvals")["items"]) else None

        state = wait_for(f"{run.id} is {run.state}", look)
        if state != run.state:
            expect(f"state of {run.id}:\n{self.read('history', run.id)}", state, run.state)

    def lose_leader(self, of_run: str | None = None) -> None:
        """Kills the leader of a run, or else that of any shard."""
        if not (self.is_brief or self.random.random() < 0.4):
            return

        def leader() -> Any:
            shards = self.json("cluster", "status")["shards"]
            own = self.json("status", of_run)["shard"] if of_run else shards[int(choice * len(shards))]["id"]
            return next(it["leader"] for it in shards if it["id"] == own)

        choice = self.random.random()
        node = wait_for("the shard has a leader", leader)
        print(f"  node {node} is killed", flush=True)
        subprocess.run([*self.kill_command, str(node)], check=True)
        self.events["lost leaders"] += 1

    def deploy(self, *workflows: str) -> None:
        (self.project / "release.py").write_text(f"CODE = {self.model.code}\nROOT = {str(self.shared)!r}\n")
        # Python does not notice an edit that keeps the size and the second of a file.
        shutil.rmtree(self.project / "__pycache__", ignore_errors=True)
        for workflow in workflows:
            self.order("deploy", f"flows.py:{workflow}")

    def write_data(self, day: date, data: Data, *, is_complete: bool = True) -> None:
        folder = self.shared / f"data/day={day}"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "data.json").write_text(json.dumps(asdict(data)))
        if is_complete:
            (folder / "_SUCCESS").touch()
        self.model.data[day] = data

    def files(self, folder: str) -> dict[str, Any]:
        return {it.stem: json.loads(it.read_text()) for it in sorted((self.shared / folder).glob("*.json"))}

    # The comparison.

    def compare(self) -> None:
        outputs = {str(day): output for day, output in self.model.outputs.items()}
        expect("outputs", self.files("outputs"), outputs)
        self.compare_followers()
        self.compare_days(self.played, checks_data=False)
        # `--stale` takes longer with each day. Only corrections and the end check the data of all days.
        self.compare_days(self.played[-7:])
        self.compare_alias(CHAMPION, self.model.champion)
        self.compare_alias("trained@latest", self.model.latest)
        expect("further runs", self.unknown_runs("nightly", (it.id for it in self.model.runs)), {})

    def compare_followers(self) -> None:
        expected = {it.id: [time_of(it.day).isoformat()] for it in self.model.followed}

        def look() -> dict[str, list[str]] | None:
            seen: dict[str, list[str]] = {}
            for at, run in self.files("followers").values():
                seen.setdefault(run, []).append(at)
            return seen if seen.keys() >= expected.keys() else None

        expect("followers", wait_for("each first success has its follower", look), expected)
        expect("further followers", self.unknown_runs("follower", self.files("followers")), {})

    def compare_days(self, days: list[date], *, checks_data: bool = True) -> None:
        lines = self.read("days", "nightly", *period(days), *["--stale"] * checks_data)
        seen = dict(re.findall(r"^(\d{4}-\S+)\W+([a-z]+)", lines, re.MULTILINE))
        expected = {printed_time(day): self.model.state(day, checks_data=checks_data) for day in days}
        expect("states of days", seen, expected)

    def compare_alias(self, name: str, alias: Alias) -> None:
        live = alias.live
        assert live is not None
        record = self.read("artifacts", "show", name)
        origin = next((it for it in alias.origins() if f"in run {it.id} " in record), live)
        facts = [f"time: {printed_time(live.day)}, in run {origin.id} of nightly@{live.code + 1}"]
        if live.code > 0:
            facts.append(f"data: {self.shared}/data/day={live.day}, version ")
        expect(f"record of {name}; it lacks facts:\n{record}", [it for it in facts if it not in record], [])
        version, lines = record.splitlines()[0], re.findall(r"^  (?:time|data|code): .*", record, re.MULTILINE)
        expect(f"record of {version}; it has changed", lines, self.records.setdefault(version, lines))
        with tempfile.TemporaryDirectory() as folder:
            self.read("artifacts", "fetch", name, "--to", Path(folder, "model"))
            expect(f"content of {name}", json.loads(Path(folder, "model").read_text()), live.model())

    # What an operator does.

    def between(self, fewest: int, most: int) -> int:
        return fewest if self.is_brief else self.random.randint(fewest, most)

    def chance(self) -> bool:
        return self.is_brief or self.random.random() < 0.5

    def take(self, count: int) -> list[date]:
        days = self.days[len(self.played) :][:count]
        self.played += days
        return days

    def new_data(self, day: date, *, wins: bool | None = None, reviewed: bool | None = None) -> Data:
        """Returns data that beats the present champion or loses. `None` leaves the choice to chance."""
        wins = self.random.random() < 0.5 if wins is None else wins
        reviewed = self.random.random() < 0.2 if reviewed is None else reviewed
        live, earlier = self.model.champion.live, self.model.data.get(day)
        score = (live.data.score if live else 0) + self.random.randint(1, 9) * (1 if wins else -1)
        return Data(earlier.revision + 1 if earlier else 0, score, reviewed)

    def decide(self, run: Run, *, approves: bool) -> None:
        if approves:
            self.events["approvals that leave a later champion"] += self.model.champion.is_later_than(run)
            self.order("approve", run.id, "review")
            self.model.promote(run)
            self.events["promotions that fail"] += run.state == "failed"
        else:
            self.order("reject", run.id, "review")
            run.state = "failed"
            self.events["rejections"] += 1
        self.follow(run)

    def finish(self, run: Run) -> None:
        self.follow(run)
        if run.state == IN_REVIEW:
            self.decide(run, approves=self.is_brief or self.random.random() < 0.7)

    def retry(self, run: Run) -> None:
        self.order("retry", run.id)
        self.model.compare(run)
        self.finish(run)

    def run_at(self, day: date, *, triggers: bool = False) -> Run:
        self.order("run", "nightly", "--at", day, *["--trigger"] * triggers)
        return self.model.start(day, triggers=triggers)

    def backfill(self, days: list[date], repeat: str | None = None) -> None:
        """Plays a backfill with one run at a time."""
        chosen = [it for it in days if repeat == "all" or self.model.state(it) == (repeat or "missing")]
        printed = self.order("backfill", "nightly", *period(days), *(["--repeat", repeat] if repeat else []))
        counts = re.findall(r"(\d+) to start, (\d+) to skip", printed)
        expect("counts of the backfill", counts, [(str(len(chosen)), str(len(days) - len(chosen)))])
        for day in chosen:
            self.events["repeats"] += day in self.model.newest
            self.finish(self.model.start(day))

    # The rounds.

    def first_night(self) -> None:
        """Uses only commands and functions that release 0.6.0 has."""
        for folder in ("outputs", "followers"):
            (self.shared / folder).mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("flows.py"), self.project)
        self.deploy("nightly", "follower")
        (day,) = self.take(1)
        # A run with the date in UTC would take this data.
        self.write_data(day - timedelta(days=1), Data(0, -1))
        self.write_data(day, Data(0, 0))
        self.order("backfill", "nightly", *period([day]))
        self.follow(self.model.start(day))

    def late_data(self) -> None:
        if self.model.code == 0:
            self.model.code = 1
            self.deploy("nightly")
        (day,) = self.take(1)
        if self.chance():
            self.write_data(day, self.new_data(day), is_complete=False)
        self.order("backfill", "nightly", *period([day]))
        id = self.find_run(day)

        def has_looked_twice() -> bool | None:
            status = self.json("status", id)
            expect(f"state of {id} without its marker", status["state"], "running")
            return next(it["attempts"] for it in status["steps"] if it["name"] == "data") > 1 or None

        wait_for(f"{id} looks for its data again", has_looked_twice)
        self.lose_leader(id)
        days = self.read("days", "nightly", *period([day]))
        expect("last line of `days` for a waiting run", days.splitlines()[-1], "1 running")
        self.write_data(day, self.new_data(day, wins=self.is_brief or None))
        self.finish(self.model.start(day))

    def usual_nights(self) -> None:
        """Sometimes leaves out a night, which a later backfill finds."""
        days = self.take(self.between(1, 6))
        for day in days:
            self.write_data(day, self.new_data(day))
        if self.random.random() < 0.5:
            self.backfill(days)
            return
        for day in days:
            if self.is_brief or self.random.random() < 0.8:
                self.finish(self.run_at(day))

    def rejection(self) -> None:
        (day,) = self.take(1)
        self.write_data(day, self.new_data(day, wins=True, reviewed=True))
        run = self.run_at(day)
        self.follow(run)
        self.decide(run, approves=False)
        if self.chance():
            self.compare_days([day])
            self.retry(run)

    def correction(self) -> None:
        succeeded = [it for it in self.played[1:] if self.model.state(it) == "succeeded"]
        days = sorted(self.random.sample(succeeded, min(self.between(1, 3), len(succeeded))))
        for day in days:
            self.write_data(day, self.new_data(day, wins=self.is_brief or None))
        self.compare_days(self.played)
        if self.chance():
            self.backfill(self.played, "stale")
        elif days:
            # The other days stay stale.
            self.finish(self.run_at(days[0], triggers=self.chance()))

    def new_code(self) -> None:
        """The code fails with the data of a new day, or with the correction of an old one."""
        (day,) = self.take(1) if self.chance() else [self.random.choice(self.played)]
        self.write_data(day, replace(self.new_data(day), needs_code=self.model.code + 1))
        self.follow(self.run_at(day))
        self.compare_days([day])
        self.model.code += 1
        self.deploy("nightly")
        if self.chance():
            self.backfill(self.played, "failed")
        else:
            self.backfill([it for it in self.played if abs((it - day).days) <= 1], "all")

    def repeat(self) -> None:
        """Repeats a day with the same data. It gets the present code and champion, and a follower only on request."""
        day = self.random.choice([it for it in self.played if it in self.model.newest])
        triggers = self.chance()
        self.order("run", "nightly", "--from", self.model.newest[day].id, *["--trigger"] * triggers)
        self.finish(self.model.start(day, triggers=triggers))

    def rollback(self) -> None:
        """Withdraws the champion while a run that has compared itself with it waits for its approval."""
        champion = self.model.champion
        (day,) = self.take(1)
        self.write_data(day, self.new_data(day, wins=True, reviewed=True))
        run = self.run_at(day)
        self.follow(run)

        def is_other(version: Run) -> bool:
            return run.rival is not None and version.model() != run.rival.model()

        def can_go_back() -> bool:
            return champion.can_go_back() and is_other(champion.stack[-2][1])

        if self.chance() and can_go_back():
            for _ in range(self.between(1, 3)):
                if can_go_back():
                    self.order("alias", "back", CHAMPION)
                    champion.back()
        else:
            version = self.random.choice(list(filter(is_other, champion.promoters)))
            self.order("alias", "set", CHAMPION, version.id)
            champion.set(version)
        self.events["rollbacks"] += 1
        self.compare_alias(CHAMPION, champion)
        self.decide(run, approves=True)
        if run.state == "failed" and self.chance():
            self.retry(run)

    def overlapping_backfills(self, days: list[date], parallel: int) -> None:
        middle = len(days) // 2
        parts = [days[: middle + 1], days[middle:]]
        self.random.shuffle(parts)
        for part in parts:
            self.order("backfill", "nightly", *period(part), "--max-parallel", parallel)

    def racing_backfills(self) -> None:
        """No day beats the champion, so the order of the runs cannot change their outputs."""
        days = self.take(self.between(3, 10))
        for day in days:
            self.write_data(day, self.new_data(day, wins=False))
        self.overlapping_backfills(days, self.between(2, 4))
        self.lose_leader()
        for day in days:
            self.follow(self.model.start(day))

    def competing_backfills(self) -> None:
        """All days beat the same champion. The order of their approvals decides."""
        days = self.take(self.between(3, 5))
        for day in days:
            self.write_data(day, self.new_data(day, wins=True, reviewed=True))
        self.overlapping_backfills(days, len(days))
        runs = [self.model.start(day) for day in days]
        for run in runs:
            self.follow(run)
        self.compare_days(days)
        # The middle day becomes the champion. The first day must leave it in place, and the last one must fail.
        order = [runs[1], runs[0], runs[2]] if self.is_brief else self.random.sample(runs, len(runs))
        if not self.is_brief:
            self.lose_leader(order[0].id)
        for run in order:
            self.decide(run, approves=self.is_brief or self.random.random() < 0.8)
        for run in order:
            if run.state == "failed" and self.chance():
                self.retry(run)

    def last_night(self) -> None:
        """Fills the missing days. Its runs also give a wrong start of an earlier round the time to appear."""
        for day in self.take(1):
            self.write_data(day, self.new_data(day))
        self.backfill(self.played)
        self.compare_days(self.played)

    def play_round(self, kind: Callable[[], None]) -> None:
        name = kind.__name__.replace("_", " ")
        print(f"{len(self.played)} nights played; next round: {name}", flush=True)
        kind()
        self.compare()

    def play(self) -> None:
        kinds = [
            self.usual_nights,
            self.rejection,
            self.correction,
            self.new_code,
            self.repeat,
            self.rollback,
            self.racing_backfills,
            self.competing_backfills,
        ]
        for kind in [self.first_night, self.late_data, *self.random.sample(kinds, len(kinds))]:
            self.play_round(kind)
        self.is_brief = False
        kinds += [self.late_data, self.usual_nights]
        # `take` keeps the last night for its own round.
        last = self.days.pop()
        while len(self.played) < len(self.days):
            self.play_round(self.random.choice(kinds))
        self.days.append(last)
        self.play_round(self.last_night)
        events = ", ".join(f"{name}: {count}" for name, count in sorted(self.events.items()))
        print(f"{len(self.played)} nights equal the model; runs: {len(self.model.runs)}, {events}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nights", type=int, default=FEWEST_NIGHTS, help=f"from {FEWEST_NIGHTS} to 365")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--shared", type=Path, required=True, help="an empty folder that the agents have too")
    parser.add_argument(
        "--kill",
        required=True,
        metavar="COMMAND",
        help="gets the id of a coordinator as a further argument, kills it, and ends when it runs again",
    )
    options = parser.parse_args()
    if not FEWEST_NIGHTS <= options.nights <= 365:
        parser.error(f"cannot play {options.nights} nights: choose {FEWEST_NIGHTS} to 365")
    with tempfile.TemporaryDirectory() as project:
        try:
            Referee(options.nights, options.seed, options.shared.absolute(), Path(project), options.kill).play()
        except (Difference, CommandFailed) as error:
            sys.exit(f"with --nights {options.nights} --seed {options.seed}: {error}")


if __name__ == "__main__":
    main()
