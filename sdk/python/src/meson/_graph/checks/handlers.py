"""Reports `try` and context managers around steps. They have ended before the first step starts."""

from __future__ import annotations

import ast
import io
import warnings
from contextlib import ExitStack, nullcontext
from functools import partial
from types import FrameType

from .. import flow, frames, returns, source
from ..frames import Scope
from ..placeholders import Place, refusal
from ..steps import Step

_TRY: tuple[type[ast.Try], ...] = (ast.Try, getattr(ast, "TryStar", ast.Try))
_CLEANUP = "call a step with @step(cleanup=True)"
_HARMLESS = (flow.Block, ExitStack, nullcontext, warnings.catch_warnings, io.IOBase)


def check_try(frame: FrameType, calls: list[flow.Call]) -> None:
    """Checks the current line of a function, which adds these steps."""
    warn = flow.recording().warn
    if source.has_hidden_try(frame.f_code):
        place = frames.place(frame, frame.f_code.co_firstlineno)
        warn(f"the `try` in {frame.f_code.co_name}() does not notice the failure of a step; {_CLEANUP}", place)
    for node in source.on_line(frame.f_code, frame.f_lineno)[-1:]:
        for outer, child in source.around(node):
            if not isinstance(outer, _TRY):
                continue
            for call in calls if child in outer.body else ():
                _refuse_certain_failure(outer, call, frame)
            for handler in outer.handlers if child in outer.body else ():
                if [ast.unparse(it) for it in handler.body] != ["raise"]:
                    message = "`except` does not run when a step fails, and the run fails; catch the error in the step"
                    warn(message, frames.place(frame, handler.lineno))
            if child not in outer.finalbody and not _only_cleans_up(outer.finalbody, Scope.of(frame)):
                warn(
                    f"`finally` runs before any step starts, and its steps do not run after a failure; {_CLEANUP}",
                    frames.place(frame, outer.finalbody[0].lineno),
                )


def _refuse_certain_failure(node: ast.Try, call: flow.Call, frame: FrameType) -> None:
    """Refuses a `try` around a step that always runs and fails, if Python would then continue or call a step."""
    always_runs = all(type(it) is flow.Block for it in call.blocks)
    error = returns.raised(call.step.__wrapped__) if always_runs and not call.is_program else None
    if error is None:
        return
    scope = Scope.of(frame)
    handlers = [it for it in node.handlers if _catches(it, error, scope)][:1]
    lines = [it.lineno for it in handlers if not any(isinstance(inner, ast.Raise) for inner in ast.walk(it))]
    for statement in node.finalbody:
        function = scope.peek(getattr(getattr(statement, "value", None), "func", None))
        if isinstance(function, Step) and not _is_cleanup(function):
            lines.append(statement.lineno)
    if lines:
        # An exception here would leave a generator suspended, and the garbage collector would run its `finally`.
        flow.recording().at_end.append(partial(_refuse, call, frames.place(frame, lines[0])))


def _refuse(call: flow.Call, place: Place) -> None:
    raise refusal(
        f"cannot run the code{place}: {call.step.__name__}() always fails, which ends the run; catch the error in "
        f"the step, or {_CLEANUP}"
    )


def _catches(handler: ast.ExceptHandler, error: type, scope: Scope) -> bool:
    kinds = scope.peek(handler.type) if handler.type else Exception
    return any(it in error.__mro__ for it in (kinds if isinstance(kinds, tuple) else [kinds]))


def check_manager(manager: object, leaving: FrameType, place: Place, calls: list[flow.Call]) -> None:
    """Checks a context manager with steps in its block. `leaving` is the call of its `__exit__`."""
    generator = getattr(getattr(manager, "__dict__", {}).get("gen"), "gi_frame", None)
    if generator and frames.is_of_user(generator.f_globals):
        check_try(generator, calls)
    elif not isinstance(manager, _HARMLESS) or any(map(_is_callback, getattr(manager, "_exit_callbacks", ()))):
        node = source.function(leaving.f_code)
        if node is None or not _only_cleans_up(node.body, Scope.of(leaving)):
            flow.recording().warn(
                "the context manager ends before any step starts, and does not notice a failure; use it in a step, "
                f"or {_CLEANUP}",
                place,
            )


def _is_callback(entry: tuple[bool, object]) -> bool:
    """Returns whether an `ExitStack` calls a function that is not a cleanup step."""
    return hasattr(entry[1], "__wrapped__") and not _is_cleanup(entry[1].__wrapped__)


def _is_cleanup(function: object) -> bool:
    return isinstance(function, Step) and "cleanup" in function.fields


def _only_cleans_up(statements: list[ast.stmt], scope: Scope) -> bool:
    def is_harmless(statement: ast.stmt) -> bool:
        value = getattr(statement, "value", None)
        if not isinstance(value, ast.Call):
            return ast.unparse(statement) in ("pass", "return", "return False", "return None")
        return source.is_printed(value) or _is_cleanup(scope.peek(value.func)) or "cleanup=True" in ast.unparse(value)

    return all(map(is_harmless, statements))
