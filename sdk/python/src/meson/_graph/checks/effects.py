"""Warns about calls like `shutil.rmtree(folder)` or `time.sleep(60)` in a block. They run once, before the run."""

from __future__ import annotations

import ast
import inspect
import sys
from types import FrameType, ModuleType

from .. import flow, frames, source
from ..frames import Scope

# Methods of paths and files. Those of other objects count if they change the object; see `state`.
_WRITING = {"mkdir", "rmdir", "to_csv", "to_parquet", "touch", "unlink", "write_bytes", "write_text"}
_HARMLESS = {"builtins", "logging", "meson", "pprint", "warnings", "_warnings", "IPython"}


def check_line(frame: FrameType, nodes: list[ast.AST]) -> None:
    """Checks the calls whose result the function drops, because only their effect can matter."""
    recording = flow.recording()
    if any(isinstance(it, (flow.When, flow.Otherwise, flow.Repeat, flow.ForEach)) for it in recording.blocks):
        for call in (it.value for it in nodes if isinstance(it, ast.Expr)):
            if isinstance(call, ast.Call) and not source.is_printed(call) and _is_of_library(call, Scope.of(frame)):
                problem = f"{source.called(call)}() runs once before the run, however often its block runs"
                recording.warn(f"{problem}; call it in a step", frames.place(frame))


def _is_of_library(call: ast.Call, scope: Scope) -> bool:
    function = scope.peek(call.func)
    if frames.is_of_meson(function):
        return False
    if isinstance(call.func, ast.Attribute) and not isinstance(scope.peek(call.func.value), ModuleType):
        return call.func.attr in _WRITING
    name = str(getattr(function, "__module__", ""))
    module = sys.modules.get(name) if inspect.isroutine(function) else None
    return module is not None and name.partition(".")[0] not in _HARMLESS and not frames.is_of_user(vars(module))
