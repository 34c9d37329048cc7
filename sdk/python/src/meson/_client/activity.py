"""The prints and the last metrics of a run. The number of requests does not grow with a loop."""

from __future__ import annotations

import time
from contextlib import suppress
from http.client import HTTPException
from typing import TYPE_CHECKING

from .. import MesonError
from .client import Client, path
from .terminal import plain, without_sequences

if TYPE_CHECKING:
    from .._schema import CurveView, LiveAttempt, RunDetail

# Iterations are added while fewer tasks are followed.
_MAX_TASKS = 4
# Of more new bytes in a stream, only the end is shown.
_MAX_BYTES = 32 << 10
_MAX_METRICS = 6
# Seconds between two reads.
_INTERVAL = 1

# The step, the iteration and the number.
_Attempt = tuple[str, str, int]


class Activity:
    """Follows all steps outside of loops, and a few running iterations."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._followed: dict[_Attempt, _Task] = {}
        # The attempts that were followed, or had ended before.
        self._known: set[_Attempt] = set()
        self._read_at: float | None = None

    def read(self, view: RunDetail) -> list[str]:
        """Returns the new lines, each with the name of its step."""
        live = {(it["step"], it.get("iteration") or "", it["attempt"]): it for it in view["live"]}
        has_ended = self._follow(view, [attempt for attempt, it in live.items() if it["state"] == "running"])
        if not has_ended and self._read_at is not None and time.monotonic() - self._read_at < _INTERVAL:
            return []
        if any(attempt not in live for attempt in self._followed):
            self._client.wait_for_late_logs()
        lines = []
        for attempt, task in list(self._followed.items()):
            # The run does not depend on this display.
            with suppress(MesonError, OSError, HTTPException):
                task.read(self._client, live.get(attempt))
            # The last lines can arrive after the end, so a task stays for one more round.
            if view["finished_at"] or task.has_ended:
                task.lines += task.status()
                del self._followed[attempt]
            lines += [f"{task.name} | {line}" for line in task.lines]
            task.lines, task.has_ended = [], attempt not in live
        self._read_at = time.monotonic()
        return lines

    def status(self) -> list[str]:
        """Returns a line with the progress, the last metrics and the unfinished prints of each running task."""
        running = [task for task in self._followed.values() if not task.has_ended and task.status()]
        return [f"{task.name}: {'  '.join(task.status())}" for task in running[:_MAX_TASKS]]

    def _follow(self, view: RunDetail, running: list[_Attempt]) -> bool:
        """Returns whether the run or a followed step has just ended."""
        steps = [it for it in view["steps"] if it["iterations"] is None and it["attempts"] and it["finished_at"]]
        ended = [(it["name"], "", it["attempts"]) for it in steps]
        if self._read_at is None:
            self._known.update(ended)
        for attempt in ended + running:
            if attempt not in self._known and (not attempt[1] or len(self._followed) < _MAX_TASKS):
                self._known.add(attempt)
                self._followed[attempt] = _Task(view["id"], attempt)
        return bool(view["finished_at"]) or any(
            it in ended and not task.has_ended for it, task in self._followed.items()
        )


class _Task:
    def __init__(self, run: str, attempt: _Attempt) -> None:
        step, iteration, _ = attempt
        self.name = f"{step}[{iteration}]" if iteration else step
        self.lines: list[str] = []
        self.has_ended = False
        self._logs = path("tasks", ".".join(str(part) for part in (run, *attempt) if part != ""), "logs")
        self._curves = path("runs", run, "curves"), {"step": step, "iterations": iteration}
        # The offset of each stream, and the line that has no end yet, like a progress bar.
        self._streams = {"stdout": (0, b""), "stderr": (0, b"")}
        self._progress = self._metrics = ""

    def status(self) -> list[str]:
        rests = [rest.decode(errors="replace") for _, rest in self._streams.values()]
        return [text for text in map(_plain, [self._progress, self._metrics, *rests]) if text]

    def read(self, client: Client, live: LiveAttempt | None) -> None:
        self._progress = (f"{live['percent']}% " if "percent" in live else "") + live.get("message", "") if live else ""
        sizes = {log["stream"]: log["bytes"] for log in client.get(self._logs)}
        for stream in self._streams:
            self._read_stream(client, stream, sizes.get(stream, 0))
        curves: list[CurveView] = client.get(*self._curves)["curves"][:_MAX_METRICS]
        self._metrics = " ".join(
            f"{it['name']}={'NaN' if it['last'] is None else format(it['last'], '.5g')}" for it in curves
        )

    def _read_stream(self, client: Client, stream: str, size: int) -> None:
        offset, rest = self._streams[stream]
        if size > offset + _MAX_BYTES:
            self.lines.append("(run.logs() has the lines that are left out here)")
            offset, rest = size - _MAX_BYTES, b""
        while offset < size:
            with client.open("GET", f"{self._logs}/{stream}", {"offset": offset}) as response:
                *lines, rest = (rest + client.read(response)).split(b"\n")
                offset, before = int(response.headers["Meson-Next-Offset"]), offset
            if offset <= before:
                return
            self.lines += [_plain(line.decode(errors="replace")) for line in lines]
            self._streams[stream] = offset, rest[-_MAX_BYTES:]


def _plain(line: str) -> str:
    """Returns the text after the last carriage return, without characters that control the terminal."""
    last = without_sequences(line).rstrip().rpartition("\r")[2]
    return plain(last).replace("\t", " ").replace("\n", " ")
