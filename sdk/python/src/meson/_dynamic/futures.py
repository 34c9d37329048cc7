"""The results of calls that may not have ended yet."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from .._values.forms import Unknown
from ..placeholders import user_line

if TYPE_CHECKING:
    from .caller import Caller

Result = TypeVar("Result")


class Outputs(dict[str, Any]):
    """The outputs of a program, an approval or a search: `best.score` or `best["score"]`."""

    def __getattr__(self, name: str) -> Any:
        if name not in self:
            raise AttributeError(f"there is no output {name!r}; the outputs are: {', '.join(self) or 'none'}")
        return self[name]


class Pending:
    """The state of one call."""

    def __init__(self, name: str, place: str) -> None:
        self.name, self.place = name, place
        # Its number in the order of the program, on a cluster.
        self.position = 0
        self.has_ended = False
        # Whether the function waits for it at once.
        self.is_awaited = False
        # As JSON, with references to files.
        self.outputs: dict[str, Any] = {}
        # Only a coordinator knows whether a registered workflow returns a value.
        self.may_lack_result = False
        self.error: BaseException | None = None
        # Whether the function or another call has asked for the result.
        self.is_read = False


class Future(Unknown, Generic[Result]):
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

    def __await__(self) -> Generator[None, None, Result]:
        # Other tasks can start their calls first.
        yield
        return self.result()

    def __repr__(self) -> str:
        return f"<future of {self._call.name}>"

    def _refuse(self, *_: object) -> NoReturn:
        self._caller.refuse(f"cannot use the future of {self._call.name}() as a value{user_line()}; add .result()")

    def __eq__(self, other: object) -> bool:
        return self is other if isinstance(other, Future) else self._refuse()

    __hash__ = object.__hash__
    __bool__: Callable[..., Any] = _refuse
    __iter__: Callable[..., Any] = _refuse
    __format__: Callable[..., Any] = _refuse
    __lt__ = __le__ = __gt__ = __ge__ = __add__ = __radd__ = __sub__ = __mul__ = __float__ = _refuse


class Reference(Future[Any]):
    """The result of `batches` or `external`. The function downloads it only if it looks inside."""

    def __iter__(self) -> Iterator[Any]:
        yield from self.result()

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
