"""Runs a dynamic workflow in this process, for `local()`.

An awaited async step is a task. Any other call runs at once, also that of a future.
"""

from __future__ import annotations

import asyncio
import os
import threading
import time
import types
from bdb import BdbQuit
from collections.abc import Callable, Coroutine, Generator, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import TYPE_CHECKING, Any, NoReturn

from .. import MesonError
from .._client.results import StepResult
from .._graph import flow, parameters
from .._graph.placeholders import RUN_ID, SCHEDULED
from .._graph.recording import add_workflow
from .._local import local
from .._local.scope import Known, resolve
from .._runtime import context, event_loop
from .._runtime.failures import StepFailed
from .._runtime.functions import Function, finished, is_async, is_pending
from .._runtime.warning import warn_user
from .._values.encoding import decode
from .._values.uploads import Uploads
from . import tasks
from .caller import Caller
from .fragments import ARGUMENTS, Fragment
from .futures import Future, Pending, futures_in
from .sites import Site

if TYPE_CHECKING:
    from .._client.results import Row
    from .._entry.workflows import Workflow
    from .._local.world import World


class _Refused(BaseException):
    """Leaves the workflow function."""


class Here(Caller):
    def __init__(self, workflow: Workflow, world: World) -> None:
        super().__init__(workflow.defaults, Uploads())
        self._workflow = workflow
        self._local = local._Local(self._files, world)
        self._known = dict(world.run)
        self.run_id, self.scheduled_at = self._known[RUN_ID], decode(self._known[SCHEDULED])
        self.folder = os.getcwd()
        self._refusal = ""
        self._rows: list[tuple[int, str, Row]] = []
        self._tasks: dict[Pending, asyncio.Future[None]] = {}
        # The milliseconds that would have passed if futures ran at the same time.
        self._clock = 0

    def result(self, values: dict[str, Any], is_exact: bool = True) -> Any:
        """Runs the workflow. Its parameters and its result are JSON."""
        self._known.update({flow.Parameter(name, "any", False): value for name, value in values.items()})
        positional, named = Function(self._workflow.name, self._workflow, {"value": True}).read(values)

        def run() -> Any:
            self._thread = os.getpid(), threading.get_ident()
            return self.run(self._workflow, tuple(positional), named, is_exact)

        try:
            return event_loop.without_loop(run) if is_async(self._workflow) else run()
        finally:
            if not self._files.is_empty():
                local._files.append(self._files)
            if self._refusal:
                raise MesonError(self._refusal) from None

    def refuse(self, message: str) -> NoReturn:
        # The exception ends only this task, and the others may wait for it.
        if not self._refusal and (loop := asyncio._get_running_loop()):
            for task in tasks.in_order(loop):
                task.cancel()
        self._refusal = self._refusal or message
        raise _Refused(message)

    def _submit(self, fragment: Fragment, result: flow.Call, pending: Pending) -> None:
        if self._refusal:
            self.refuse(self._refusal)
        try:
            local._refuse_programs(flow.Recorded(self._workflow, [], fragment.flow, None))
        except MesonError as error:
            self.refuse(str(error))
        pending.position, known = len(self._calls), dict(self._known)
        token = context.in_local_step.set(True)
        try:
            if fragment.is_in_task:
                self._tasks[pending] = asyncio.ensure_future(self._run_in_task(fragment, result, pending, known))
                return
            context.callers[self._thread[1]] = None
            with self._outcome(fragment, result, pending, known), self._state.unwatched(fragment.calls[0].step):
                known[ARGUMENTS] = self._arguments(fragment)
                self._local.run(fragment.flow, known)
        finally:
            context.in_local_step.reset(token)
            context.callers[self._thread[1]] = self
        if isinstance(pending.error, BdbQuit):
            raise pending.error

    @contextmanager
    def _outcome(self, fragment: Fragment, result: flow.Call, pending: Pending, known: Known) -> Iterator[None]:
        """Ends a call with the result or the exception of the block."""
        began, start = time.monotonic(), max([self._clock, *(it._call.end[1] for it in futures_in(fragment.arguments))])
        try:
            yield
            pending.outputs = known[result]
        except Exception as error:
            pending.error = error
            if ARGUMENTS in known and (result.workflow or isinstance(error.__cause__, SystemExit)):
                pending.error = StepFailed(f"step {result.name} failed: {type(error).__name__}: {error}")
                pending.error.__cause__ = error
                if isinstance(error.__cause__, SystemExit) and not result.workflow:
                    pending.error.exit_code = code if isinstance(code := error.__cause__.code, int) else 1
        finally:
            pending.has_ended, pending.end = True, (0, start + int((time.monotonic() - began) * 1000))
            for call in fragment.calls:
                for row in self._local.rows.pop(call, []):
                    row["items"] = row["items"] or known[ARGUMENTS]
                    self._rows.append((pending.position, call.name, row))

    async def _run_in_task(self, fragment: Fragment, call: flow.Call, pending: Pending, known: Known) -> None:
        @contextmanager
        def as_step() -> Iterator[None]:
            with attempts.as_step(call, env), self._state.unwatched(call.step):
                yield

        with self._outcome(fragment, call, pending, known):
            known[ARGUMENTS] = self._arguments(fragment)
            self._local._differences.report(fragment.flow)
            arguments, env = resolve(call.arguments, known), self._local.variables(call, known)
            with self._local.recorded(call, known) as (row, attempts):
                while True:
                    with attempts.retried(call), self._local.calling(call, arguments) as (function, given, outputs):
                        work = function.call_in_task(*given)
                        row["outputs"] = outputs(await _within(work, as_step))
                        break
            self._local.show_warnings()

    async def _before_start(self, site: Site) -> None:
        """Returns at once, because a local run has no journal."""

    async def end_of(self, call: Pending) -> None:
        task = self._tasks.pop(call, None)
        if task is None:
            # The call has run. Races and timeouts must still see its duration.
            return await asyncio.sleep(max(0, call.end[1] - self._clock) / 1000)
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            if not self._continues_alone(call):
                call.is_read = True
                task.cancel()
            await asyncio.wait([task])
            raise

    def warn(self, message: str) -> None:
        warn_user(message)

    def cancel(self, call: Pending) -> None:
        if call.end[1] > self._clock:
            self.warn(f"local() has run {call.name}(){call.place} before it is cancelled; use submit() to stop it")
            call.error = call.cancellation()
        call.is_read = True

    def as_completed(self, futures: list[Future[Any]], timeout: float | None) -> Iterator[Future[Any]]:
        end = None if timeout is None else self._clock + timeout * 1000
        for number, future in enumerate(sorted(futures, key=lambda it: it._call.end)):
            if end is not None and future._call.end[1] > end:
                self._clock = max(self._clock, int(end))
                raise TimeoutError(f"{len(futures) - number} of {len(futures)} calls have not ended")
            self._clock = max(self._clock, future._call.end[1])
            yield future

    def _new_loop(self) -> asyncio.AbstractEventLoop:
        token = context.in_local_step.set(True)
        loop = asyncio.new_event_loop()
        context.in_local_step.reset(token)
        loop.set_task_factory(tasks.create)
        return loop

    def _complete(self, result: Any) -> Any:
        if not is_pending(result):
            return super()._complete(result)
        with event_loop.borrowed() as loop:
            loop.set_task_factory(tasks.create)
            try:
                return event_loop.run_on(loop, finished(result))
            finally:
                event_loop.cancel(loop, tasks.in_order(loop))
                loop.set_task_factory(None)

    def _wait(self, pending: Pending) -> None:
        if not context.in_local_step.get():
            self._clock = max(self._clock, pending.end[1])

    def rows(self) -> dict[str, list[Row]]:
        """Returns the calls of each step, in their order."""
        found: dict[str, list[Row]] = {}
        for _, name, row in sorted(self._rows, key=lambda it: it[0]):
            found.setdefault(name, []).append(row)
        return found

    def _decode(self, value: Any) -> Any:
        return decode(self._local._copied(value))

    def _add_workflow(self, workflow: Workflow | str, params: dict[str, object], options: dict[str, Any]) -> Any:
        return add_workflow(workflow, params, options)


@types.coroutine
def _within(
    work: Coroutine[Any, Any, Any], block: Callable[[], AbstractContextManager[None]]
) -> Generator[Any, Any, Any]:
    """Awaits a coroutine, which is in the block only while it runs."""
    error: BaseException | None = None
    while True:
        with block():
            try:
                awaited = work.send(None) if error is None else work.throw(error)
            except StopIteration as end:
                return end.value
        try:
            error = yield awaited
        except BaseException as thrown:
            error = thrown


def run(workflow: Workflow, given: dict[str, object], world: World) -> local.LocalRun:
    here = Here(workflow, world)
    declared, values = parameters.of(workflow, given, here._files)
    parameters.declare(workflow, declared, here._files)
    result = here.result({it.name: value for it, value in parameters.bound(workflow.name, declared, values).items()})
    steps = {
        name: StepResult(name, rows[-1]["state"], True, rows, decode, local._logged)
        for name, rows in here.rows().items()
    }
    return local.LocalRun(steps, result, world)
