"""Refuses effects in a branch or a loop, like `shutil.rmtree(folder)`. They would happen once, before the run.

For the same reason, a graph may not delete a path that it has passed to a step.
"""

from __future__ import annotations

import ast
import inspect
import io
import os
import sys
from functools import cache
from types import FrameType, ModuleType
from typing import Any

from .. import flow, frames, source
from ..frames import Scope
from ..placeholders import refusal

# Methods of paths and tables. Those of other objects count if they change the object; see `state`.
_WRITING = {"mkdir", "rmdir", "to_csv", "to_parquet", "touch", "unlink", "write_bytes", "write_text"}
# The packages that import, print or debug.
HARMLESS = {
    *("_frozen_importlib", "importlib", "meson", "logging", "loguru", "pprint", "warnings", "_warnings"),
    *("_py_warnings", "gc", "IPython", "ipykernel", "click", "rich", "tqdm", "bdb", "_pydevd_bundle"),
}
# See https://docs.python.org/3/library/audit_events.html.
_EVENTS = {
    *("os.chdir", "os.chmod", "os.chown", "os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink"),
    *("os.truncate", "os.utime", "os.putenv", "os.unsetenv", "os.exec", "os.kill", "os.posix_spawn", "os.system"),
    *("subprocess.Popen", "socket.connect"),
}


def _refusal(frame: FrameType) -> Exception:
    problem = "it would have its effect once before the run, however often its block runs"
    return refusal(f"cannot run the line{frames.place(frame)}: {problem}; move it into a step, or out of the block")


def _is_in_own_block() -> bool:
    return any(it.is_dependent() for it in flow.recording().blocks)


@cache
def listen() -> None:
    """Lets Python report each effect before it happens. A process cannot remove this hook, so it has only one."""
    sys.addaudithook(_on_event)


def paths_of(call: flow.Call) -> list[str]:
    """Returns the absolute paths that a step gets as strings, and watches them from now on."""
    paths = [os.path.normpath(it) for it in call.given.values() if isinstance(it, str) and it.startswith("/")]
    if paths:
        listen()
    return paths


def _check_deletion(path: Any, frame: FrameType) -> None:
    """Refuses to delete the path of an earlier step, which has not run yet."""
    watch = flow.recording().watch if flow.is_open() else None
    if watch and not isinstance(path, int):
        start = os.path.join(os.path.abspath(os.fsdecode(path)), "")
        own = [it for it in watch.stack(frame) if frames.is_of_user(it.f_globals)]
        if own and any(f"{it}/".startswith(start) for it in watch.paths):
            problem = "it would delete the path of an earlier step before that step runs; move it into a step"
            watch.stop(refusal(f"cannot run the line{frames.place(own[0])}: {problem}"))


def _on_event(event: str, arguments: tuple[Any, ...]) -> None:
    # The second argument is the descriptor of a folder at which the path starts.
    if event in ("os.remove", "os.rmdir", "shutil.rmtree") and arguments[1:] in ((), (None,), (-1,)):
        _check_deletion(arguments[0], sys._getframe(1))
    if event == "open":
        if not arguments[2] & (os.O_WRONLY | os.O_RDWR) or isinstance(arguments[0], int) or arguments[0] == os.devnull:
            return
    elif event not in _EVENTS:
        return
    watch = flow.recording().watch if flow.is_open() else None
    # A called workflow may prepare its folders at its top level.
    if watch and (_is_in_own_block() if event == "os.mkdir" else flow.recording().dependent_blocks()):
        stack = watch.stack(sys._getframe(1))
        own = [it for it in stack if frames.is_of_user(it.f_globals)]
        if own and HARMLESS.isdisjoint(str(it.f_globals.get("__name__")).partition(".")[0] for it in stack):
            watch.stop(_refusal(own[0]))


def check_line(frame: FrameType, nodes: list[ast.AST]) -> None:
    """Checks the calls whose result the function drops. Native libraries and open files report no effects."""
    if _is_in_own_block():
        for call in (it.value for it in nodes if isinstance(it, ast.Expr)):
            if isinstance(call, ast.Call) and not source.is_printed(call) and _is_of_library(call, Scope.of(frame)):
                raise _refusal(frame)


def _is_of_library(call: ast.Call, scope: Scope) -> bool:
    function = scope.peek(call.func)
    if frames.is_of_meson(function):
        return False
    if isinstance(call.func, ast.Attribute) and not isinstance(owner := scope.peek(call.func.value), ModuleType):
        is_file = isinstance(owner, io.IOBase) and owner not in (sys.stdout, sys.stderr)
        return call.func.attr in _WRITING or (is_file and call.func.attr.startswith("write"))
    name = str(getattr(function, "__module__", ""))
    module = sys.modules.get(name) if inspect.isroutine(function) and name != "builtins" else None
    return module is not None and name.partition(".")[0] not in HARMLESS and not frames.is_of_user(vars(module))
