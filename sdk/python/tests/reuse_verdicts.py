"""Compares a continued run with a plain one.

Only the plain run says which results and rows are right. A message of Meson can excuse a difference in two ways:

* A warning excuses a reused step whose source `allows_warning`. The result must then be that of a plain run without
  this one edit.
* A reason that names a step excuses its repeat, unless the user has changed nothing that could concern the step.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import takewhile

from reuse_cases import Case, Step
from reuse_runs import Outcome, step_of
from reuse_sources import Source, State

# The figures of a verdict, in the order of the summary.
WRONG = "wrong results"
WARNED = "old results with a warning"
SILENT_TWICE = "effects twice without a message"
NEEDLESS_TWICE = "effects twice without need"
UNEXPLAINED = "needless repeats without a reason"
FOR_ALERT = "repeats for an alert without undoes=False"
NEEDLESS = "needless repeats"
UNAFFECTED = "unaffected steps"
FIGURES = (WRONG, WARNED, SILENT_TWICE, NEEDLESS_TWICE, UNEXPLAINED, FOR_ALERT, NEEDLESS, UNAFFECTED)


@dataclass
class Verdict:
    # Each one fails the test.
    faults: list[str] = field(default_factory=list)
    figures: Counter = field(default_factory=Counter)
    # What Meson has reported for the first needless repeat.
    cause: str = ""

    def refuse(self, steps: Iterable[str], fault: str) -> None:
        if steps := sorted(steps):
            self.faults.append(f"{', '.join(steps)}: {fault}")


@dataclass
class Referee:
    case: Case
    # "retry", "from", or "cache" for a new run.
    way: str
    first: Outcome
    continued: Outcome
    run_plainly: Callable[[State], Outcome]

    @property
    def state(self) -> State:
        return self.case.retried if self.way == "retry" else self.case.after

    @property
    def repeated(self) -> set[str]:
        return set(map(step_of, self.first.executions & self.continued.executions))

    def decide(self) -> Verdict:
        verdict = Verdict()
        warned = [it for it in self.case.changes(self.state) if self._is_kept_with_warning(it)]
        values = {**self.state.values, **{it: self.case.before.values[it] for it in warned}}
        plain = self.run_plainly(self.state._replace(values=values))
        verdict.figures[WARNED] = int(bool(warned))
        self._compare_results(plain, verdict)
        self._compare_repeats(plain, verdict)
        return verdict

    def _compare_results(self, plain: Outcome, verdict: Verdict) -> None:
        continued = self.continued
        if continued.result != plain.result:
            lines = ["wrong result", f"continued: {continued.result}", f"plain:     {plain.result}", continued.error]
            verdict.faults.append("\n    ".join(filter(None, lines)))
        # The rows of the first run stay, even if the edit makes them obsolete.
        elif differing := set(continued.rows) ^ {*self.first.rows, *plain.rows}:
            verdict.faults.append(f"wrong rows, which only one run has: {sorted(differing)}")
        verdict.figures[WRONG] = len(verdict.faults)

    def _compare_repeats(self, plain: Outcome, verdict: Verdict) -> None:
        case, unaffected = self.case, self._unaffected()
        needless = self.repeated & _names(unaffected)
        # A new run has all its effects again, and need not explain that. Nor can the failed step avoid it.
        is_continued = self.way != "cache"
        surplus = _rows_by_step(self.continued) - _rows_by_step(plain)
        twice = surplus.keys() & _names(case.finished) if is_continued else set()
        silent = {it for it in self.repeated | twice if is_continued and not self._reasons(it)}
        verdict.refuse(twice & silent, "effect twice without a message")
        verdict.refuse(needless & silent - twice, "repeated without need, and without a reason")
        verdict.figures.update({SILENT_TWICE: len(twice & silent), UNEXPLAINED: len(needless & silent)})

        # Meson cannot know that such a call only prints, so these repeats have a figure of their own.
        if is_continued and case.alert and not case.alert.is_declared:
            verdict.figures[FOR_ALERT] = len(needless)
            if not any("alert" in reason for it in needless for reason in self._reasons(it)):
                verdict.refuse(needless - silent, "repeated, but no reason names the alert")
            return
        unconcerned = needless & _names(self._unconcerned(unaffected))
        verdict.refuse(unconcerned & twice, "effect twice, but no edit concerns the step")
        verdict.refuse(unconcerned - twice, "repeated, but no edit concerns the step")
        figures = {NEEDLESS_TWICE: len(needless & twice), NEEDLESS: len(needless), UNAFFECTED: len(unaffected)}
        verdict.figures.update(figures)
        if needless:
            verdict.cause = next(iter(self._reasons(min(needless))), "no reason")

    def _is_kept_with_warning(self, source: Source) -> bool:
        # A listing has seen the variables that existed, so their changes must repeat the step.
        if not source.allows_warning or (source.kind.variable and self.case.before.values[source] is not None):
            return False
        kept = _names(self.case.readers(source)) & _names(self.case.finished) - self.repeated
        doubts = filter(None, (re.match(r"steps? (.+?) (?:is|are) reused, but ", it) for it in self.continued.warnings))
        return any(_mentions(doubt[1], name) for doubt in doubts for name in kept)

    def _reasons(self, name: str) -> list[str]:
        """Returns the messages that name a step, except those about its reuse."""
        messages = [*self.continued.decisions, *self.continued.warnings]
        return [it for it in messages if _mentions(it, name) and not re.search(": reused from | reused, but ", it)]

    def _unaffected(self) -> list[Step]:
        """Returns the steps whose repeat is needless: no change can reach them or an earlier step."""
        case = self.case
        reached = [it for source in case.changes(self.state) for it in case.readers(source)]
        if case.lease:
            # The release has removed the work of the first step.
            reached.append(case.steps[0])
        if self.way == "cache":
            # A new run writes the shared folder and the rows again.
            reached += [it for it in case.steps if it.reads_scratch or it.reads_rows]
        if case.failure == "missing table":
            # The user has changed a file that these steps only read.
            reached += [it for it in case.steps if it.reads_rows and it.effect != "SQLite"]
        steps = case.steps[: min(map(case.steps.index, [*reached, case.failing]))]
        return [it for it in steps if it.is_cached or self.way != "cache"]

    def _unconcerned(self, unaffected: list[Step]) -> list[Step]:
        """Returns the steps whose repeat no caution explains: the user has edited at most files of the last step."""
        case, last = self.case, self.case.steps[-1]
        if not all(case.has_own_file(it) and case.readers(it) == [last] for it in case.changes(self.state)):
            return []
        if self.state.is_broken:
            return unaffected
        if case.kind == "graph" and any(not it.is_outside for it in case.changes(self.state)):
            # The author has declared that a cached step depends on the `files` that it lists.
            unaffected = list(takewhile(lambda it: not it.is_cached or case.lists_files not in (None, it), unaffected))
        if case.failure == "typo" and not (case.kind == "scripts" and case.failing is last):
            return []
        if case.failure == "missing key":
            # Another program may have read the new variable.
            before_programs = list(takewhile(lambda it: not it.starts_program, case.steps))
            return [it for it in unaffected if it in before_programs]
        return unaffected


def _names(steps: Iterable[Step]) -> set[str]:
    return {it.name for it in steps}


def _rows_by_step(outcome: Outcome) -> Counter:
    return Counter(map(step_of, outcome.rows))


def _mentions(message: str, name: str) -> bool:
    """The second call of a step has a suffix. A path like `scratch/step1` or `step1.py` does not name the step."""
    return bool(re.search(rf"(?<![\w/]){name}(?!\d|\.\w)", message))
