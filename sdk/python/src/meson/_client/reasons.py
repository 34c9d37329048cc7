"""Why the steps of a run wait, or have failed."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import TYPE_CHECKING

from .. import MesonError
from .client import Client, path
from .terminal import plain

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .._schema import FailureGroup, RunDetail, RunExplanation

# A step is explained after waiting this many seconds, and again at this interval.
_PATIENCE = 3


class Reasons:
    """Reports each reason once. A loop waits only if none of its iterations runs or succeeds."""

    def __init__(self, client: Client) -> None:
        self._client = client
        # Since when each step waits, or when it was last explained. The empty name is the run.
        self._since: dict[str, float] = {}
        # Steps with the codes of their reasons. The texts have changing numbers.
        self._explained: set[tuple[str, str]] = set()
        self._succeeded: dict[str, int] = {}

    def read(self, view: RunDetail) -> list[str]:
        """Returns a line for each new reason."""
        now, live = time.monotonic(), view.get("live", [])
        steps = {it["step"] for it in live} - {it["step"] for it in live if it["state"] == "running" and "host" in it}
        succeeded = {it["name"]: it["iterations"]["succeeded"] for it in view["steps"] if it["iterations"]}
        steps -= {step for step, count in succeeded.items() if count != self._succeeded.get(step, count)}
        self._succeeded = succeeded
        if view["state"] in ("queued", "paused"):
            steps.add("")
        due = {step for step in steps if now - self._since.get(step, now) >= _PATIENCE}
        self._since = {step: self._since.get(step, now) for step in steps - due}
        if not due:
            return []
        try:
            found = dict(_lines(self._client.get(path("runs", view["id"], "explain"))))
        except MesonError:
            return []
        new = {key: line for key, line in found.items() if key[0] in due and key not in self._explained}
        self._explained.update(new)
        return list(map(plain, new.values()))


def of_end(client: Client, view: RunDetail) -> str:
    """Returns the error of a run, and the causes of the iterations that made it fail."""
    lines = [view["error"] or "see its page"]
    looped = [it["name"] for it in view["steps"] if it["iterations"] and it["iterations"]["failed"]]
    failed = view.get("failed_because_of") or []
    with suppress(MesonError):
        for step in [it for it in looped if it in failed]:
            groups: list[FailureGroup] = client.get(path("runs", view["id"], "steps", step, "failures"))["groups"]
            groups = [it for it in groups if it["message"] not in lines[0]]
            lines += [f"  {step}[{it['iteration']}]: {it['cause']}" for it in groups[:3]]
    return plain("\n".join(lines))


def _lines(run: RunExplanation) -> Iterator[tuple[tuple[str, str], str]]:
    if summary := run.get("summary"):
        yield ("", run["state"]), summary
    for step in run["steps"]:
        reasons, summary = step["reasons"][:1], step["summary"]
        more = [it["text"] for it in reasons if it["text"] not in summary]
        code = reasons[0]["code"] if reasons else step["state"]
        yield (step["step"], code), "; ".join([f"{step['step']}: {summary}", *more])
