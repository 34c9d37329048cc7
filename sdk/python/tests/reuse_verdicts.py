"""Compares a continued run with a plain one.

Only the plain run says which results and rows are right, and no message excuses a wrong one. A reason that names a step
excuses its repeat, unless the user has changed nothing that could concern the step. Meson may ask the user only about a
database that a step writes and the user has edited, or about an alert that may be a cleanup.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import takewhile

from reuse_cases import Case, Step
from reuse_runs import Outcome, step_of
from reuse_sources import State

# The figures of a verdict, in the order of the summary.
WRONG = "wrong results"
ASKED = "questions"
SILENT_TWICE = "effects twice without a message"
NEEDLESS_TWICE = "effects twice without need"
UNEXPLAINED = "needless repeats without a reason"
FOR_ALERT = "repeats for an alert without undoes=False"
NEEDLESS = "needless repeats"
UNAFFECTED = "unaffected steps"
FIGURES = (WRONG, ASKED, SILENT_TWICE, NEEDLESS_TWICE, UNEXPLAINED, FOR_ALERT, NEEDLESS, UNAFFECTED)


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
        plain = self.run_plainly(self.state)
        verdict.figures[ASKED] = int(bool(self.continued.question))
        self._compare_results(plain, verdict)
        if self.continued.question and not self._may_ask():
            verdict.faults.append(f"needless question: {self.continued.question}")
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

    def _may_ask(self) -> bool:
        case = self.case
        has_edited_table = any(it.name == "own table" for it in case.changes(self.state))
        has_alert = bool(case.alert and not case.alert.is_declared)
        # No call has returned this argument of the release, so its reach is unknown.
        has_computed_lease = bool(case.lease and "dirname" in case.lease.released)
        has_unknown_cleanup = (has_alert or has_computed_lease) and self.way == "retry"
        return has_edited_table or has_unknown_cleanup or case.failure == "missing table"

    def _reasons(self, name: str) -> list[str]:
        """Returns the messages that name a step, except those about its reuse."""
        messages = [*self.continued.decisions, *self.continued.warnings]
        return [it for it in messages if _mentions(it, name) and ": reused from " not in it]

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
