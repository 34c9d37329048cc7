"""Refuses `try` and context managers around steps. They have ended before the first step starts."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from contextlib import closing, nullcontext, redirect_stderr, redirect_stdout
from types import FrameType

from ... import MesonError
from .. import frames, source
from ..frames import Scope
from ..placeholders import Place, refusal
from ..steps import Step
from .clocks import reads_clock
from .effects import HARMLESS

_TRY: tuple[type[ast.Try], ...] = (ast.Try, getattr(ast, "TryStar", ast.Try))
_CLEANUP = "call a step with @step(cleanup=True)"
_NEUTRAL = (closing, nullcontext, redirect_stderr, redirect_stdout)

# A refusal, and the lines of a file that must not run.
Problem = tuple[MesonError, set[tuple[str, int]]]


def of_try(frame: FrameType) -> Iterator[Problem]:
    """Checks the current line of a function, which adds a step."""
    code = frame.f_code
    if source.has_hidden_try(code):
        place = frames.place(frame, code.co_firstlineno)
        yield refusal(f"cannot use `try` in {code.co_name}(){place}: it does not notice a failure; {_CLEANUP}"), set()
    for node in source.on_line(code, frame.f_lineno)[-1:]:
        for outer, child in source.around(node):
            if not isinstance(outer, _TRY):
                continue
            scope = Scope.of(frame)
            for handler in outer.handlers if child in outer.body else ():
                if not (isinstance(handler.body[-1], ast.Raise) and _only_cleans_up(handler.body[:-1], scope)):
                    problem = "it does not run when a step fails; catch the error in the step"
                    yield refusal(f"cannot use `except`{frames.place(frame, handler.lineno)}: {problem}"), set()
            if child not in outer.finalbody and not _only_cleans_up(outer.finalbody, scope):
                first, end = outer.finalbody[0].lineno, (outer.end_lineno or 0) + 1
                problem = f"it runs before any step starts, and its steps do not run after a failure; {_CLEANUP}"
                lines = {(code.co_filename, it) for it in range(first, end)}
                yield refusal(f"cannot use `finally`{frames.place(frame, first)}: {problem}"), lines


def of_manager(manager: object, leaving: FrameType, place: Place) -> Iterator[Problem]:
    """Checks a context manager with steps in its block. `leaving` is the call of its `__exit__`."""
    generator = getattr(getattr(manager, "__dict__", {}).get("gen"), "gi_frame", None)
    # Like a file, a connection or a progress bar only serves the workflow function.
    is_handle = hasattr(type(manager), "close") and not frames.is_of_user(leaving.f_globals)
    is_harmless = str((generator or leaving).f_globals.get("__name__")).partition(".")[0] in HARMLESS
    has_callback = any(map(_is_callback, getattr(manager, "__dict__", {}).get("_exit_callbacks", ())))
    if generator and frames.is_of_user(generator.f_globals):
        yield from of_try(generator)
    elif has_callback or not (is_handle or is_harmless or isinstance(manager, _NEUTRAL)):
        node = source.function(leaving.f_code)
        if node is None or not _only_cleans_up(node.body, Scope.of(leaving)):
            problem = f"it ends before any step starts, and does not notice a failure; use it in a step, or {_CLEANUP}"
            yield refusal(f"cannot use the context manager{place}: {problem}"), set()


def _is_callback(entry: tuple[bool, object]) -> bool:
    """Returns whether an `ExitStack` calls a function that is not a cleanup step."""
    return hasattr(entry[1], "__wrapped__") and not _is_cleanup(entry[1].__wrapped__)


def _is_cleanup(function: object) -> bool:
    return isinstance(function, Step) and "cleanup" in function.fields


def _only_cleans_up(statements: list[ast.stmt], scope: Scope) -> bool:
    def is_harmless(statement: ast.stmt) -> bool:
        value = getattr(statement, "value", None)
        if isinstance(statement, ast.Assign) and value:
            # The end of a stopwatch.
            calls = [it for it in ast.walk(value) if isinstance(it, ast.Call)]
            return source.is_only_printed(value) and all(reads_clock(it, scope) for it in calls)
        if not isinstance(value, ast.Call):
            return ast.unparse(statement) in ("pass", "return", "return False", "return None")
        function = scope.peek(value.func)
        if source.called(value) == "close" and not isinstance(function, Step):
            return not (hasattr(function, "__globals__") and frames.is_of_user(function.__globals__))
        return source.is_printed(value) or _is_cleanup(function) or "cleanup=True" in ast.unparse(value)

    return all(map(is_harmless, statements))
