"""Generated dynamic workflows give the results and the executions of the same text without decorators.

MESON_TEST_SEEDS multiplies the number of programs.
"""

import os
import random

from dynamic import import_text, noted, until
from generated import generate

FACTOR = int(os.environ.get("MESON_TEST_SEEDS", "1"))

# Returns exceptions as values. On a cluster, it kills the process of the first two attempts at some line of `flow`.
_AROUND = """
import os, sys

def kill_after(lines):
    def trace(frame, event, argument):
        nonlocal lines
        lines -= event == "line"
        if lines == 0:
            os.kill(os.getpid(), 9)
        return trace if frame.f_code.co_filename == __file__ else None
    sys.settrace(trace)

{workflow}
def outcome():
    if int(os.environ.get("MESON_ATTEMPT", 9)) <= 2:
        kill_after({lines}[int(os.environ["MESON_ATTEMPT"]) - 1])
    try:
        return repr(flow())
    except Exception as error:
        return repr((error, vars(error)))
"""


def programs(folder, logs, seed):
    """Returns the outcome and the executions of plain Python, and the workflow."""
    program, lines = generate(seed), random.Random(seed).sample(range(2, 16), 2)
    decorator = "@workflow(dynamic=True)"
    plain = program.plain(logs / f"plain-{seed}") + _AROUND.format(workflow="", lines=lines)
    text = program.decorated(logs / f"log-{seed}", decorator) + _AROUND.format(workflow=decorator, lines=lines)
    return (import_text(folder, plain).outcome(), noted(logs, f"plain-{seed}")), import_text(folder, text).outcome


def test_local_runs_equal_plain_python(tmp_path):
    for seed in range(100 * FACTOR):
        expected, workflow = programs(tmp_path, tmp_path, seed)
        assert (workflow.local().result, noted(tmp_path, f"log-{seed}")) == expected, seed


def test_runs_equal_plain_python_despite_kills(restartable, tmp_path, monkeypatch):
    cluster, logs = restartable
    monkeypatch.setenv("MESON_URL", cluster.url)
    for first in range(0, 8 * FACTOR, 8):
        all = {seed: programs(tmp_path, logs, seed) for seed in range(first, first + 8)}
        runs = {seed: workflow.submit() for seed, (_, workflow) in all.items()}
        until(lambda last=first + 7: noted(logs, f"log-{last}"))
        cluster.kill_and_restart()
        for seed, run in runs.items():
            assert (run.result, noted(logs, f"log-{seed}")) == all[seed][0], seed
        assert any(run._view()["steps"][0]["attempts"] > 2 for run in runs.values())
