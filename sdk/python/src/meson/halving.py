"""Searches in `local()`. The rules are those of crates/core/src/search.rs, for one trial at a time."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import Any

from . import MesonError
from .encoding import FLOAT
from .training import Attempt


class Paused(BaseException):
    """Ends the function of a trial at its checkpoint."""


class Trial(Attempt):
    def __init__(self, number: int, params: dict[str, Any], continues: Callable[[Trial], bool]) -> None:
        super().__init__()
        self.number = number
        self.params = params
        # The number of its checkpoints with a new step of the metric, and that step in the last one.
        self.epochs = 0
        self.step: int | None = None
        # Whether it has continued after a pause, and saved nothing since.
        self.has_resumed = False
        # Its score at each rung, and its newest one.
        self.rungs: list[float] = []
        self.score: float | None = None
        self.is_paused = False
        # None until it has finished.
        self.outputs: dict[str, Any] | None = None
        self._continues = continues

    def commit(self) -> None:
        self.has_resumed = False
        self.is_paused = not self._continues(self)
        if self.is_paused:
            raise Paused

    def has_score(self) -> bool:
        return self.score is not None and math.isfinite(self.score)


class Search:
    def __init__(self, settings: dict[str, Any], params: list[dict[str, Any]]) -> None:
        self._metric: str = settings["metric"]
        self._sign = -1 if settings["maximize"] else 1
        self._reduction: int = settings["reduction"]
        self._rungs = {settings["first_rung"] * self._reduction**power for power in range(32)}
        self.trials = [Trial(number, it, self._continues) for number, it in enumerate(params)]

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
        result = outputs.get("result")
        returned = outputs.get(self._metric, result.get(self._metric) if isinstance(result, dict) else None)
        self._read_score(trial)
        if isinstance(returned, dict) and FLOAT in returned:
            returned = math.nan
        if isinstance(returned, (int, float)) and not isinstance(returned, bool):
            is_poor = returned == 0 or self._loss(returned) > self._loss(trial.score)
            if not (trial.has_resumed and is_poor):
                trial.score = float(returned)
        if trial.score is None:
            raise MesonError(
                f'the search needs the metric "{self._metric}", but the trial has not logged it at all; log it with '
                "meson.log(), or correct the name"
            )
        trial.outputs = outputs

    def result(self) -> dict[str, Any]:
        """Returns the outputs of the step after the loop."""
        if not self.trials:
            raise MesonError("the search has no trials, because the lists in its space are empty")
        best = self._best()
        if best is None:
            raise MesonError(
                f'none of the {len(self.trials)} trials has finished with a finite value of "{self._metric}"; look at '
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

    def _read_score(self, trial: Trial) -> int | None:
        """Returns the step of the score."""
        logged = ((step, value) for step, name, value in reversed(trial.values) if name == self._metric)
        step, trial.score = next(logged, (None, None))
        return step

    def _continues(self, trial: Trial) -> bool:
        step = self._read_score(trial)
        if trial.score is None:
            return True
        is_new, trial.step = step != trial.step, step
        trial.epochs += is_new
        if not is_new or trial.epochs not in self._rungs:
            return trial.has_score()
        trial.rungs.append(trial.score)
        return trial.has_score() and trial in self._leaders(len(trial.rungs) - 1, 0)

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
