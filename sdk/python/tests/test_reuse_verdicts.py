"""The referee for reuse accepts no message as an excuse for a fault that Meson promises to avoid."""

import pytest
from reuse_cases import Case, Step
from reuse_runs import FAILED, Outcome
from reuse_sources import Source, State
from reuse_verdicts import Referee

DOUBT = "step step1 is reused, but it has started a program"
REASON = "step1: not reused: file /data/rows1.csv changed"


def faults(kind, *, edited, seen, rows, warnings=(), decisions=()):
    """step1 has inserted the value 1 of its source. After the edit, the continued run returns `seen`."""
    source = Source(kind, 1)
    steps = [Step("step1", "function", [source], effect="SQLite"), Step("step2", "function")]
    states = State({source: 1}, True), State({source: edited}, False)
    case = Case("graph", steps, "", None, None, None, steps[1], "outage", ("python", "python"), False, *states)
    first = Outcome(FAILED, ["step1.0 1"], {"step1.0"})
    executions = {"step2.0", *["step1.0"] * (len(rows) > 1)}
    continued = Outcome(seen, [f"step1.0 {it}" for it in rows], executions, "", list(warnings), list(decisions))

    def run_plainly(state):
        return Outcome(state.values[source], [f"step1.0 {state.values[source]}"], {"step1.0", "step2.0"})

    return " ".join(Referee(case, "from", first, continued, run_plainly).decide().faults)


@pytest.mark.parametrize("kind", ["settings", "data", "cat", "own table", "library", "listed variable"])
def test_warning_excuses_no_old_result(kind):
    assert "wrong result" in faults(kind, edited=2, seen=1, rows=[1], warnings=[DOUBT])


def test_right_result_without_its_row_is_a_fault():
    assert "wrong rows" in faults("data", edited=2, seen=2, rows=[1])


def test_second_effect_needs_an_edit_and_a_reason():
    assert not faults("data", edited=2, seen=2, rows=[1, 2], decisions=[REASON])
    assert "without a message" in faults("data", edited=2, seen=2, rows=[1, 2], decisions=["step1: reused from run a"])
    assert "no edit concerns" in faults("data", edited=1, seen=1, rows=[1, 1], decisions=[REASON])
