"""What the manual promises for the workflows in flows.py. It knows no cluster.

Sources: docs/guides/nightly.md, docs/guides/schedules.md, and "Aliases" in docs/reference/training.md.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from datetime import date, datetime, time
from typing import Any
from zoneinfo import ZoneInfo

ZONE = ZoneInfo("Europe/Berlin")
# Entries in the history of an alias.
HISTORY = 20
# Not a state of a day: its run waits for the approval.
IN_REVIEW = "in review"


def time_of(day: date) -> datetime:
    return datetime.combine(day, time(0, 30), ZONE)


@dataclass(frozen=True)
class Data:
    revision: int
    score: int
    needs_review: bool = False
    # Earlier code fails with this data.
    needs_code: int = 0


@dataclass(eq=False)
class Run:
    """A run. It also stands for the version that it promotes."""

    day: date
    data: Data
    code: int
    triggers: bool
    id: str = ""
    state: str = "running"
    # The champion that the run has compared itself with.
    rival: Run | None = None

    def model(self) -> dict[str, Any]:
        return {"time": time_of(self.day).isoformat(), "code": self.code, **asdict(self.data)}


@dataclass
class Alias:
    # The live version is last. Each has the number of its entry in the history.
    stack: list[tuple[int, Run]] = field(default_factory=list)
    entries: int = 0
    # The runs that have stored a version, even if the alias has not moved.
    promoters: list[Run] = field(default_factory=list)

    @property
    def live(self) -> Run | None:
        return self.stack[-1][1] if self.stack else None

    def is_later_than(self, run: Run) -> bool:
        return self.live is not None and self.live.day > run.day

    def origins(self) -> list[Run]:
        """Returns the runs that the record of the live version can name.

        A repeat that reuses its model can promote the version of an earlier run, which keeps its first record.
        """
        live = self.live
        assert live is not None
        return [it for it in self.promoters[: self.promoters.index(live) + 1] if it.model() == live.model()]

    def set(self, version: Run) -> None:
        self.entries += 1
        self.stack.append((self.entries, version))

    def can_go_back(self) -> bool:
        return len(self.stack) > 1 and self.entries - self.stack[-2][0] < HISTORY

    def back(self) -> None:
        self.entries += 1
        self.stack.pop()


@dataclass
class Model:
    code: int = 0
    data: dict[date, Data] = field(default_factory=dict)
    runs: list[Run] = field(default_factory=list)
    newest: dict[date, Run] = field(default_factory=dict)
    outputs: dict[date, dict[str, Any]] = field(default_factory=dict)
    # The runs that start a follower.
    followed: list[Run] = field(default_factory=list)
    champion: Alias = field(default_factory=Alias)
    latest: Alias = field(default_factory=Alias)

    def state(self, day: date, *, checks_data: bool = True) -> str:
        run = self.newest.get(day)
        if run is None:
            return "missing"
        # The first code has no `external`.
        if checks_data and run.state == "succeeded" and run.code > 0 and run.data != self.data[day]:
            return "stale"
        return "running" if run.state == IN_REVIEW else run.state

    def start(self, day: date, *, triggers: bool = False) -> Run:
        """Plays a run with the deployed code until its end or its approval."""
        run = self.newest[day] = Run(day, self.data[day], self.code, triggers)
        self.runs.append(run)
        if run.data.needs_code > run.code:
            run.state = "failed"
            return run
        self.latest.promoters.append(run)
        if not self.latest.is_later_than(run):
            self.latest.set(run)
        self.compare(run)
        return run

    def compare(self, run: Run) -> None:
        """Plays a run from its read of the champion. A retry begins here too."""
        rival = run.rival = self.champion.live
        if rival is not None and (run.data.score, run.code) <= (rival.data.score, rival.code):
            self.publish(run)
        elif run.data.needs_review:
            run.state = IN_REVIEW
        else:
            self.promote(run)

    def promote(self, run: Run) -> None:
        self.champion.promoters.append(run)
        if not self.champion.is_later_than(run):
            if self.champion.live is not run.rival:
                run.state = "failed"
                return
            self.champion.set(run)
        self.publish(run)

    def publish(self, run: Run) -> None:
        live = self.champion.live
        assert live is not None
        if run.triggers or run.day not in self.outputs:
            self.followed.append(run)
        self.outputs[run.day] = {"time": time_of(run.day).isoformat(), "model": run.model(), "live": live.model()}
        run.state = "succeeded"
