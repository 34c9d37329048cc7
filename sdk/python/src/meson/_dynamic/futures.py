"""The results of calls that may not have ended yet."""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from .. import MesonError
from .._graph.placeholders import user_line

if TYPE_CHECKING:
    from .caller import Caller

    # A step takes a future for an argument of any type.
    Unknown = Any
else:
    from .._values.forms import Unknown

Result = TypeVar("Result")


class Outputs(dict[str, Any]):
    """The outputs of a program, an approval or a search: `best.score` or `best["score"]`."""

    def __getattr__(self, name: str) -> Any:
        if name not in self:
            raise AttributeError(f"there is no output {name!r}; the outputs are: {', '.join(self) or 'none'}")
        return self[name]


class CancelledError(concurrent.futures.CancelledError):
    """The function has cancelled a call. A step that raises the base class has failed."""


class Pending:
    """The state of one call."""

    def __init__(self, name: str, place: str) -> None:
        self.name, self.place = name, place
        # Its number in the order of the program, on a cluster. -1: it needs no step.
        self.position = -1
        self.has_ended = False
        # Its rank among the ends, and its time in milliseconds.
        self.end = (0, 0)
        self._listeners: list[Callable[[], object]] = []
        # Whether its result is from before a retry, from another run, or from the cache.
        self.is_kept = False
        # Whether the function waits for it at once.
        self.is_awaited = False
        # Whether it belongs to a task, unlike the call of a future.
        self.is_in_task = False
        # As JSON, with references to files.
        self.outputs: dict[str, Any] = {}
        # Only a coordinator knows whether a registered workflow returns a value.
        self.may_lack_result = False
        self.error: BaseException | None = None
        # On a cluster, the last line of the failure of a Python step, like `flow.py:9: KeyError: 'x'`.
        self.reason = ""
        # Whether the function or another call has asked for the result.
        self.is_read = False

    def when_ended(self, listener: Callable[[], object]) -> None:
        self._listeners.append(listener)
        if self.has_ended:
            self.finish()

    def cancellation(self) -> CancelledError:
        return CancelledError(f"the function has cancelled {self.name}(){self.place}")

    def finish(self) -> None:
        self.has_ended = True
        while self._listeners:
            self._listeners.pop()()


class Future(Unknown, Generic[Result]):  # type: ignore[misc]
    """The result of `step.start(…)`. Read it with `result()`, or pass it to a step, which then waits for it.

    `future["model"]` and `future[0]` are futures for a part of the value.
    """

    def __init__(self, caller: Caller, call: Pending, keys: tuple[Any, ...]) -> None:
        self._caller, self._call = caller, call
        # The name of an output, and the path below it. Empty: all outputs.
        self._keys = keys
        self._value: list[Result] = []

    def result(self) -> Result:
        """Waits for the call. Returns its value, or raises its exception."""
        if not self._value:
            self._value.append(self._caller.read(self))
        return self._value[0]

    def __getitem__(self, key: object) -> Future[Any]:
        return Future(self._caller, self._call, (*self._keys, key))

    def cancel(self) -> None:
        """Stops the call, unless it has ended. `result()` then raises `concurrent.futures.CancelledError`."""
        self._caller.cancel(self._call)

    def __await__(self) -> Generator[Any, None, Result]:
        self._call.is_read |= not self._call.is_in_task
        yield from self._caller.end_of(self._call).__await__()
        if isinstance(self._call.error, CancelledError):
            raise asyncio.CancelledError(str(self._call.error))
        return self.result()

    def __getattr__(self, name: str) -> Any:
        """Has the methods that `asyncio.wait` needs."""
        if name not in ("add_done_callback", "remove_done_callback", "done", "cancelled", "exception"):
            raise AttributeError(f"the future of a step has no attribute {name!r}; add .result()")
        if asyncio._get_running_loop() is None:
            raise AttributeError(f"the future of a step has {name}() only in an async function; use meson.as_completed")
        if "_task" not in vars(self):
            self._task = asyncio.ensure_future(self)
        return getattr(self._task, name)

    @property
    def _condition(self) -> NoReturn:
        self._caller.refuse(
            f"cannot pass the future of {self._call.name}() to concurrent.futures; use meson.as_completed"
        )

    def __repr__(self) -> str:
        return f"<future of {self._call.name}>"

    def _refuse(self, *_: object) -> NoReturn:
        self._caller.refuse(f"cannot use the future of {self._call.name}() as a value{user_line()}; add .result()")

    def __eq__(self, other: object) -> bool:
        return self is other if isinstance(other, Future) else self._refuse()

    def __hash__(self) -> int:
        # A set of futures must have the same order in each replay. A usual integer must have another hash.
        return self._call.position + (1 << 59)

    __bool__: Callable[..., Any] = _refuse
    __iter__: Callable[..., Any] = _refuse
    __format__: Callable[..., Any] = _refuse
    __lt__ = __le__ = __gt__ = __ge__ = __add__ = __radd__ = __sub__ = __mul__ = __float__ = _refuse


class Reference(Future[Any]):
    """The result of `batches` or `external`. The function downloads it only if it looks inside."""

    def __iter__(self) -> Iterator[Any]:
        yield from self.result()

    def __getitem__(self, key: object) -> Any:
        return self.result()[key]

    def __bool__(self) -> bool:
        return bool(self.result())

    def __fspath__(self) -> str:
        return str(self.result())

    def __truediv__(self, name: str) -> Any:
        return self.result() / name

    __str__ = __fspath__

    def __len__(self) -> int:
        return len(self.result())

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self.result(), name)


def as_completed(futures: Iterable[Future[Result]], timeout: float | None = None) -> Iterator[Future[Result]]:
    """Returns the futures of a dynamic workflow in the order in which they end. A replay gets the same order.

    Raises:
        TimeoutError: Some have not ended within `timeout` seconds. They continue, unless you cancel them.
    """
    given = list(futures)
    if not all(isinstance(it, Future) for it in given):
        raise MesonError(f"cannot call as_completed(){user_line()}: it needs futures; get them from step.start()")
    return given[0]._caller.as_completed([*dict.fromkeys(given)], timeout) if given else iter(())


def futures_in(value: object) -> Iterator[Future[Any]]:
    if isinstance(value, Future):
        yield value
    elif isinstance(value, (dict, list)):
        for item in value.values() if isinstance(value, dict) else value:
            if isinstance(item, (Future, dict, list)):
                yield from futures_in(item)


def replace_futures(value: Any, by: Callable[[Future[Any]], object]) -> Any:
    if isinstance(value, dict):
        return {key: replace_futures(item, by) for key, item in value.items()}
    if isinstance(value, list):
        return [replace_futures(item, by) for item in value]
    return by(value) if isinstance(value, Future) else value
