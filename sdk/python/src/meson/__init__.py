"""Meson for Python: functions as steps, and helpers for scripts. The command line is `mesonctl`.

    @meson.step, @meson.workflow           define a pipeline; `flow.submit().result` runs it
    meson.log(step=epoch, loss=0.4)        logs metrics
    meson.checkpoint()                     saves the state of a training
    meson.list_runs(), meson.Run("last")   read earlier runs
    run.promote("model@champion")          gives a result an alias
    meson.alias("model@champion")          loads it

Every Python process of a step can import this package, without installing it. The import must be fast, so each name is
loaded when it is first used.
"""

import sys

# This file has no syntax that older versions refuse.
if sys.version_info < (3, 9):
    raise ImportError("meson needs Python 3.9 or later, but this is Python {}.{}".format(*sys.version_info))

# Equals the version in Cargo.toml; see tests/test_version.py. A step has neither that file nor the metadata of a wheel.
__version__ = "0.7.0"

# Type checkers treat this name as true. `typing` would take several milliseconds to import.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from pathlib import Path

    from ._client.run_list import list_runs as list_runs
    from ._graph.aliases import alias as alias
    from ._graph.aliases import promote as promote
    from ._graph.batch_steps import batches as batches
    from ._graph.batch_steps import concat as concat
    from ._values.encoding import Pickle
    from ._graph.flow import for_each as for_each
    from ._graph.flow import otherwise as otherwise
    from ._graph.flow import parallel as parallel
    from ._graph.flow import repeat as repeat
    from ._graph.flow import sequence as sequence
    from ._graph.flow import when as when
    from ._graph.options import after as after
    from ._graph.options import artifact as artifact
    from ._graph.options import auto as auto
    from ._client.registered import submit as submit
    from ._graph.options import cron as cron
    from ._graph.options import every as every
    from ._graph.options import gang as gang
    from ._graph.options import on_artifact as on_artifact
    from ._graph.options import on_signal as on_signal
    from ._graph.options import secret as secret
    from ._graph.placeholders import run_id as run_id
    from ._graph.placeholders import scheduled_at as scheduled_at
    from ._graph.placeholders import text as text
    from ._graph.cache_keys import cache_key as cache_key
    from ._graph.programs import approval as approval
    from ._graph.programs import command as command
    from ._graph.programs import docker as docker
    from ._graph.programs import external as external
    from ._graph.programs import hive as hive
    from ._graph.programs import noop as noop
    from ._graph.programs import python as python
    from ._graph.programs import r as r
    from ._graph.programs import scala as scala
    from ._graph.programs import spark as spark
    from ._graph.programs import wait_for as wait_for
    from ._graph.scripts import Script as Script
    from ._client.runs import Run as Run
    from ._client.runs import RunFailed as RunFailed
    from ._graph.sampling import integers as integers
    from ._graph.sampling import log_uniform as log_uniform
    from ._graph.sampling import uniform as uniform
    from ._runtime.script import inputs as inputs
    from ._runtime.script import items as items
    from ._runtime.script import output as output
    from ._runtime.script import params as params
    from ._runtime.script import progress as progress
    from ._runtime.script import report as report
    from ._graph.steps import step as step
    from ._runtime.training import checkpoint as checkpoint
    from ._runtime.training import checkpoint_dir as checkpoint_dir
    from ._runtime.training import log as log
    from ._runtime.training import must_stop as must_stop
    from ._entry.workflows import run_workflow as run_workflow
    from ._runtime.failures import Cancelled as Cancelled
    from ._runtime.failures import StepFailed as StepFailed
    from ._runtime.failures import StepOutOfMemory as StepOutOfMemory
    from ._runtime.failures import StepTimeout as StepTimeout
    from ._dynamic.futures import Future as Future
    from ._dynamic.futures import as_completed as as_completed
    from ._entry.workflows import start as start
    from ._entry.workflows import workflow as workflow

    File = Path
    pickle = Pickle

# The module and the name of each public name.
_NAMES = {
    "Cancelled": ("meson._runtime.failures", "Cancelled"),
    "File": ("pathlib", "Path"),
    "Future": ("meson._dynamic.futures", "Future"),
    "Run": ("meson._client.runs", "Run"),
    "RunFailed": ("meson._client.runs", "RunFailed"),
    "Script": ("meson._graph.scripts", "Script"),
    "StepFailed": ("meson._runtime.failures", "StepFailed"),
    "StepOutOfMemory": ("meson._runtime.failures", "StepOutOfMemory"),
    "StepTimeout": ("meson._runtime.failures", "StepTimeout"),
    "after": ("meson._graph.options", "after"),
    "alias": ("meson._graph.aliases", "alias"),
    "approval": ("meson._graph.programs", "approval"),
    "artifact": ("meson._graph.options", "artifact"),
    "as_completed": ("meson._dynamic.futures", "as_completed"),
    "auto": ("meson._graph.options", "auto"),
    "batches": ("meson._graph.batch_steps", "batches"),
    "cache_key": ("meson._graph.cache_keys", "cache_key"),
    "checkpoint": ("meson._runtime.training", "checkpoint"),
    "checkpoint_dir": ("meson._runtime.training", "checkpoint_dir"),
    "command": ("meson._graph.programs", "command"),
    "concat": ("meson._graph.batch_steps", "concat"),
    "cron": ("meson._graph.options", "cron"),
    "docker": ("meson._graph.programs", "docker"),
    "every": ("meson._graph.options", "every"),
    "external": ("meson._graph.programs", "external"),
    "for_each": ("meson._graph.flow", "for_each"),
    "gang": ("meson._graph.options", "gang"),
    "hive": ("meson._graph.programs", "hive"),
    "inputs": ("meson._runtime.script", "inputs"),
    "integers": ("meson._graph.sampling", "integers"),
    "items": ("meson._runtime.script", "items"),
    "list_runs": ("meson._client.run_list", "list_runs"),
    "log": ("meson._runtime.training", "log"),
    "log_uniform": ("meson._graph.sampling", "log_uniform"),
    "must_stop": ("meson._runtime.training", "must_stop"),
    "noop": ("meson._graph.programs", "noop"),
    "on_artifact": ("meson._graph.options", "on_artifact"),
    "on_signal": ("meson._graph.options", "on_signal"),
    "otherwise": ("meson._graph.flow", "otherwise"),
    "output": ("meson._runtime.script", "output"),
    "parallel": ("meson._graph.flow", "parallel"),
    "params": ("meson._runtime.script", "params"),
    "pickle": ("meson._values.encoding", "Pickle"),
    "progress": ("meson._runtime.script", "progress"),
    "promote": ("meson._graph.aliases", "promote"),
    "python": ("meson._graph.programs", "python"),
    "r": ("meson._graph.programs", "r"),
    "repeat": ("meson._graph.flow", "repeat"),
    "report": ("meson._runtime.script", "report"),
    "run_id": ("meson._graph.placeholders", "run_id"),
    "run_workflow": ("meson._entry.workflows", "run_workflow"),
    "scala": ("meson._graph.programs", "scala"),
    "scheduled_at": ("meson._graph.placeholders", "scheduled_at"),
    "secret": ("meson._graph.options", "secret"),
    "sequence": ("meson._graph.flow", "sequence"),
    "spark": ("meson._graph.programs", "spark"),
    "start": ("meson._entry.workflows", "start"),
    "step": ("meson._graph.steps", "step"),
    "submit": ("meson._client.registered", "submit"),
    "text": ("meson._graph.placeholders", "text"),
    "uniform": ("meson._graph.sampling", "uniform"),
    "wait_for": ("meson._graph.programs", "wait_for"),
    "when": ("meson._graph.flow", "when"),
    "workflow": ("meson._entry.workflows", "workflow"),
}

# `from meson import *` leaves out the names that would replace usual variables and modules.
if not TYPE_CHECKING:
    _USUAL = {"batches", "concat", "inputs", "items", "output", "params", "pickle", "r", "text"}
    _USUAL |= {"alias", "checkpoint", "checkpoint_dir", "integers", "log", "log_uniform", "must_stop", "promote", "uniform"}
    _USUAL |= {"Cancelled", "Future", "Script", "as_completed", "start"}
    __all__ = ["MesonError", *sorted(_NAMES.keys() - _USUAL)]

# The libraries for tables that a template has imported, although the step has not come to their import yet. See `forks`.
_imported_early: "set[str]" = set()


class MesonError(Exception):
    """A mistake in the use of Meson. The message says how to correct it."""


def _restore(pickled: str, main: str, needs: "list[str]") -> object:
    """Returns a value of a notebook; see `cells`. `main` is the name of the notebook in the pickle."""
    from ._values.pickles import load_in_notebook

    return load_in_notebook(pickled, main)


class _OldModules:
    """Finds the modules that stored code and pickles may name. Python asks this finder last."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> "ModuleSpec | None":
        if not name.startswith("meson."):
            return None
        from ._stored import find_spec

        return find_spec(name, sys._getframe(1))


sys.meta_path.append(_OldModules)


def __getattr__(name: str) -> object:
    if name not in _NAMES:
        raise AttributeError(f"module 'meson' has no attribute {name!r}; `help(meson)` begins with the daily functions")
    from importlib import import_module

    module, original = _NAMES[name]
    value: object = getattr(import_module(module), original)
    globals()[name] = value
    return value


def __dir__() -> "list[str]":
    return sorted({*globals(), *_NAMES})
