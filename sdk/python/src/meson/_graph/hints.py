"""Types for mypy and pyright. No program imports this module.

A class with the base `Any` has typed methods, and fits any argument of a step, as a placeholder or a future does.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from typing import Any, Protocol, SupportsIndex, TypeVar, overload

    from typing_extensions import ParamSpec

    from .steps import Step

    Arguments = ParamSpec("Arguments")
    Result = TypeVar("Result")

    class AsyncResult(Coroutine[Any, Any, Result], Any):  # type: ignore[misc]
        """A coroutine in an async function, and the value in a graph or a plain function."""

    class Results(list[Result], Any):  # type: ignore[misc]
        """The results of a `map`. In a graph, a name selects one output of all iterations."""

        @overload
        def __getitem__(self, key: SupportsIndex, /) -> Result: ...
        @overload
        def __getitem__(self, key: slice | str, /) -> Any: ...
        def __getitem__(self, key: Any, /) -> Any: ...

    class AsyncStep(Step[Arguments, Result]):
        def __call__(self, *positional: Arguments.args, **named: Arguments.kwargs) -> AsyncResult[Result]: ...  # type: ignore[override]
        def partial(self, **named: object) -> AsyncStep[..., Result]: ...

    class Decorator(Protocol):
        @overload
        def __call__(
            self, function: Callable[Arguments, Coroutine[Any, Any, Result]], /
        ) -> AsyncStep[Arguments, Result]: ...
        @overload
        def __call__(self, function: Callable[Arguments, Result], /) -> Step[Arguments, Result]: ...
