"""Meson for Python: functions as steps, and helpers for scripts.

Every Python process of a step can import this package, without installing it. The import must be fast, so each name is
loaded when it is first used.
"""

import sys

# This file has no syntax that older versions refuse.
if sys.version_info < (3, 9):
    raise ImportError("meson needs Python 3.9 or later, but this is Python {}.{}".format(*sys.version_info))

# Equals the version in Cargo.toml; see tests/test_version.py. A step has neither that file nor the metadata of a wheel.
__version__ = "0.4.0"

# Type checkers treat this name as true. `typing` would take several milliseconds to import.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from pathlib import Path

    from .aliases import alias as alias
    from .aliases import promote as promote
    from .batch_steps import batches as batches
    from .batch_steps import concat as concat
    from .encoding import Pickle
    from .flow import for_each as for_each
    from .flow import otherwise as otherwise
    from .flow import parallel as parallel
    from .flow import repeat as repeat
    from .flow import sequence as sequence
    from .flow import when as when
    from .options import after as after
    from .options import artifact as artifact
    from .options import auto as auto
    from .options import cron as cron
    from .options import every as every
    from .options import gang as gang
    from .options import on_artifact as on_artifact
    from .options import on_signal as on_signal
    from .options import secret as secret
    from .placeholders import run_id as run_id
    from .placeholders import scheduled_at as scheduled_at
    from .placeholders import text as text
    from .programs import approval as approval
    from .programs import command as command
    from .programs import docker as docker
    from .programs import external as external
    from .programs import hive as hive
    from .programs import noop as noop
    from .programs import python as python
    from .programs import r as r
    from .programs import scala as scala
    from .programs import spark as spark
    from .programs import wait_for as wait_for
    from .runs import Run as Run
    from .runs import RunFailed as RunFailed
    from .sampling import integers as integers
    from .sampling import log_uniform as log_uniform
    from .sampling import uniform as uniform
    from .script import inputs as inputs
    from .script import items as items
    from .script import output as output
    from .script import params as params
    from .script import progress as progress
    from .script import report as report
    from .steps import step as step
    from .training import checkpoint as checkpoint
    from .training import checkpoint_dir as checkpoint_dir
    from .training import log as log
    from .training import must_stop as must_stop
    from .workflows import run_workflow as run_workflow
    from .workflows import workflow as workflow

    File = Path
    pickle = Pickle

# The module and the name of each public name.
_NAMES = {
    "File": ("pathlib", "Path"),
    "Run": ("meson.runs", "Run"),
    "RunFailed": ("meson.runs", "RunFailed"),
    "after": ("meson.options", "after"),
    "alias": ("meson.aliases", "alias"),
    "approval": ("meson.programs", "approval"),
    "artifact": ("meson.options", "artifact"),
    "auto": ("meson.options", "auto"),
    "batches": ("meson.batch_steps", "batches"),
    "checkpoint": ("meson.training", "checkpoint"),
    "checkpoint_dir": ("meson.training", "checkpoint_dir"),
    "command": ("meson.programs", "command"),
    "concat": ("meson.batch_steps", "concat"),
    "cron": ("meson.options", "cron"),
    "docker": ("meson.programs", "docker"),
    "every": ("meson.options", "every"),
    "external": ("meson.programs", "external"),
    "for_each": ("meson.flow", "for_each"),
    "gang": ("meson.options", "gang"),
    "hive": ("meson.programs", "hive"),
    "inputs": ("meson.script", "inputs"),
    "integers": ("meson.sampling", "integers"),
    "items": ("meson.script", "items"),
    "log": ("meson.training", "log"),
    "log_uniform": ("meson.sampling", "log_uniform"),
    "must_stop": ("meson.training", "must_stop"),
    "noop": ("meson.programs", "noop"),
    "on_artifact": ("meson.options", "on_artifact"),
    "on_signal": ("meson.options", "on_signal"),
    "otherwise": ("meson.flow", "otherwise"),
    "output": ("meson.script", "output"),
    "parallel": ("meson.flow", "parallel"),
    "params": ("meson.script", "params"),
    "pickle": ("meson.encoding", "Pickle"),
    "progress": ("meson.script", "progress"),
    "promote": ("meson.aliases", "promote"),
    "python": ("meson.programs", "python"),
    "r": ("meson.programs", "r"),
    "repeat": ("meson.flow", "repeat"),
    "report": ("meson.script", "report"),
    "run_id": ("meson.placeholders", "run_id"),
    "run_workflow": ("meson.workflows", "run_workflow"),
    "scala": ("meson.programs", "scala"),
    "scheduled_at": ("meson.placeholders", "scheduled_at"),
    "secret": ("meson.options", "secret"),
    "sequence": ("meson.flow", "sequence"),
    "spark": ("meson.programs", "spark"),
    "step": ("meson.steps", "step"),
    "text": ("meson.placeholders", "text"),
    "uniform": ("meson.sampling", "uniform"),
    "wait_for": ("meson.programs", "wait_for"),
    "when": ("meson.flow", "when"),
    "workflow": ("meson.workflows", "workflow"),
}

# `from meson import *` leaves out the names that would replace usual variables and modules.
if not TYPE_CHECKING:
    _USUAL = {"batches", "concat", "inputs", "items", "output", "params", "pickle", "r", "text"}
    _USUAL |= {"alias", "checkpoint", "checkpoint_dir", "integers", "log", "log_uniform", "must_stop", "promote", "uniform"}
    __all__ = ["MesonError", *sorted(_NAMES.keys() - _USUAL)]

# The packages that a template has imported, although the step has not come to their import yet. See `forks`.
_imported_early: "set[str]" = set()


class MesonError(Exception):
    """A mistake in the use of Meson. The message says how to correct it."""


def _restore(pickled: str, main: str, needs: "list[str]") -> object:
    """Returns a value of a notebook; see `cells`. `main` is the name of the notebook in the pickle."""
    from .pickles import load_in_notebook

    return load_in_notebook(pickled, main)


def __getattr__(name: str) -> object:
    if name not in _NAMES:
        raise AttributeError(f"module 'meson' has no attribute {name!r}")
    from importlib import import_module

    module, original = _NAMES[name]
    value: object = getattr(import_module(module), original)
    globals()[name] = value
    return value


def __dir__() -> "list[str]":
    return sorted({*globals(), *_NAMES})
