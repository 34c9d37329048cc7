"""Sends the requests of a workflow function, reads its journal, and frees its resources during a long wait."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NoReturn

from .._graph.steps import RESULT
from .._values.values import writer
from .journal import CallId, Execution, Journal
from .link import Link, leave

# Seconds without news after which the function frees its resources: if its calls only wait for resources, if some of
# them run, and if they have no task.
_BLOCKED, _SLOWED, _IDLE = 2, 60, 30
# See `GROUPED` in crates/core/src/run/limits.rs.
_GROUPED = 256
_GROUP_BYTES = 256 << 10
_TURN_MOMENTS = 2_000
# See `MAX_RUNS` in crates/engine/src/runs/earlier/mod.rs.
_EARLIER_RUNS = 5
# After this many starts without a wait, further ones do not wait for their commit, unless the last answer is older than
# these seconds. Calls that depend on a result begin only after an answer.
_ROW, _ROW_SECONDS = 16, 0.2


def stop() -> NoReturn:
    """Ends an attempt that has no result. The run knows why."""
    writer.append(RESULT, None, 0, 0)
    leave(0)


class Exchange:
    def __init__(self, link: Link, journal: Journal, receive: Callable[[CallId], None]) -> None:
        self._link, self._journal, self._receive = link, journal, receive
        # The clock of the leader at the last answer. 0: the cluster has no turns.
        self.read_at = 0
        self.is_continued = False
        # Tasks start at most this many calls, so that other runs do not wait behind all. It grows with the pool.
        self.window = _GROUPED
        self.starts: list[dict[str, Any]] = []
        # The starts that the executor has, but that the journal has not shown yet.
        self.posted: list[dict[str, Any]] = []
        self._row = 0
        self.cancelled: list[tuple[int, CallId | None]] = []
        self._answered = self._news_at = self._began = time.monotonic()
        self._waited = 0.0

    def now(self) -> int:
        return self.read_at + int((time.monotonic() - self._answered) * 1000)

    def post(self, moments: Sequence[object]) -> None:
        """Does the same as `flush`. In a long row of starts, the executor commits them in groups meanwhile."""
        self._row += 1
        is_in_row = self._row > _ROW and time.monotonic() - self._answered < _ROW_SECONDS
        if moments or self.cancelled or len(self.starts) != 1 or not is_in_row:
            self.flush(moments)
            return
        self.posted.append({"number": len(self._journal.calls) + len(self.posted), **self.starts.pop()})
        self._link.ask("post", {"start": self.posted[-1]}, has_answer=False)

    def _confirm(self) -> None:
        """Waits for the posted starts. If one of them is refused, the executor ends the attempt."""
        posted, self.posted = self.posted, []
        if posted:
            self.ask()
            if posted[-1]["number"] >= len(self._journal.calls):
                # See `commit`.
                leave(1)

    def flush(self, moments: Sequence[object], wait: float = 0) -> None:
        """Commits the moments, and then the starts and the cancellations that follow from them."""
        self._confirm()
        calls, turned, requests = len(self._journal.calls), self._journal.turned, []
        for at in range(0, len(moments), _TURN_MOMENTS):
            turn = {"moments": moments[at : at + _TURN_MOMENTS], "cancelled": []}
            requests.append({"turn": {"number": turned + at, "turn": turn}})
        requests += [{"start": {"number": number, **it}} for number, it in enumerate(self.starts, calls)]
        for at in range(0, len(self.cancelled), _GROUPED):
            turn = {"moments": [], "cancelled": self.cancelled[at : at + _GROUPED]}
            requests.append({"turn": {"number": turned + len(moments) + at, "turn": turn}})
        self.starts, self.cancelled = [], []
        group, size = [], 0
        for request in requests:
            group.append(request)
            size += len(json.dumps(request))
            if len(group) == _GROUPED or size > _GROUP_BYTES or request is requests[-1]:
                self.commit({"group": group} if group[1:] else request, wait if request is requests[-1] else 0)
                group, size = [], 0

    def commit(self, request: dict[str, Any], wait: float = 0) -> None:
        self._confirm()
        before = self._committed()
        self.ask(request, wait)
        if self._committed() == before:
            # The run is being cancelled, and will kill this attempt.
            leave(1)

    def _committed(self) -> int:
        return len(self._journal.calls) + len(self._journal.steps) + self._journal.turned

    def ask(self, request: dict[str, Any] | None = None, wait: float = 0) -> dict[str, int] | None:
        """Sends a request, and reads the journal to its end. Without news, returns the tasks by state."""
        self._confirm()
        self._row = 0 if wait else self._row
        while True:
            started = time.monotonic()
            page = self._link.ask(
                "exchange", {"request": request, "seen": self._journal.seen, "wait_ms": int(wait * 1000)}
            )
            self.read_at, self._answered = page.get("now", 0), time.monotonic()
            self._waited += self._answered - started if wait or request else 0
            self.is_continued |= page.get("is_continued", False)
            if page["is_suspended"]:
                print("meson: the function frees its resources while it waits", file=sys.stderr)
                stop()
            undone = iter(page.get("undone") or ())
            reused = {(callee, iteration) for callee, iteration in page.get("reused", ())}
            for entry, result in page["entries"]:
                if result is not None and tuple(entry["ended"]["id"]) in reused:
                    result["is_kept"] = True
                self._news_at = self._news_at if "turn" in entry else self._answered
                if ended := self._journal.add(entry, result, undone):
                    self._receive(ended)
            if self._journal.seen >= page["total"]:
                activity: dict[str, int] | None = page["activity"]
                return activity
            request, wait = None, 0

    def earlier_executions(self) -> Iterator[Execution]:
        """Returns those of the runs that this one continues, and then its own. The oldest is first."""
        for back in range(_EARLIER_RUNS if self.is_continued else 0, 0, -1):
            journal = Journal()
            # With the highest number, the answer has no entries of this run.
            body = {"seen": (1 << 32) - 1}
            while entries := self._link.ask("exchange", {**body, "earlier": [back, journal.seen]}).get("earlier"):
                for entry in entries:
                    # Only the calls matter here, and not which results a retry keeps.
                    journal.add(entry, None, iter([[]]))
            yield from [*journal.executions, journal.execution()]
        yield from self._journal.executions

    def wait(self, calls: int, timer: int | None) -> bool:
        """Waits a while for a result or the timer. Returns whether the function should free its resources."""
        left = float("inf") if timer is None else max(0, timer - self.now()) / 1000
        replay = time.monotonic() - self._began - self._waited
        is_long = left > _IDLE + 2 * replay
        if not calls:
            if not is_long:
                time.sleep(left)
                self._waited += left
            return is_long
        tasks = self.ask(None, min(left, 1 if time.monotonic() - self._news_at < 5 else 5))
        if tasks and not tasks["queued"] and calls >= self.window:
            self.window = 2 * calls
            return False
        if tasks is None or (tasks["running"] and not tasks["queued"]):
            return False
        patience = _SLOWED if tasks["running"] else _BLOCKED if tasks["queued"] else _IDLE
        # A near timer would soon start the function again.
        patience = patience if is_long else _IDLE if patience == _BLOCKED else sys.maxsize
        return time.monotonic() - self._news_at >= patience + 2 * replay
