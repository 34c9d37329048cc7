"""Runs on the cluster: wait for the end, and read results."""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from typing import cast

from .. import MesonError
from . import reasons, takeover
from .run_names import resolve, resolve_for_reading
from .terminal import plain
from .client import Client, path
from .results import StepResult

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path
    from typing import Any

    from .._schema import EventView, IterationView, Node, NodeKindStep, RunDetail, StepView
    from .results import Row

# Seconds until the display is updated, also without a new event.
_UPDATE = 1


class RunFailed(MesonError):
    """The run has ended without success."""


class Run:
    """A run on the cluster. `meson.Run("k3x9ab")` finds one by its id or short id, and `meson.Run("last")` your newest."""

    _warned: tuple[str, ...] = ()
    _doubtful_name: str | None = None

    def __init__(self, id: str, client: Client | None = None) -> None:
        self._client = client or Client()
        self.id, is_certain = resolve_for_reading(self._client, id)
        self._doubtful_name = None if is_certain else id

    def __repr__(self) -> str:
        return f"<run {self.id}: {self.state}, {self.url}>"

    @property
    def url(self) -> str:
        """The page of the run in the web interface."""
        return self._client.page(self.id)

    @property
    def state(self) -> str:
        """The state, like `running`, `succeeded` or `failed`."""
        return str(self._view()["state"])

    @property
    def result(self) -> Any:
        """What the workflow function has returned. Waits for the end, and shows the progress in a terminal or notebook."""
        from .progress import of_result

        self._wait(None, of_result(self._client, self.url))
        return self._client.patiently(self._returned, f'run {self.id} has succeeded; read meson.Run("{self.id}").result')

    def _returned(self) -> Any:
        steps = self._view()["steps"]
        if not all("program" in step for step in steps):
            raise MesonError(f"cannot read the result of run {self.id}: its coordinator has release 0.6; upgrade it")
        last = [step["name"] for step in steps if step["program"] in ("return", "dynamic")]
        return self[last[0]].result if last else None

    def wait(self, timeout: float | None = None, show: bool = True) -> Run:
        """Waits for the end of the run. Returns the run, so that you can write `run.wait()["fit"].result`.

        Args:
            timeout: Seconds.
            show: Whether to show the progress on standard error. A terminal or notebook also gets prints and metrics.

        Raises:
            RunFailed: The run failed or was cancelled.
            TimeoutError: The run has not ended in time. It continues.
        """
        from .progress import of_wait

        return self._wait(timeout, of_wait(self._client, self.url) if show else lambda _: None)

    def _wait(self, timeout: float | None, show: Callable[[RunDetail], None]) -> Run:
        try:
            return self._poll(timeout, show)
        except KeyboardInterrupt:
            print(f"\n{self._continues()}", file=sys.stderr)
            # Without the frames of the HTTP client.
            raise KeyboardInterrupt from None

    def _continues(self) -> str:
        run = f'meson.Run("{self.id}")'
        return (
            f"run {self.id} continues\n  wait again: {run}.result\n  cancel it:  {run}.cancel()\n"
            f"  or:         mesonctl cancel {self.id}"
        )

    def _poll(self, timeout: float | None, show: Callable[[RunDetail], None]) -> Run:
        start = time.monotonic()
        end = None if timeout is None else start + timeout

        def get(*parts: str, **query: object) -> Any:
            address = path("runs", self.id, *parts)
            return self._client.patiently(lambda: self._client.get(address, query), self._continues(), end)

        events: list[EventView] = []
        seen, view = 0, cast("RunDetail", get())
        while True:
            show(view)
            self._show_warnings(view.get("warnings", ()))
            if view["finished_at"] or view["state"] == "stuck":
                break
            left = _UPDATE if end is None else min(_UPDATE, end - time.monotonic())
            if left <= 0:
                raise TimeoutError(
                    f"run {self.id} has not ended after {timeout} seconds; it continues, so you can wait again"
                )
            # Many events can follow each other. The pause delays the end by at most a twentieth.
            time.sleep(min(0.2, len(events) / 100, (time.monotonic() - start) / 20, left))
            events = get("events", after=seen, limit=100, wait=_UPDATE)
            seen = events[-1]["seq"] if events else seen
            view = get()
        takeover.show(view)
        if view["state"] != "succeeded":
            remedy = f'\nto continue with corrected code: .with_options(from_run="{self.id}").submit(...)'
            remedy = remedy if view["state"] == "failed" else ""
            raise RunFailed(f"run {self.id} {view['state']}: {reasons.of_end(self._client, view)}{remedy}\n{self.url}")
        return self

    def _show_warnings(self, texts: Sequence[str]) -> None:
        from .._runtime.warning import warn_user

        for text in texts:
            if text not in self._warned:
                self._warned = (*self._warned, text)
                warn_user(plain(text))

    def cancel(self, reason: str = "", *, force: bool = False) -> None:
        """Cancels the run, and kills its tasks. With `force`, also its cleanup steps."""
        self._client.post(path("runs", self._certain_id(), "cancel"), {"reason": reason, **({"force": True} if force else {})})

    @property
    def params(self) -> dict[str, Any]:
        """The parameters, with their defaults. Files are downloaded."""
        view = self._view()
        return {name: self._read(value) for name, value in {**view["params"], **view.get("typed_params", {})}.items()}

    def logs(self, step: str | None = None) -> str:
        """Returns what all steps, or one step, have printed so far."""
        from .log_text import read

        steps = [view["name"] for view in self._view()["steps"]]
        if step is not None and step not in steps:
            raise KeyError(f"{step}; the steps are {', '.join(steps)}")
        return read(self._client, self.id, steps if step is None else [step])

    def retry(self, step: str | None = None, *, where: str | None = None, reuse: Sequence[str] = ()) -> Run:
        """Repeats the steps that have not succeeded, with the same code. Returns the run.

        Args:
            step: Start afresh from this step, even if it has succeeded.
            where: Repeat only the iterations for which this expression is true.
            reuse: Keep the results of these steps in spite of changes.
        """
        kept = {"reuse": [reuse] if isinstance(reuse, str) else list(reuse)} if reuse else {}
        self._client.post(path("runs", self._certain_id(), "retry"), {"from": step, "where": where, **kept})
        # The retry has started, so this call must not fail.
        with suppress(MesonError):
            takeover.show(self._view())
        return self

    def promote(
        self, alias: str, step: str | None = None, *, output: str | None = None, iteration: int | str | None = None
    ) -> str:
        """Lets an alias like `model@champion` name the version that the run has promoted, or else its result.

        With `step`, it is the result of that step. Returns the id of the version.

        Args:
            output: Selects one of several outputs.
            iteration: Selects an iteration of a loop, like 3, or "2-17" in two loops.
        """
        from .aliases import promote

        position = None if iteration is None else str(iteration)
        return promote(self._client, self._certain_id(), alias, step, output, position)[0]

    def checkpoint(
        self, step: str, *, iteration: int | str | None = None, rank: int = 0, to: str | Path | None = None
    ) -> Path:
        """Downloads the newest checkpoint of a step that has not succeeded. Returns its folder.

        Args:
            iteration: The iteration or trial. Needed if several have a checkpoint.
            rank: The task of a gang.
            to: A new folder. Without it, the folder is deleted when Python ends.
        """
        from .checkpoints import fetch

        view = self._step(step)
        views = [cast("IterationView", view)] if view["iterations"] is None else self._iterations(step)
        chosen = [it for it in views if iteration is None or it.get("iteration") == str(iteration)]
        return fetch(self._client, step, chosen, rank, to)

    def _certain_id(self) -> str:
        """Returns the id for a change. Fails if the name was resolved without some shards, and may mean another run."""
        name = self._doubtful_name
        if name and (found := resolve(self._client, name)) != self.id:
            raise MesonError(f"cannot choose a run: {name} has meant {self.id}, and now means {found}; use a full id")
        self._doubtful_name = None
        return self.id

    def _step(self, step: str) -> StepView:
        views = {view["name"]: view for view in self._view()["steps"]}
        if step not in views:
            raise KeyError(f"{step}; the steps are {', '.join(views)}")
        return views[step]

    def __getitem__(self, step: str) -> StepResult:
        view = self._step(step)
        is_loop = view["iterations"] is not None
        items = self._iterations(step) if is_loop else [cast("IterationView", {**view, "iteration": "", "items": {}})]
        rows = [_row(item) for item in items]
        return StepResult(step, view["state"], is_loop, rows, self._read, lambda rows: self._logged(step, is_loop, rows))

    def _logged(self, step: str, is_loop: bool, rows: list[Row]) -> list[list[tuple[int, str, float]]]:
        from .curves import download

        iterations = [row["iteration"] for row in rows]
        found = download(self._client, self.id, step, iterations if is_loop else None)
        # In a `repeat`, only the last round counts.
        return [found.get(it, []) for it in iterations] if is_loop else [[*found.values()][-1] if found else []]

    def _iterations(self, step: str) -> list[IterationView]:
        """Returns all iterations of a step. In a `repeat`, only the last round counts."""
        items: list[IterationView] = list(self._client.list(path("runs", self.id, "steps", step, "iterations")))
        repeats = _repeats(self._client.get(path("runs", self.id, "definition"))["nodes"], step)
        positions = [item["iteration"].split("-") for item in items]
        # The items are in order, so the last one with the same outer loops has the newest round.
        newest = {(level, *position[:level]): position[level] for position in positions for level in repeats}
        return [
            item
            for item, position in zip(items, positions)
            if all(newest[(level, *position[:level])] == position[level] for level in repeats)
        ]

    def _ipython_key_completions_(self) -> list[str]:
        return [view["name"] for view in self._view()["steps"]]

    def _view(self) -> RunDetail:
        # A retry can change even a run that has ended.
        view: RunDetail = self._client.get(path("runs", self.id))
        return view

    def _read(self, value: object) -> Any:
        from .files import read_output

        return read_output(self._client, value)


def _repeats(nodes: list[Node], step: str) -> list[int]:
    """Returns which of the loops around a step are a `repeat`, counted from the outermost."""
    parent = next(it["parent"] for it in nodes if cast("NodeKindStep", it["kind"]).get("step", {}).get("name") == step)
    loops: list[str] = []
    while parent is not None:
        loops[:0] = [kind for kind in nodes[parent]["kind"] if kind in ("for_each", "repeat")]
        parent = nodes[parent]["parent"]
    return [level for level, kind in enumerate(loops) if kind == "repeat"]


def _row(item: IterationView) -> Row:
    from datetime import datetime

    started, finished = (
        datetime.fromisoformat(it.replace("Z", "+00:00")) if it else None
        for it in (item["started_at"], item["finished_at"])
    )
    seconds = (finished - started).total_seconds() if started and finished else None
    training = item.get("training")
    row: Row = {
        "iteration": item["iteration"],
        "items": {**item["items"], **item.get("typed_items", {})},
        "outputs": {**item["outputs"], **item.get("typed_outputs", {})},
        "state": item["state"],
        "error": item["error"],
        "seconds": seconds,
    }
    if training and (training.get("score") is not None or training["diverged"]):
        row["score"] = float("nan") if training["diverged"] else training["score"]
    return row
