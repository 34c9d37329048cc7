"""Refuses times and random numbers that a graph reads once for many runs or rounds. Finds readings of a clock."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from types import BuiltinFunctionType, CodeType, FrameType, MethodType

from ... import MesonError
from .. import flow, frames, source
from ..frames import Scope
from ..placeholders import DYNAMIC, Place, refusal

_TIME = "time; use meson.scheduled_at(), or read the clock in a step"
_RANDOM = "random value; use meson.run_id(), or draw it in a step"
_NOW = {"now", "utcnow", "today", "time", "time_ns"}
_STOPWATCHES = {"monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "clock_gettime", "clock_gettime_ns"}
# Functions that use the current time or a new seed, if they have only this number of arguments.
_TIME_BY_DEFAULT = {"strftime": 1, "localtime": 0, "gmtime": 0, "ctime": 0, "asctime": 0}
_GENERATORS = {"Random", "SystemRandom", "default_rng", "RandomState"}

_is_deploying = ContextVar("meson_deploying", default=False)


@contextmanager
def deploying(is_on: bool = True) -> Iterator[None]:
    """States that the definitions from this block may serve many runs."""
    token = _is_deploying.set(is_on)
    try:
        yield
    finally:
        _is_deploying.reset(token)


def is_deploying() -> bool:
    return _is_deploying.get()


def check_line(frame: FrameType, nodes: list[ast.AST]) -> None:
    loops = [it for it in flow.recording().dependent_blocks() if isinstance(it, (flow.Repeat, flow.ForEach))]
    if not (loops or _is_deploying.get()):
        return
    code, scope, used = frame.f_code, Scope.of(frame), [it for it in nodes if isinstance(it, (ast.Call, ast.Name))]
    for node in used if loops else ():
        if isinstance(node, ast.Call):
            takes_item = scope.peek(node.func) is next and any(isinstance(it, ast.Name) for it in node.args[:1])
            kind = "item; loop over a list" if takes_item else _kind(node, scope, True)
            # Each pass of Python would also start a generator or an iterator of the block again.
            holder = node.args[0] if takes_item else getattr(node.func, "value", node)
            is_new = loops[-1].variables is not None and loops[-1].variables.assigns(holder)
            if kind and not is_new and not source.is_only_printed(node):
                raise _refusal(node, code, f"each pass of the loop would get the same {kind}")
    if _is_deploying.get():
        _check_deployed(used, scope, code, {*code.co_varnames, *code.co_cellvars, *code.co_freevars})


def _refusal(call: ast.Call, code: CodeType, problem: str) -> Exception:
    return refusal(f"cannot call {source.called(call)}(){Place.of(code.co_filename, call.lineno)}: {problem}")


def check_defaults(code: CodeType, names: dict[str, object]) -> None:
    """Checks `def train(day=date.today())`. A dynamic workflow would freeze that value too."""
    node = source.function(code) if _is_deploying.get() else None
    try:
        _check_deployed(list(ast.walk(node.args)) if node else (), Scope(names), code, set())
    except MesonError as error:
        raise MesonError(str(error).removesuffix(DYNAMIC)) from None


def _check_deployed(nodes: Iterable[ast.AST], scope: Scope, code: CodeType, seen: set[str]) -> None:
    """Checks expressions, and those of the constants of the module that they name."""
    for node in nodes:
        if isinstance(node, ast.Call) and _kind(node, scope, True) and not source.is_only_printed(node):
            has_seed = any(source.called(it) == "seed" for line in source.lines(code).values() for it in line)
            if kind := _kind(node, scope, not has_seed and not _has_own_generator(node, scope)):
                raise _refusal(node, code, f"all runs of a deployed workflow would get the same {kind}")
        elif isinstance(node, ast.Name) and node.id not in seen and not source.is_only_printed(node):
            seen.add(node.id)
            for statement in source.module(code):
                targets = getattr(statement, "targets", [getattr(statement, "target", None)])
                if any(getattr(it, "id", "") == node.id for it in targets):
                    _check_deployed(list(ast.walk(statement)), scope, code, seen)


def reads_clock(call: ast.Call, scope: Scope) -> bool:
    """Returns whether a call gets a time that is not only printed."""
    function = scope.peek(call.func)
    is_stopwatch = getattr(function, "__module__", "") == "time" and function.__name__ in _STOPWATCHES
    return (is_stopwatch or _kind(call, scope, False) == _TIME) and not source.is_printed(call)


def _has_own_generator(call: ast.Call, scope: Scope) -> bool:
    """Returns whether the call is like `generator.random()`. The creation of the generator tells if it has a seed."""
    return isinstance(call.func, ast.Attribute) and not isinstance(scope.peek(call.func.value), type(ast))


def _kind(call: ast.Call, scope: Scope, counts_draws: bool) -> str:
    """Returns what the call reads, with the remedy. Empty: it always returns the same."""
    function, arguments = scope.peek(call.func), len(call.args) + len(call.keywords)
    if isinstance(function, type):
        return _RANDOM if function.__name__ in _GENERATORS and not arguments else ""
    if frames.is_of_meson(function):
        return ""
    name, module = getattr(function, "__name__", ""), str(getattr(function, "__module__", ""))
    owner = function.__self__ if isinstance(function, (MethodType, BuiltinFunctionType)) else None
    if isinstance(owner, type) or module in ("time", "pendulum", "arrow.api"):
        return _TIME if name in _NOW or _TIME_BY_DEFAULT.get(name) == arguments else ""
    if name in ("uuid1", "uuid4", "uuid7", "urandom") or module == "secrets" or (name in _GENERATORS and not arguments):
        return _RANDOM
    is_draw = f"{type(owner).__module__}.".startswith(("random.", "numpy.random.")) and name != "seed"
    return _RANDOM if is_draw and counts_draws else ""
