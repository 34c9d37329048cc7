"""The circumstances of a call. A coroutine keeps those of its line, although another task may start it."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from types import CodeType, FrameType
from typing import Any, NamedTuple

from .._graph import frames, source
from .._graph.placeholders import Place, user_line
from . import guards

# The functions of asyncio that take coroutines.
_AWAITING = {"run", "run_until_complete", "create_task", "ensure_future", "gather", "shield", "wait", "wait_for"}
_AWAITING |= {"as_completed", "anext", "aiter", "aclosing"}
_CONTAINERS = (ast.Starred, ast.List, ast.Tuple, ast.Set, ast.ListComp, ast.SetComp, ast.GeneratorExp)


class Site(NamedTuple):
    place: Place
    is_in_handler: bool
    # Whether it is in a handler, a `finally` block or the end of a context manager.
    may_release: bool


# Those of the line that has created the current task.
_inherited = ContextVar("inherited", default=(False, False))


def _cleanup() -> tuple[bool, bool]:
    is_in_handler = _inherited.get()[0] or sys.exc_info()[1] is not None
    return is_in_handler, is_in_handler or _inherited.get()[1] or guards.is_cleaning_up()


def current() -> Site:
    return Site(user_line(), *_cleanup())


def later(site: Site) -> Site:
    """Returns the site of a coroutine that starts now."""
    is_in_handler, may_release = _cleanup()
    return Site(site.place, site.is_in_handler or is_in_handler, site.may_release or may_release)


@contextmanager
def inherited() -> Iterator[None]:
    token = _inherited.set(_cleanup())
    try:
        yield
    finally:
        _inherited.reset(token)


def is_of_user(frame: FrameType) -> bool:
    return frames.is_of_user(frame.f_globals)


def frame_of_user() -> FrameType | None:
    """Returns the innermost function of the project in the current task."""
    frame: FrameType | None = sys._getframe(1)
    while frame and not is_of_user(frame):
        frame = None if frame.f_globals.get("__name__") == "asyncio.events" else frame.f_back
    return frame


def place() -> str:
    frame = frame_of_user()
    return frames.place(frame) if frame else ""


def use_of(step: Any) -> str:
    """Returns whether the source has the running call of a step `awaited` or `dropped`. Empty: neither, or unknown."""
    frame = frame_of_user()
    if frame is None:
        return ""
    scope = frames.Scope.of(frame)
    calls = _calls(frame.f_code, frame.f_code.co_filename, frame.f_lineno)
    inner = step.__wrapped__
    found = {use for name, use in calls if getattr(scope.peek(name), "__wrapped__", None) is inner}
    return found.pop() if len(found) == 1 else ""


@lru_cache(maxsize=1024)
def _calls(code: CodeType, file: str, line: int) -> list[tuple[ast.expr, str]]:
    found = []
    for call in source.lines(code).get(line, ()):
        if isinstance(call, ast.Call):
            name: Any = call.func
            while source.called(name) in ("with_options", "partial", "after") and isinstance(name.func, ast.Attribute):
                name = name.func.value
            is_dropped = isinstance(source.parent(call), ast.Expr)
            found.append((name, "dropped" if is_dropped else "awaited" if _is_awaited(call, True) else ""))
    return found


def _is_awaited(node: ast.AST, follows_names: bool) -> bool:
    for outer, child in source.around(node):
        if isinstance(outer, ast.Assign) and follows_names:
            names = {it.id for it in outer.targets if isinstance(it, ast.Name)}
            uses = [it for it in ast.walk([*source.around(outer)][-1][0]) if getattr(it, "id", "") in names]
            return any(_is_awaited(it, False) for it in uses)
        if isinstance(outer, ast.Call):
            is_other_run = source.called(outer) == "run" and ast.unparse(outer.func) not in (
                "asyncio.run",
                "runner.run",
            )
            return source.called(outer) in _AWAITING and child in outer.args and not is_other_run
        if not isinstance(outer, _CONTAINERS):
            return isinstance(outer, (ast.Await, ast.AsyncFor)) or bool(getattr(outer, "is_async", False))
    return False
