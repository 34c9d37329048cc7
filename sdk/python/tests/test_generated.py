"""A graph workflow does what plain Python does, or Meson refuses it before the first step.

The programs are the same in each run. MESON_EXAMPLES=20 tries 20 times as many.
"""

import os
import re
import runpy
from collections import Counter

import pytest
from generated import MAX_CALLS, Program, generate

from meson import MesonError

SEEDS = 120 * int(os.environ.get("MESON_EXAMPLES", "1"))


def outcome(render, program, file, run):
    """Returns the result or the exception, and the executions of steps."""
    log = file.with_suffix(".log")
    log.touch()
    file.write_text(render(program, log))
    flow = runpy.run_path(str(file))["flow"]
    try:
        result = run(flow)
    except Exception as error:
        result = error
    # A graph workflow returns a tuple as a list.
    return list(result) if isinstance(result, tuple) else result, log.read_text().splitlines()


def verdict(render, seed, folder, run=lambda flow: flow.local().result):
    program, file = generate(seed), folder / f"graph{seed}.py"
    expected, executions = outcome(Program.plain, program, folder / f"plain{seed}.py", lambda flow: flow())
    assert len(executions) <= MAX_CALLS
    result, executed = outcome(render, program, file, run)
    if isinstance(result, MesonError) and not executed:
        return "refused" if re.search(rf"{file.name}:\d+.*dynamic=True", str(result)) else f"{file}: {result}"
    if type(result).__name__ == "Rejected" and isinstance(expected, Exception) and not executed:
        # The function itself has raised it, so no run has started.
        return "refused"
    is_equal = (repr(result), executed) == (repr(expected), executions)
    return "equal" if is_equal else f"{file}: {result!r}, not {expected!r}"


@pytest.mark.parametrize(("render", "share"), [(Program.decorated, 0.15), (Program.with_blocks, 0.35)])
def test_graph_equals_python_or_is_refused(render, share, tmp_path):
    verdicts = Counter(verdict(render, seed, tmp_path) for seed in range(SEEDS))
    print(*verdicts.most_common(20), sep="\n")
    assert len(verdicts.keys() - {"equal", "refused"}) == 0
    assert verdicts["equal"] >= share * SEEDS
