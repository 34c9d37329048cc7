"""What a call of a step means at this moment. Each step process imports this module, so it imports almost nothing."""

from __future__ import annotations

import sys
from _contextvars import ContextVar
from _thread import get_ident

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    from .._dynamic.caller import Caller

    Function = TypeVar("Function", bound=Callable[..., Any])

# The variable of a dynamic function with the path of its catalog. See crates/executor/src/environment.rs.
CATALOG = "MESON_RUNTIME_CATALOG"
# What `training` keeps for each call of a step outside of workflows, the outermost first.
plain_calls: list[dict[str, Any]] = []
# The dynamic workflows whose own code is running, by thread. `None`: the thread runs a step of `local()`.
callers: dict[int, Caller | None] = {}
# Set in the tasks of an async step, which `local()` runs beside those of the function.
in_local_step = ContextVar("in_local_step", default=False)


def open_flow() -> Any:
    """Returns the module `flow` if calls are being recorded."""
    flow = sys.modules.get("meson._graph.flow")
    return flow if flow and flow.is_open() else None


def caller() -> Caller | None:
    """Returns the dynamic workflow that makes the next call. That of another thread will refuse it."""
    if not callers or open_flow() or in_local_step.get():
        return None
    return callers.get(get_ident(), next(filter(None, [*callers.values()]), None))


def adds_steps(function: Function) -> Function:
    """Marks a function that adds steps to a graph. In a dynamic workflow, it runs them and returns their result."""

    def call(*positional: object, **named: object) -> Any:
        running = caller()
        return running.call(call, positional, named) if running else function(*positional, **named)

    for name in ("__module__", "__name__", "__qualname__", "__doc__"):
        setattr(call, name, getattr(function, name))
    vars(call).update(__wrapped__=function, adds_steps=True)
    return call  # type: ignore[return-value]
