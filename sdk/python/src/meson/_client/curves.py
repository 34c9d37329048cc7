"""All values of the metrics of a step, as rows."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING, Any

from .client import Client, path
from .log_text import blocks

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .._schema import RunCurves

# The step, the name and the value.
Value = tuple[int, str, float]
# See `MAX_SHOWN` in crates/api/src/training.rs.
_ITERATIONS_PER_REQUEST = 100


def rows(values: list[Value], fixed: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Returns a row for each step, with a column for each metric. A step that is logged again gets another row."""
    found: list[dict[str, float]] = []
    newest: dict[int, dict[str, float]] = {}
    for step, metric, value in values:
        name = f"{metric} (metric)" if metric == "step" or metric in fixed else metric
        if step not in newest or name in newest[step]:
            newest[step] = {"step": step}
            found.append(newest[step])
        newest[step][name] = value
    return ({**fixed, **row} for row in found)


def download(client: Client, run: str, step: str, iterations: list[str] | None) -> dict[str, list[Value]]:
    """Returns the values by iteration."""
    starts = range(0, len(iterations or []), _ITERATIONS_PER_REQUEST)
    chosen = [{"iterations": ",".join((iterations or [])[at : at + _ITERATIONS_PER_REQUEST])} for at in starts]
    found: dict[str, list[Value]] = {}
    for query in [{}] if iterations is None else chosen:
        curves: RunCurves = client.get(path("runs", run, "curves"), {"step": step, "name": "", **query})
        if missing := curves.get("missing"):
            warnings.warn(missing, stacklevel=2)
        for task in curves["tasks"]:
            iteration = task.removeprefix(f"{run}.{step}.").rpartition(".")[0]
            found[iteration] = continued(found.get(iteration, []), list(_values(client, task)))
    return found


def continued(earlier: list[Value], values: list[Value]) -> list[Value]:
    """Adds the values of an attempt. They replace those of earlier attempts from their first step on."""
    first: dict[str, int] = {}
    for number, name, _ in values:
        first[name] = min(number, first.get(name, number))
    return [it for it in earlier if it[1] not in first or it[0] < first[it[1]]] + values


def _values(client: Client, task: str) -> Iterator[Value]:
    rest = b""
    for block in blocks(client, task, "metrics"):
        *lines, rest = (rest + block).split(b"\n")
        for line in lines:
            step, _, others = line.decode(errors="replace").partition(" ")
            name, _, value = others.rpartition(" ")
            try:
                yield int(step), name, float(value)
            except ValueError:
                # The note about a part that has not reached the store.
                continue
