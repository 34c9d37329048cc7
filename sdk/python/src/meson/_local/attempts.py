"""Retries a step as a cluster does, but without pauses. tests/rules/retries.json has the examples of both."""

from __future__ import annotations

import linecache
import os
import re
import shutil
import sys
from bdb import BdbQuit
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from .._agent.call import NOT_RETRIED, is_final
from .._client.curves import continued
from .._graph.flow import Call
from .._runtime import training
from .._runtime.functions import unwrapped

# See `from_exit` in crates/executor/src/failure.rs.
_FINAL_CODES = (NOT_RETRIED, 126, 127)


class Attempts(training.Attempt):
    """The attempts of one iteration of a step. Each starts with the last committed checkpoint."""

    def __init__(self) -> None:
        super().__init__()
        self._number = 0
        self._failures = 0
        self._has_retries = False
        self._committed = training.Attempt()

    def run(self, call: Call, attempt: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """Returns the outputs of the first attempt that succeeds, or raises the exception of the last one."""
        while True:
            with self.retried(call):
                return attempt()

    @contextmanager
    def retried(self, call: Call) -> Iterator[None]:
        """Runs the block as an attempt, and hides its exception if another attempt must follow."""
        self._number += 1
        self._has_retries = self._failures < call.fields.get("retries", 0)
        earlier, self.values = self.values, []
        try:
            yield
        except Exception as error:
            if not self._has_retries or _ends_step(error, call):
                raise
            reason = f"{type(error).__name__}: {error}"
            print(f"retrying step {call.name} after attempt {self._number}: {reason}", file=sys.stderr)
            self._failures += 1
            self.roll_back()
        finally:
            self.values = continued(earlier, self.values)

    @contextmanager
    def as_step(self, call: Call, env: dict[str, str]) -> Iterator[None]:
        """Gives a function the command line and the variables that it has on an agent, and restores its folder."""
        own = {"MESON_RUN": "local", "MESON_STEP": call.name, "MESON_ATTEMPT": str(self._number)}
        variables = {**{name: value for name, value in own.items() if _is_required(name, call)}, **env}
        argv, folder, before = sys.argv, os.getcwd(), {name: os.environ.get(name) for name in variables}
        sys.argv = argv[:1]
        self.trainings = 0
        training.local_attempts.append(self)
        try:
            os.environ.update(variables)
            yield
        finally:
            training.local_attempts.pop()
            sys.argv = argv
            os.chdir(folder)
            for name, value in before.items():
                os.environ.pop(name, None)
                os.environ.update({} if value is None else {name: value})

    def commit(self) -> None:
        if self._has_retries:
            copy_folder(self, self._committed)

    def roll_back(self) -> None:
        """Discards what a failed attempt has not committed."""
        copy_folder(self._committed, self)

    def close(self) -> None:
        super().close()
        self._committed.close()


def copy_folder(source: training.Attempt, target: training.Attempt) -> None:
    """Replaces the content of a checkpoint folder. Files keep their modification times."""
    shutil.rmtree(target.folder(), ignore_errors=True)
    shutil.copytree(source.folder(), target.folder(), symlinks=True, dirs_exist_ok=True)


def _ends_step(error: Exception, call: Call) -> bool:
    if isinstance(error, BdbQuit):
        # The user has left the debugger.
        return True
    if call.workflow or not is_final(error):
        return False
    # `local()` reports `sys.exit` as a `MesonError`.
    return not isinstance(error.__cause__, SystemExit) or error.__cause__.code in _FINAL_CODES


def _is_required(variable: str, call: Call) -> bool:
    """Returns whether the file of a step reads a variable only as `environ[…]`.

    Code that allows for its absence may use that to recognize a local run, and to leave out real effects.
    """
    code = getattr(unwrapped(call.step)[-1], "__code__", None)
    source = "".join(linecache.getlines(code.co_filename)) if code else ""
    return 0 < source.count(variable) == len(re.findall(rf"environ\[.{variable}.\]", source))
