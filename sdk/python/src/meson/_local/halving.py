"""Searches in `local()`. The rules are those of crates/core/src/search.rs, for one trial at a time."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

from .. import MesonError
from .._runtime.training import Attempt
from .._values.forms import FLOAT
from .._values.typed import plain
from .attempts import Attempts, copy_folder


class Paused(BaseException):
    """Ends the function of a trial at its checkpoint."""


class Trial(Attempts):
    def __init__(self, number: int, params: dict[str, Any], search: Search) -> None:
        super().__init__()
        self.number = number
        self.params = params
        # The number of its checkpoints with a higher step of the metric, and that step in the last one.
        self.epochs = 0
        self.step: int | None = None
        # The steps and the values of the metric that the search has not seen.
        self.logged: list[tuple[int, float]] = []
        # If it logs each epoch after its checkpoint: a copy of the last one. It continues from there after a pause.
        self.earlier: Attempt | None = None
        # Whether it has continued after a pause or a failure, and saved nothing since.
        self.has_resumed = False
        # Its score at each rung, and its newest one.
        self.rungs: list[float] = []
        self.score: float | None = None
        self.is_paused = False
        # None until it has finished.
        self.outputs: dict[str, Any] | None = None
        self._search = search

    def log(self, values: list[tuple[int, str, float]]) -> None:
        super().log(values)
        self.logged += [(step, value) for step, name, value in values if name == self._search.metric]
        if self._search.without_checkpoints and not self._search.continues(self):
            raise Paused

    def commit(self) -> None:
        if self.step is None and not self.logged:
            self.earlier = self.earlier or Attempt()
        elif self.earlier and self.logged and self.logged[-1][0] == self.step:
            self.earlier.close()
            self.earlier = None
        self.has_resumed = False
        self.is_paused = not self._search.continues(self)
        if self.earlier:
            source, target = (self.earlier, self) if self.is_paused else (self, self.earlier)
            copy_folder(source, target)
        super().commit()
        if self.is_paused:
            raise Paused

    def roll_back(self) -> None:
        super().roll_back()
        self.logged = []
        self.has_resumed = self.step is not None and not self._search.without_checkpoints

    def close(self) -> None:
        super().close()
        if self.earlier:
            self.earlier.close()

    def has_score(self) -> bool:
        return self.score is not None and math.isfinite(self.score)


class Search:
    def __init__(self, settings: dict[str, Any], params: list[dict[str, Any]]) -> None:
        self.metric: str = settings["metric"]
        self._sign = -1 if settings["maximize"] else 1
        self._reduction: int = settings["reduction"]
        self._first_rung: int = settings["first_rung"]
        self.without_checkpoints: bool = settings.get("without_checkpoints", False)
        # The step of each rung, from the first trial there.
        self._steps: list[int] = []
        self.trials = [Trial(number, it, self) for number, it in enumerate(params)]

    def order(self) -> Iterator[Trial]:
        """Returns the trial that runs next, when the one before has paused or ended."""
        new = self.trials[::-1]
        while True:
            paused = self._promoted(0 if new else 1)
            if not paused and not new and self._best() is None:
                paused = self._promoted(len(self.trials))
            if not paused and not new:
                return
            trial = paused[0] if paused else new.pop()
            trial.has_resumed, trial.is_paused = trial.is_paused, False
            yield trial

    def finish(self, trial: Trial, outputs: dict[str, Any]) -> None:
        result = plain(outputs.get("result"))
        returned = plain(outputs.get(self.metric, result.get(self.metric) if isinstance(result, dict) else None))
        if trial.logged:
            trial.score = trial.logged[-1][1]
        if isinstance(returned, dict) and FLOAT in returned:
            returned = math.nan
        if isinstance(returned, (int, float)) and not isinstance(returned, bool):
            is_poor = returned == 0 or self._loss(returned) > self._loss(trial.score)
            if not (trial.has_resumed and is_poor):
                trial.score = float(returned)
        if trial.score is None:
            raise MesonError(
                f'the search needs the metric "{self.metric}", but the trial has not logged it at all; log it with '
                "meson.log(), or correct the name; local() reads no files of TensorBoard"
            )
        trial.outputs = outputs

    def result(self) -> dict[str, Any]:
        """Returns the outputs of the step after the loop."""
        if not self.trials:
            raise MesonError("the search has no trials, because the lists in its space are empty")
        best = self._best()
        if best is None:
            raise MesonError(
                f'none of the {len(self.trials)} trials has finished with a finite value of "{self.metric}"; look at '
                "their curves, and change the space"
            )
        scores = [it.score if it.has_score() else None for it in self.trials]
        return {
            "trial": best.number,
            "score": best.score,
            "params": best.params,
            "scores": scores,
            **(best.outputs or {}),
        }

    def continues(self, trial: Trial) -> bool:
        """Compares a trial with the others after an epoch."""
        logged, trial.logged = trial.logged, []
        if not logged:
            return True
        step, before, is_leader = logged[-1][0], trial.score, True
        if trial.step is None or step > trial.step:
            trial.epochs, trial.step = trial.epochs + 1, step
        is_beyond = all(it < step for it in self._steps)
        if is_beyond and 0 < self._first_rung * self._reduction ** len(self._steps) <= trial.epochs:
            self._steps.append(step)
        for at in [it for it in self._steps[len(trial.rungs) :] if it <= step]:
            there = next((value for number, value in reversed(logged) if number <= at), before)
            trial.rungs.append(math.nan if there is None else there)
            is_leader = there is None or trial in self._leaders(len(trial.rungs) - 1, int(self.without_checkpoints))
        trial.score = logged[-1][1]
        return is_leader and trial.has_score()

    def _loss(self, score: float | None) -> float:
        return self._sign * score if score is not None and math.isfinite(score) else math.inf

    def _leaders(self, rung: int, at_least: int) -> list[Trial]:
        there = sorted((it for it in self.trials if len(it.rungs) > rung), key=lambda it: self._loss(it.rungs[rung]))
        return there[: max(len(there) // self._reduction, at_least)]

    def _promoted(self, at_least: int) -> list[Trial]:
        rungs = reversed(range(max((len(it.rungs) for it in self.trials), default=0)))
        leaders = ((rung, it) for rung in rungs for it in self._leaders(rung, at_least))
        return [it for rung, it in leaders if it.is_paused and len(it.rungs) == rung + 1 and it.has_score()]

    def _best(self) -> Trial | None:
        finished = [it for it in self.trials if it.outputs is not None and it.has_score()]
        return min(finished, key=lambda it: self._loss(it.score), default=None)
