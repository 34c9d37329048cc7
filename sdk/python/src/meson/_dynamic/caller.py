"""What the function of a dynamic workflow does with its calls, on a cluster and in `local()`."""

from __future__ import annotations

import asyncio
import inspect
import os
import re
import threading
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextvars import ContextVar
from datetime import datetime
from types import CodeType
from typing import TYPE_CHECKING, Any, NoReturn

from .. import MesonError
from .._graph.checks.later_reads import Position, is_plain
from .._graph.flow import Call, ForEach, parts_in
from .._graph.placeholders import at_line, user_line
from .._graph.steps import RESULT, Step
from .._runtime import context
from .._runtime.functions import completed, is_async, unwrapped
from .._values.forms import LISTS, OBJECT, RESULTS, is_a, is_file
from .._values.typed import TYPES, VALUE
from .._values.uploads import Uploads
from . import sites, tasks
from .annotations import converted
from .fragments import AFTER, Fragment
from .futures import CancelledError, Future, Outputs, Pending, Reference, futures_in, replace_futures
from .inheritance import Inheritance
from .state import State

if TYPE_CHECKING:
    from .._entry.workflows import Workflow

# See `CALLS` in crates/core/src/run/limits.rs.
MAX_CALLS = 100_000
# The depth of the stack that a call needs.
_FRAMES = 60
# A run has room for few warnings.
_NAMED_FAILURES = 3
# The causes of an exception can form a circle.
_CAUSES = 20
_REGISTERED = r"[A-Za-z_][A-Za-z0-9_-]{0,63}(@[0-9]+)?"


class Caller(ABC):
    """One execution of a workflow function."""

    run_id: str
    scheduled_at: datetime
    # The working directory of the user.
    folder: str
    # `None`: scripts do not get the files of earlier ones, as in a run from release 0.4.
    _inheritance: Inheritance | None = None
    # Whether the run began on release 0.4, or below cluster version 5. Then a call starts at once, and `await` blocks.
    has_old_rules = False
    # Whether release 0.6 or an earlier one has submitted it. Its runs must replay, so it gets no new refusals.
    is_format_1 = False

    def __init__(self, defaults: dict[str, Any], files: Uploads) -> None:
        self._defaults, self._files = ContextVar("defaults", default=defaults), files
        # The calls of async steps that no task has awaited yet. `None`: their task is cancelled.
        self.unstarted: dict[Coroutine[Any, Any, Any], Callable[[], object] | None] = {}
        # The loop of a notebook does not belong to the function.
        self._outer_loop = asyncio._get_running_loop()
        self._thread = os.getpid(), threading.get_ident()
        self._calls: list[Pending] = []
        # The first call whose task was unfinished at the end of its loop, and had never been awaited.
        self._abandoned: Pending | None = None
        self.failures = tasks.Failures()
        # How often futures have raised each exception, by its address.
        self._raised: Counter[int] = Counter()
        # The code of the function, and what its call has returned: the coroutine of an async one.
        self._code: CodeType | None = None
        self._main: object = None

    @abstractmethod
    def refuse(self, message: str) -> NoReturn:
        """Fails the run. The function cannot catch that."""

    @property
    def awaits_cancellation(self) -> bool:
        return False

    @abstractmethod
    def warn(self, message: str) -> None:
        """Reports a hint about a result that is right."""

    @abstractmethod
    def cancel(self, call: Pending) -> None: ...

    @abstractmethod
    def as_completed(self, futures: list[Future[Any]], timeout: float | None) -> Iterator[Future[Any]]: ...

    @abstractmethod
    async def end_of(self, call: Pending) -> None:
        """Waits for a call. A cancellation of the task cancels it."""

    @abstractmethod
    async def _before_start(self, site: sites.Site) -> None: ...

    @abstractmethod
    def _new_loop(self) -> asyncio.AbstractEventLoop: ...

    def _complete(self, result: Any) -> Any:
        """Runs the coroutine of an async function."""
        return completed(result)

    @abstractmethod
    def _submit(self, fragment: Fragment, result: Call, pending: Pending) -> None:
        """Runs a call when the futures in its arguments have ended."""

    @abstractmethod
    def _wait(self, pending: Pending) -> None: ...

    @abstractmethod
    def _decode(self, value: Any) -> Any: ...

    @abstractmethod
    def _add_workflow(self, workflow: Workflow | str, params: dict[str, object], options: dict[str, Any]) -> Any: ...

    def run(self, workflow: Workflow, positional: tuple[Any, ...], named: dict[str, Any], is_exact: bool) -> Any:
        """Calls the function, and waits for its calls. Returns its result as JSON. `is_exact`: no graph reads it."""
        thread, is_nested = self._thread[1], self._thread[1] in context.callers
        function = workflow.__wrapped__
        self._code = getattr(unwrapped(function)[-1], "__code__", None)
        if not self.is_format_1:
            self._state = State(function)
        context.callers[thread], around = self, context.in_local_step.set(False)
        try:
            try:
                result = self._result(function, positional, converted(workflow, named))
                self._files.is_exact = False
                result = self._files.encode(
                    "result", dict(result) if type(result) is Outputs else result, "", exact=is_exact
                )
                result = replace_futures(result, self._json)
            except Exception:
                # A retry can then keep their results.
                self._wait_for_all()
                self._warn_about_failures()
                raise
            self._wait_for_all()
            self._warn_about_failures()
        finally:
            context.in_local_step.reset(around)
            context.callers[thread] = None
            if not is_nested:
                del context.callers[thread]
        for call in self._calls:
            if call.error is not None and not call.is_read and not isinstance(call.error, CancelledError):
                raise MesonError(
                    f"{call.name}(){call.place} has failed with {type(call.error).__name__}: {call.error}; the "
                    "workflow has never read its future; to ignore a failure, call result() in a `try` block"
                ) from call.error
        if self._abandoned:
            self.refuse(
                f"cannot end the function: the task with {self._abandoned.name}(){self._abandoned.place} is never "
                "awaited, so Python would stop it at a random point; await the task, or cancel it"
            )
        return result

    def _warn_about_failures(self) -> None:
        """Reports the failures of tasks that the function has not read. As in Python, they do not fail it."""
        errors = [it for it in self.failures.unread() if isinstance(it, Exception)]
        # A task that only wraps a future stays unread if the function reads that future.
        counts = Counter(map(id, errors))
        errors = [it for it in errors if self._raised[id(it)] <= counts[id(it)]]
        more = f", and {len(errors) - _NAMED_FAILURES} more tasks have failed" if errors[_NAMED_FAILURES:] else ""
        for number, error in enumerate(errors[:_NAMED_FAILURES], 1):
            call = self.failed_call(error)
            self.warn(
                f"{f'{call.name}(){call.place}' if call else 'a task'} has failed with {type(error).__name__}: "
                f"{str(error)[:300]}{more if number == _NAMED_FAILURES else ''}; the workflow has never read "
                "this failure; await the task, or call its result() or exception()"
            )

    def failed_call(self, error: BaseException) -> Pending | None:
        """Returns the call whose exception is this one, its cause, or the first one in its group."""
        calls = {id(it.error): it for it in reversed(self._calls) if it.error is not None}
        found: BaseException | None = error
        for _ in range(_CAUSES):
            if found is None or id(found) in calls:
                break
            found = found.exceptions[0] if is_a(found, "builtins", "BaseExceptionGroup") else found.__cause__  # type: ignore[attr-defined]
        return calls.get(id(found))

    def _result(self, function: Callable[..., Any], positional: tuple[Any, ...], named: dict[str, Any]) -> Any:
        if self.has_old_rules:
            return completed(function(*positional, **named))
        with tasks.loops_from(lambda: self._new_loop() if self._is_own_thread() and context.caller() is self else None):
            try:
                self._main = function(*positional, **named)
                result = self._complete(self._main)
            finally:
                left = [it for it in self.unstarted if inspect.getcoroutinestate(it) == inspect.CORO_CREATED]
                for coroutine in left:
                    coroutine.close()
        for forget in filter(None, map(self.unstarted.get, left)):
            forget()
        return result

    def _wait_for_all(self) -> None:
        for call in reversed(self._calls):
            self._wait(call)

    def call(self, function: Any, positional: tuple[Any, ...], named: dict[str, Any]) -> Any:
        """Runs the steps of a call, and returns their result."""
        has_loop = asyncio._get_running_loop() not in (None, self._outer_loop)
        if has_loop and hasattr(function, "adds_steps") and sites.use_of(function) == "awaited":
            return _awaited(self.start(function, positional, named))
        if isinstance(function, Step) and is_async(function):
            is_coroutine = has_loop and inspect.iscoroutinefunction(function.__wrapped__)
            if self.has_old_rules:
                if is_coroutine:
                    return _awaited(self.start(function, positional, named))
            # Any other call returns the value, unless the source awaits it.
            elif (use := sites.use_of(function)) == "awaited" or is_coroutine:
                return self._call_later(function, positional, named, use == "dropped")
        future = self.start(function, positional, named, waits=True)
        if (
            function.__module__.startswith("meson.")
            and function.__name__ in ("batches", "external")
            and not future._value
        ):
            self._json(future)
            return Reference(self, future._call, future._keys)
        return future.result()

    def _call_later(
        self, step: Step[Any, Any], positional: tuple[Any, ...], named: dict[str, Any], is_dropped: bool
    ) -> Any:
        """Returns a coroutine that makes the call."""
        site, defaults, position = sites.current(), self._defaults.get(), self._position(step, positional, named)

        def start(site: sites.Site, is_awaited: bool) -> Future[Any]:
            with at_line(site.place):
                fragment = Fragment(self._files, defaults, self.folder, site, False)
                fragment.is_in_task, fragment.position = is_awaited, position
                return self._start(fragment, step, positional, named)

        def without_await() -> None:
            if not self.is_format_1:
                self.refuse(f"cannot run {step.__name__}(){site.place}: the call is never awaited; add `await`")
            start(site, False)

        async def call() -> Any:
            self.unstarted.pop(coroutine, None)
            await self._before_start(now := sites.later(site))
            return await start(now, True)

        if is_dropped:
            return without_await()
        call.__qualname__ = step.__qualname__
        coroutine = call()
        self.unstarted[coroutine] = without_await
        return _items(coroutine) if inspect.isasyncgenfunction(unwrapped(step)[-1]) else coroutine

    def _continues_alone(self, call: Pending) -> bool:
        """Returns whether a call outlives its cancelled task."""
        if not call.is_in_task:
            # The run waits for all futures.
            return getattr(asyncio.current_task(), "is_left", False)
        is_abandoned = getattr(asyncio.current_task(), "is_abandoned", False)
        if is_abandoned and not self.is_format_1:
            self._abandoned = self._abandoned or call
        return is_abandoned

    def call_inline(self, workflow: Workflow, positional: tuple[Any, ...], named: dict[str, Any]) -> Any:
        """Calls another dynamic workflow as a part of this one."""
        defaults = {**self._defaults.get(), **workflow.defaults}

        async def later() -> Any:
            around = self._defaults.set(defaults)
            try:
                return await result
            finally:
                self._defaults.reset(around)

        around = self._defaults.set(defaults)
        try:
            result: Any = workflow.__wrapped__(*positional, **named)
        finally:
            self._defaults.reset(around)
        return later() if inspect.iscoroutine(result) and not self.has_old_rules else result

    def start_workflow(
        self, workflow: Workflow | str, params: dict[str, object], options: dict[str, Any]
    ) -> Future[Any]:
        if not (re.fullmatch(_REGISTERED, workflow) if isinstance(workflow, str) else hasattr(workflow, "submit")):
            self.refuse(
                f"cannot run {workflow!r} as a workflow{user_line()}; pass a function with @workflow, or a name like "
                '"train" or "train@3"'
            )
        is_graph = isinstance(workflow, str) or not workflow.is_dynamic
        future = self.start(lambda: self._add_workflow(workflow, params, options), (), {}, is_graph)
        future._call.may_lack_result = isinstance(workflow, str) and not options.get("outputs")
        return future[RESULT] if future._call.may_lack_result else future

    def start(
        self,
        function: Any,
        positional: tuple[Any, ...],
        named: dict[str, Any],
        is_graph: bool = False,
        waits: bool = False,
    ) -> Future[Any]:
        fragment = Fragment(self._files, self._defaults.get(), self.folder, sites.current(), self.has_old_rules)
        fragment.position = self._position(function, positional, named)
        return self._start(fragment, function, positional, named, is_graph, waits)

    def _position(self, function: Any, positional: tuple[Any, ...], named: dict[str, Any]) -> Position | None:
        """Returns `None` if the call has no argument that a step could change."""
        step = getattr(function, "__self__", function)
        if not isinstance(step, Step) or all(map(is_plain, [*positional, *named.values(), *step._fixed.values()])):
            return None
        return Position(self._code, self._main)

    def _start(
        self,
        fragment: Fragment,
        function: Any,
        positional: tuple[Any, ...],
        named: dict[str, Any],
        is_graph: bool = False,
        waits: bool = False,
    ) -> Future[Any]:
        self._check_stack()
        if len(self._calls) >= MAX_CALLS:
            self.refuse(
                f"cannot make the call{user_line()}: the run has reached the limit of {MAX_CALLS:,} calls; end its "
                "loop or recursion, or use map()"
            )
        try:
            returned = fragment.record(function, positional, named, is_graph)
        except MesonError as error:
            self.refuse(str(error))
        result, keys = fragment.result_of(returned) if fragment.calls else (None, ("result",))
        pending = Pending((fragment.calls[0].step if result else function).__name__, fragment.place)
        pending.is_awaited, pending.is_in_task = waits, fragment.is_in_task
        future: Future[Any] = Future(self, pending, keys)
        if result is None:
            # A short list needs no step to be divided.
            pending.has_ended, pending.outputs, future._value = True, {"result": returned}, [returned]
            return future
        for argument in futures_in(fragment.arguments):
            argument._call.is_read = True
        try:
            if self._inheritance:
                self._inheritance.add(fragment, Future(self, pending, ()))
        except MesonError as error:
            self.refuse(f"cannot call {pending.name}(){pending.place}: {error}")
        is_loop = any(isinstance(it, ForEach) for it in parts_in(fragment.flow))
        if not self.is_format_1 and (problem := self._state.problem(fragment.calls[0], is_loop)):
            self.refuse(f"cannot call {pending.name}(){pending.place}: {problem}")
        self._submit(fragment, result, pending)
        self._calls.append(pending)
        return future

    def read(self, future: Future[Any]) -> Any:
        self._check_stack()
        self._wait(future._call)
        if self._inheritance:
            self._inheritance.see_end(future._call)
        if future._call.error is not None:
            self._raised[id(future._call.error)] += 1
        value = self._json(future)
        try:
            value = self._whole(value)
        except MesonError as error:
            self.refuse(f"cannot read the result of {future._call.name}(){user_line()}: {error}, or pass its future on")
        return value if future._keys else Outputs(value) or None

    def _whole(self, value: Any) -> Any:
        if isinstance(value, dict) and [*value] == [LISTS] and not self.has_old_rules:
            return [item for part in self._decode(value[LISTS]) for item in part]
        return self._decode(value)

    def _json(self, future: Future[Any]) -> Any:
        """Waits for a future, and returns its value with references to the files."""
        call = future._call
        self._wait(call)
        call.is_read = True
        if call.error is not None:
            raise call.error
        value: Any = {RESULT: None, **call.outputs} if call.may_lack_result else call.outputs
        for key in future._keys:
            value = _as_list(value) if isinstance(key, int) else value
            if isinstance(value, dict) and (
                OBJECT in value
                or [*value] in ([LISTS], [RESULTS], [VALUE, TYPES])
                or "$artifact" in value
                or is_file(value)
            ):
                value = self._files.encode("part", self._whole(value)[key], "", exact=True)
            else:
                value = value[key]
        return value

    def _arguments(self, fragment: Fragment) -> dict[str, Any]:
        """Returns the arguments with the values of their ended futures, or raises the first exception."""
        values = replace_futures(fragment.arguments, self._json)
        values.pop(AFTER, None)
        return {name: _as_list(value) if name in fragment.lists else value for name, value in values.items()}

    def _is_own_thread(self) -> bool:
        return self._thread == (os.getpid(), threading.get_ident())

    def _check_stack(self) -> None:
        if not self._is_own_thread():
            self.refuse(
                f"cannot use a step from another thread or process{user_line()}: the order of the calls would be "
                "random; use step.start() or step.map() in the workflow function, which run steps at the same time"
            )
        # Endless recursion must not end in the middle of a message.
        _descend(_FRAMES)


def _descend(levels: int) -> None:
    if levels:
        _descend(levels - 1)


def _as_list(value: Any) -> Any:
    tag = value.get(OBJECT, {}) if isinstance(value, dict) else {}
    return tag["value"] if tag.get("type") in ("tuple", "set", "frozenset") else value


async def _items(call: Coroutine[Any, Any, Any]) -> AsyncIterator[Any]:
    for item in await call:
        yield item


async def _awaited(future: Future[Any]) -> Any:
    return await future
