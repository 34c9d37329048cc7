"""`list_runs`: earlier runs, and their table with settings, results and logged metrics."""

from __future__ import annotations

import warnings
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import TYPE_CHECKING, Any, cast

from .._values.forms import FLOAT, OBJECT
from .client import ApiError, Client, path
from .results import _table
from .runs import Run
from .terminal import plain

if TYPE_CHECKING:
    from .._schema import RunDetail, RunScores, RunSummaryPage

    class ScoredRun(RunDetail, RunScores): ...


# Number of runs that are read at the same time.
_PARALLEL = 8
_PAGE = 1000


class RunList(list[Run]):
    """Runs, the newest first."""

    def rows(self) -> list[dict[str, Any]]:
        """Returns a dict for each run. A metric has the keys `loss` for its last value, `loss.min` and `loss.max`."""
        with ThreadPoolExecutor(_PARALLEL) as threads:
            found = list(filter(None, threads.map(_read, self)))
        notes = {note for it in found if (note := it.get("missing"))}
        for step in {step for it in found for step in it["omitted"]}:
            notes.add(f"step {step} has no single score in some runs; run[{step!r}].metrics() has all values")
        for note in sorted(notes):
            warnings.warn(plain(note), stacklevel=2)
        rows = [_facts(run) for run in found]
        taken = {name for row in rows for name in row}
        counts = [Counter(it["name"] for it in run["scores"]) for run in found]
        shared = {name for count in counts for name in count if count[name] > 1}
        logged = {name for count in counts for name in count}
        for row, run in zip(rows, found):
            for score in run["scores"]:
                name = f"{score['step']}.{score['name']}" if score["name"] in shared else score["name"]
                if name in taken or any(it in taken or it in logged for it in (f"{name}.min", f"{name}.max")):
                    name += " (metric)"
                for end, value in [("", score["last"]), (".min", score["min"]), (".max", score["max"])]:
                    row[name + end] = float("nan") if value is None else value
        return rows

    def table(self) -> Any:
        """Returns `rows()` as a table of pandas, with the ids of the runs as its index."""
        table = _table(self.rows())
        return table.set_index("run") if len(table) else table


def list_runs(
    workflow: str | None = None, *, state: str | None = None, where: str | None = None, limit: int | None = None
) -> RunList:
    """Returns earlier runs, the newest first: `meson.list_runs("train").table().sort_values("loss.min")`.

    Args:
        workflow: Only runs of the workflow with this name.
        state: Only runs in this state, like `succeeded`.
        where: Only runs for which this expression is true, like `params.rate > 0.1`.
        limit: Maximum number of runs.
    """
    client, found = Client(), RunList()
    client.start_if_needed()
    given = {"workflow": getattr(workflow, "name", workflow), "state": state, "where": where}
    query = {name: value for name, value in given.items() if value}
    while limit is None or len(found) < limit:
        count = _PAGE if limit is None else min(_PAGE, limit - len(found))
        page: RunSummaryPage = client.get("/v1/runs", {**query, "limit": count})
        found.extend(Run(it["id"], client) for it in page["items"])
        query["after"] = page.get("next")
        if not query["after"]:
            break
    return found


def _read(run: Run) -> ScoredRun | None:
    """Returns the view of a run with its scores. `None`: the run is deleted."""
    try:
        view = {**run._client.get(path("runs", run.id)), **run._client.get(path("runs", run.id, "scores"))}
        return cast("ScoredRun", view)
    except ApiError as error:
        if error.code != "run_not_found":
            raise
        return None


def _facts(run: ScoredRun) -> dict[str, Any]:
    """Returns the columns apart from the metrics."""
    times = (run.get("started_at"), run["finished_at"])
    start, end = (datetime.fromisoformat(it.replace("Z", "+00:00")) if it else None for it in times)
    row: dict[str, Any] = {"run": run["id"], "workflow": run["workflow"], "state": run["state"], "started_at": start}
    row["seconds"] = (end - start).total_seconds() if start and end else None
    for name, value in run["settings"].items():
        row.update(_flat(f"params.{name}", value))
    row.update({f"tags.{name}": value for name, value in run.get("tags", {}).items()})
    for step in run["steps"]:
        outputs = step["outputs"]
        for name, value in _flat(step["name"], outputs["result"] if [*outputs] == ["result"] else outputs):
            if type(value) in (int, float):
                row[f"{name} (result)" if name in row else name] = value
    return row


def _flat(name: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Replaces dicts and dataclasses by their fields, with names like `optimizer.lr`. Files are not downloaded."""
    fields = {key: it for key, it in value.items() if not key.startswith("$")} if isinstance(value, dict) else {}
    for key, field in fields.items():
        yield from _flat(f"{name}.{key}", field)
    if fields:
        return
    # A long dict is a file, whose outline has its short fields.
    file = value.get("$artifact") if isinstance(value, dict) else None
    outline = file.get("outline") if isinstance(file, dict) else None
    if isinstance(outline, dict) and outline.get("values") and outline.get("length") is None:
        yield from _flat(name, outline["values"])
    if isinstance(value, dict) and value.get(FLOAT) in ("nan", "inf", "-inf"):
        value = float(value[FLOAT])
    elif isinstance(value, dict) and isinstance(tag := value.get(OBJECT), dict) and tag.get("type") != "pickle":
        value = tag.get("value", value)
    yield name, value
