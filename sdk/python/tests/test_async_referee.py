"""Generated async workflows give the results and the executions of plain Python, or the refusal for their mistake.

MESON_TEST_SEEDS multiplies the number of programs, and MESON_TEST_FIRST is the first seed.
"""

import asyncio
import inspect
import os
import warnings

import pytest
from dynamic import import_text, noted, until
from generated_async import generate

import meson

FACTOR, FIRST = int(os.environ.get("MESON_TEST_SEEDS", "1")), int(os.environ.get("MESON_TEST_FIRST", "0"))
HANG = 500

pytestmark = pytest.mark.filterwarnings("ignore::RuntimeWarning", "ignore::UserWarning", "ignore::ResourceWarning")


class Trial:
    def __init__(self, folder, logs, seed):
        self.logs, self.seed, self.program = logs, seed, generate(seed)
        plain = import_text(folder, self.program.plain(logs / f"plain-{seed}", HANG))
        result = plain.flow(eval(self.program.value, vars(plain)))
        self.expected = asyncio.run(result) if inspect.iscoroutine(result) else result
        self.flow = import_text(folder, self.program.decorated(logs / f"log-{seed}", HANG)).flow
        self.warnings = set()

    def watched(self, function, **arguments):
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            result = function(**arguments)
        self.warnings.update(str(it.message) for it in caught if it.category is UserWarning)
        return result

    def check(self, finish, **arguments):
        """`finish` returns the ended run."""
        try:
            result = self.watched(finish, **arguments).result
        except meson.MesonError as error:
            assert self.program.refusal and self.program.refusal in str(error) and ".py:" in str(error), self.seed
            return
        if self.program.refusal == "`value`" and any("`value`" in it for it in self.warnings):
            # A step has changed its copy of an argument, and the workflow uses its result.
            return
        own, plain = (sorted(noted(self.logs, f"{it}-{self.seed}")) for it in ("log", "plain"))
        assert (result, own, self.warnings) == (self.expected, plain, set()), self.seed


def test_local_runs_equal_plain_python(tmp_path):
    for seed in range(FIRST, FIRST + 32 * FACTOR):
        trial = Trial(tmp_path, tmp_path, seed)
        trial.check(trial.flow.local, given=trial.program.text)


def test_runs_equal_plain_python_despite_kills(restartable, tmp_path, monkeypatch):
    cluster, logs = restartable
    monkeypatch.setenv("MESON_URL", cluster.url)
    for first in range(FIRST, FIRST + 8 * FACTOR, 8):
        trials = [Trial(tmp_path, logs, seed) for seed in range(first, first + 8)]
        runs = [it.watched(it.flow.submit, given=it.program.text) for it in trials]
        until(lambda last=runs[-1]: last._view()["steps"][1:] or last.state != "running")
        cluster.kill_and_restart()
        for trial, run in zip(trials, runs):
            trial.check(run.wait, timeout=HANG / 2, show=False)
        assert any(run._view()["steps"][0]["attempts"] > 1 for run in runs)
