"""Runs the function of a dynamic workflow on an agent.

Each attempt runs it from its start. A call that the journal has at the same position must be equal, and gets the
recorded result. Any other call is committed.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import signal
import sys
import tempfile
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn, cast

from .. import MesonError, _stored
from .._agent.call import NOT_RETRIED
from .._graph import flow
from .._graph.placeholders import user_line
from .._graph.recording import add_run
from .._graph.steps import RESULT
from .._runtime import clocks, exceptions
from .._runtime.failures import Cancelled, StepFailed, StepOutOfMemory, StepTimeout, failed_call
from .._shipping.project import command_of
from .._values import container
from .._values.forms import is_a
from .._values.uploads import Uploads
from .._values.values import of_step, writer
from . import fingerprints, guards
from .callees import Registered
from .caller import MAX_CALLS, Caller
from .exchange import Exchange, stop
from .format_1 import OldCallees, read_callees
from .fragments import Fragment
from .futures import Future, Pending, futures_in
from .journal import TIMED, CallId, Journal
from .link import Link, leave
from .loop import Loop
from .order import Order
from .origins import Origins
from .readings import Readings
from .sites import Site
from .tasks import RunCancelled
from .timeline import Expected, Timeline
from .transfers import Transfers

if TYPE_CHECKING:
    from .._entry.workflows import Workflow

# Seconds after its last recorded call at which a cancelled function is interrupted.
_INTERRUPT = 2
# Seconds for the awaited calls of a function that has failed.
_FINISH_WITHIN = 300
_CANCELLED = "a user has cancelled the run"
# An argument of a call. See crates/core/src/definition/callee.rs.
USED_AGAIN = "MESON_USED_AGAIN"
_OLD_RULES = "the run began below cluster version 5; start a new run"
_REMEDY = (
    "a workflow function must make the same calls each time, so move random numbers and the reading of outside "
    "data into a step, and sort sets of objects"
)


@dataclass
class _Unsent:
    """A call that may still wait for the futures in its arguments."""

    fragment: Fragment
    result: flow.Call
    pending: Pending
    key: str
    # The fields of `Call` in crates/core/src/run/journal.rs.
    fields: dict[str, Any]
    missing: int = 0
    has_waited: bool = False


class Remote(Caller):
    def __init__(self, workflow: Workflow) -> None:
        files = Uploads(container.scratch())
        files.keeps_types = of_step().keeps_types
        self._callees = read_callees(list(inspect.signature(workflow.__wrapped__).parameters), files)
        super().__init__(self._callees.defaults, files)
        self.is_format_1 = isinstance(self._callees, OldCallees)
        self.run_id, self.folder = os.environ["MESON_RUN"], self._callees.folder
        self.scheduled_at = datetime.fromisoformat(os.environ["MESON_RUNTIME_SCHEDULED_AT"].replace("Z", "+00:00"))
        self._link, self._journal = Link(), Journal()
        self.transfers = Transfers(self._link, files)
        self._inheritance = self._callees.inheritance()
        self.position = 0
        self._origins = Origins()
        self._keys: dict[object, str] = {}
        self._ids: dict[Pending, CallId] = {}
        self._active: dict[CallId, Pending] = {}
        # The calls that wait for a future, and those that can be committed now.
        self._waiting: dict[Pending, list[_Unsent]] = {}
        self._ready: deque[_Unsent] = deque()
        # The calls of tasks that wait for room in the window.
        self._held: deque[_Unsent] = deque()
        self.is_cancelled = False
        self._warnings: set[str] = set()
        self._exchange = Exchange(self._link, self._journal, self._receive)
        self._exchange.ask()
        self.has_old_rules = self._journal.has_old_rules or not self._exchange.read_at
        self._order = Order(self._exchange.earlier_executions, self.warn)
        self._timeline = Timeline(self, self._journal, self._order)
        self._readings = Readings(self._journal.readings, lambda: self.position, self._save_readings)
        # An executor of release 0.6 may replay such a function, and cannot read these moments.
        clocks.sources[:] = [] if self.is_format_1 else [self._readings.read]
        self._interrupt_if_cancelled()
        if self._journal.calls:
            print(
                f"meson: the function runs again; its {len(self._journal.calls)} earlier call(s) do not",
                file=sys.stderr,
            )

    def refuse(self, message: str) -> NoReturn:
        print(message, file=sys.__stderr__, flush=True)
        if os.getpid() != self._thread[0]:
            raise MesonError(message)
        leave(NOT_RETRIED)

    def refuse_other_path(self, difference: str) -> NoReturn:
        self.refuse(f"the function ran again, and {difference}; {_REMEDY}")

    def warn(self, message: str) -> None:
        if message not in self._warnings:
            self._warnings.add(message)
            print(f"meson: warning: {message}", file=sys.stderr)
            if self._exchange.read_at:
                self._exchange.ask({"warn": message})

    def _add_workflow(self, workflow: Workflow | str, params: dict[str, object], options: dict[str, Any]) -> Any:
        if isinstance(workflow, str):
            return add_run(
                flow.Recorded(cast("Workflow", Registered(workflow)), [], flow.Block(), None), params, [], options
            )
        compiled = self._callees.find(workflow)
        # These parameters have the default None.
        inputs = {**dict.fromkeys(compiled["kind"]["workflow"]["params"]), **params}
        return add_run(flow.Recorded(workflow, [], flow.Block(), None), inputs, compiled.get("outputs", []), options)

    def _submit(self, fragment: Fragment, result: flow.Call, pending: Pending) -> None:
        _, is_in_handler, may_release = fragment.site
        # Calls with different later uses must have the same nodes.
        fragment.calls[0].used_again = {}
        if self.is_cancelled and not is_in_handler:
            stop()
        if self.awaits_cancellation and self._journal.cancelled_at == self.position:
            self.raise_cancellation()
        try:
            key = self._key(fragment)
            self.transfers.refuse_own_paths(fragment.arguments)
            fields = {
                "position": self.position,
                "fingerprint": fingerprints.of_arguments(fragment.arguments, self.has_old_rules),
                "place": fragment.place,
                "is_in_handler": is_in_handler,
                "releases": self._sources(fragment) if may_release else [],
                "is_guarded": guards.is_guarded(),
            }
            # The function may change or delete the files before the call starts.
            if self.position not in self._journal.calls:
                fragment.arguments = {name: self.transfers.store(name, it) for name, it in fragment.arguments.items()}
            self._files.clear()
        except MesonError as error:
            self.refuse(f"cannot call {pending.name}(){pending.place}: {error}")
        pending.position = self.position
        self.position += 1
        unsent = _Unsent(fragment, result, pending, key, fields)
        for earlier in {it._call for it in futures_in(fragment.arguments) if not it._call.has_ended}:
            self._waiting.setdefault(earlier, []).append(unsent)
            unsent.missing += 1
        if not unsent.missing:
            is_new = fragment.is_in_task and pending.position not in self._journal.calls
            (self._held if is_new else self._ready).append(unsent)
        self._send_ready()
        self._interrupt_if_cancelled()

    def _sources(self, fragment: Fragment) -> list[CallId | None]:
        """Returns the earliest call that may have made the arguments of a call. If that is a guess, `None` follows."""
        found = self._origins.of(fragment.arguments)
        if sent := [it for it in found or () if it in self._ids]:
            return [self._ids[min(sent, key=lambda it: it.position)]]
        return [next(iter(self._ids.values())), None] if self._ids else []

    def _key(self, fragment: Fragment) -> str:
        """Returns the digest of a call's nodes. Building them would take a third of the time of each call."""
        shape = fragment.shape()
        if shape is None or shape not in self._keys:
            nodes = self._callees.nodes(fragment, set())
            self.transfers.refuse_own_paths(nodes)
            self._keys[shape] = self._callees.key(nodes, self._journal.callees)
        return self._keys[shape]

    def _can_send(self) -> bool:
        return bool(self._ready or (self._held and len(self._active) < self._exchange.window))

    def _send_ready(self) -> None:
        while self._can_send():
            call = (self._ready or self._held).popleft()
            if call.pending.position in self._journal.withdrawn and call.pending.position not in self._journal.calls:
                continue
            try:
                arguments = self._arguments(call.fragment)
            except Exception as error:
                call.pending.error = error
                call.pending.end = max(it._call.end for it in futures_in(call.fragment.arguments))
                self._end(call.pending)
                continue
            try:
                self._send(call, arguments)
            except MesonError as error:
                self.refuse(f"cannot call {call.pending.name}(){call.pending.place}: {error}")

    def _send(self, call: _Unsent, arguments: dict[str, Any]) -> None:
        journal, pending = self._journal, call.pending
        earlier = [it._call.outputs for it in futures_in(call.fragment.arguments)]
        # A replay compares the first half. A retry compares all, because it may pass other objects.
        halves = [fingerprints.of_json([call.key, it, earlier]) for it in call.fields["fingerprint"]]
        halves[0] = ("" if self.has_old_rules else TIMED) + halves[0]
        recorded = journal.calls.get(call.fields["position"])
        if recorded and not recorded["fingerprint"].startswith(halves[0]):
            change = (
                "with other arguments" if recorded["place"] in pending.place else f"instead of that{recorded['place']}"
            )
            self.refuse_other_path(f"made the call{pending.place} {change}")
        if recorded is None and journal.cancelled_at is not None and call.fields["position"] < MAX_CALLS:
            return
        if recorded is None:
            if call.key not in journal.callees:
                nodes = self._callees.nodes(call.fragment, {name for steps in journal.steps for name in steps})
                _pass_later_uses(nodes)
                callee = {"key": call.key, **self._callees.sent(nodes), "result": call.result.name}
                self._exchange.commit({"define": {"number": len(journal.steps), "callee": callee}})
            fingerprint = "".join(halves)
            recorded = {
                **call.fields,
                "fingerprint": fingerprint,
                "id": journal.id_for(journal.callees[call.key], fingerprint),
            }
            undoes_nothing = call.fragment.site.may_release and call.fragment.undoes_nothing
            recorded["releases"] = [it or recorded["id"] for it in ([None] if undoes_nothing else recorded["releases"])]
            arguments = {name: self.transfers.store(name, value) for name, value in arguments.items()}
            arguments.update({USED_AGAIN: call.fragment.used_again} if call.fragment.used_again else {})
            self._exchange.starts.append({"call": recorded, "arguments": arguments})
        id = self._ids[pending] = recorded["id"]
        self._active[id] = pending
        self._order.note_call(pending, recorded["fingerprint"])
        if self._exchange.starts and (call.has_waited or not call.fragment.is_in_task):
            if pending.is_awaited or self.has_old_rules:
                # The answer then has the result of a short call.
                self.save(0.5 if pending.is_awaited and not self._ready else 0)
            else:
                self._exchange.post(self._unsaved())
        self._receive(id)

    def save(self, wait: float = 0) -> None:
        self._exchange.flush(self._unsaved(), wait)

    def _unsaved(self) -> list[object]:
        return [*self._readings.unsaved(), *self._timeline.unsaved()]

    def _save_readings(self) -> None:
        # Code of the user can also run in the middle of a request, as in `__del__` or the handler of a signal.
        if not self.awaits_cancellation and guards.depth_in(__name__, Timeline.__module__) == 1:
            try:
                self.save()
            except MesonError as error:
                self.refuse(f"cannot record the clock{user_line()}: {error}")

    def _flush(self) -> None:
        try:
            self._send_ready()
            while self._exchange.starts or self._exchange.posted or self._exchange.cancelled:
                self.save()
                self._send_ready()
        except MesonError as error:
            self.refuse(f"cannot make the calls of the function: {error}")

    def now(self) -> int:
        return self._exchange.now()

    def read_until(self, time: int) -> None:
        if self._active and self._exchange.read_at < time:
            self._exchange.ask()

    def wait_for_news(self, timer: int | None, call: Pending | None = None) -> None:
        if self._readings.has_unsaved():
            # This can also receive the awaited result.
            self.save()
        elif not self._can_send() and self._exchange.wait(len(self._active), timer):
            active = len(self._active)
            self.save()
            if len(self._active) == active:
                until = self._ids[call] if call and not self._waiting and not self._held else None
                self._exchange.ask({"suspend": {"seen": self._journal.seen, "until": until, "timer": timer}})
        self._flush()

    def _new_loop(self) -> Loop:
        return Loop(self, self._timeline, self._flush, self._let_finish)

    def _let_finish(self, positions: set[int]) -> None:
        """Waits for the started calls of tasks, so that a retry has their results."""
        if self.is_cancelled:
            return
        # A replay must get the same end, also after the function has freed its resources.
        expected = Expected()
        self._timeline.set_timer(expected, self.now() + _FINISH_WITHIN * 1000, 0, lambda: None)
        end, _ = expected.first_timer() or (0, 0)
        calls = [it for it in self._calls if it.position in positions and it.is_in_task]
        for call in calls:
            if call not in self._ids:
                self._withdraw(call)
        calls = [it for it in calls if not it.has_ended and it.position not in self._journal.withdrawn]
        if calls and not self.awaits_cancellation:
            self.save()
            self.warn(
                f"after a failure of the function, its other steps get {_FINISH_WITHIN} seconds to finish, so that a "
                "retry keeps their results; a cancellation stops them at once"
            )
            for call in calls:
                while not call.has_ended and self.now() < end:
                    self.wait_for_news(end)

    async def _before_start(self, site: Site) -> None:
        if self.awaits_cancellation and self._journal.cancelled_at == self.position:
            # The loop cancels the function when it is idle.
            await asyncio.Future()
        if self.is_cancelled and not site.is_in_handler:
            raise RunCancelled(_CANCELLED)

    async def end_of(self, call: Pending) -> None:
        loop = asyncio.get_running_loop()
        if not isinstance(loop, Loop):
            if not self.is_format_1 and (len(asyncio.all_tasks()) > 1 or _has_timers(loop)):
                self.refuse(
                    f"cannot await {call.name}(){call.place}: in this event loop, it would block the other tasks and "
                    "the timeouts; start the loop with asyncio.run()"
                )
            # Other tasks can start their calls first.
            return await asyncio.sleep(0)
        try:
            if call.position >= 0:
                await loop.end_of(call)
        except asyncio.CancelledError:
            if not isinstance(call.error, Cancelled):
                if not self.is_cancelled and not self._continues_alone(call):
                    self._withdraw(call)
                    await loop.end_of(call)
                raise
        if isinstance(call.error, Cancelled):
            raise RunCancelled(_CANCELLED)

    def cancel(self, call: Pending) -> None:
        self._check_timed("cancel()")
        self._withdraw(call)
        self._flush()

    def _withdraw(self, call: Pending) -> None:
        call.is_read = True
        if call.has_ended:
            return
        if call.position not in self._journal.withdrawn and not self.awaits_cancellation:
            self._journal.withdrawn.add(call.position)
            self._exchange.cancelled.append((call.position, self._ids.get(call)))
        if call not in self._ids:
            call.error = call.cancellation()
            self._end(call)

    def as_completed(self, futures: list[Future[Any]], timeout: float | None) -> Iterator[Future[Any]]:
        self._check_timed("as_completed()")
        expected = Expected()
        ended: deque[Future[Any] | None] = deque(it for it in futures if it._call.position < 0)
        for future in futures:
            if future._call.position >= 0:
                expected.add_call(future._call, partial(ended.append, future))
        if timeout is not None:
            end = self._timeline.clock() + int(min(timeout, 1e10) * 1000)
            self._timeline.set_timer(expected, end, user_line().line, partial(ended.append, None))
        for left in range(len(futures), 0, -1):
            while not ended:
                self._flush()
                self._timeline.wait(expected)
            if (first := ended.popleft()) is None:
                raise TimeoutError(f"{left} of {len(futures)} calls have not ended")
            yield first

    def _check_timed(self, name: str) -> None:
        self._check_stack()
        if self.has_old_rules:
            self.refuse(f"cannot call {name}{user_line()}: {_OLD_RULES}")

    def _receive(self, id: CallId) -> None:
        """Ends a call if the function has made it, and the journal has its result."""
        if id in self._active and id in self._journal.results:
            pending, result = self._active.pop(id), self._journal.results.pop(id)
            pending.outputs, pending.end, pending.is_kept = result.get("outputs", {}), result["end"], result["is_kept"]
            if "failure" in result:
                pending.error = pending.cancellation() if result["is_cancelled"] else _exception(result["failure"])
                if isinstance(result["failure"]["cause"], dict):
                    pending.reason = result["failure"]["message"].strip().rpartition("\n")[2]
            self._origins.add(pending)
            self._end(pending)

    def _end(self, pending: Pending) -> None:
        pending.finish()
        for call in self._waiting.pop(pending, ()):
            call.missing, call.has_waited = call.missing - 1, True
            if not call.missing:
                self._ready.append(call)

    def _wait(self, pending: Pending) -> None:
        if not pending.has_ended:
            if self.awaits_cancellation:
                self.raise_cancellation()
            self._flush()
        while not pending.has_ended:
            self.wait_for_news(None, pending)

    @property
    def awaits_cancellation(self) -> bool:
        return self._journal.cancelled_at is not None and not self.is_cancelled

    def _interrupt_if_cancelled(self) -> None:
        if self.awaits_cancellation and self._journal.cancelled_at == self.position:
            signal.signal(signal.SIGALRM, lambda *_: self.raise_cancellation())
            # A replay of the moments takes time too.
            signal.alarm(_INTERRUPT + len(self._journal.moments) // 5_000)

    def raise_cancellation(self) -> NoReturn:
        """Raises `Cancelled` in the function. Its later calls have positions of their own."""
        signal.alarm(0)
        self.is_cancelled, self.position = True, MAX_CALLS
        self._waiting.clear()
        self._held.clear()
        self._timeline.skip_to_cleanup()
        error = Cancelled(_CANCELLED)
        for call in self._calls:
            if not call.has_ended:
                call.error = error
                self._active.pop(self._ids.get(call, (-1, -1)), None)
                call.finish()
        raise error

    def _wait_for_all(self) -> None:
        if missed := [it for at, it in self._journal.calls.items() if self.position <= at < MAX_CALLS]:
            error = sys.exc_info()[1]
            end = "returned" if error is None else f"raised {error!r}"
            self.refuse_other_path(f"{end} before the call{missed[0]['place']}")
        # A retry must know that the timer came before the results.
        if self._timeline.has_unsaved_timer() and self._journal.cancelled_at is None:
            self.save()
        super()._wait_for_all()

    def _decode(self, value: Any) -> Any:
        return self.transfers.read(value)


def _has_timers(loop: asyncio.AbstractEventLoop) -> bool:
    return any(not it.cancelled() for it in getattr(loop, "_scheduled", ()))


def _pass_later_uses(nodes: list[dict[str, Any]]) -> None:
    """Lets the functions of a callee get `used_again` from each call. Fingerprints and keys do not contain it."""
    for step in (it["kind"]["step"] for it in nodes if "step" in it["kind"]):
        if "function" in command_of(step):
            step["used_again"] = f'${{{{ has(call.{USED_AGAIN}) ? call.{USED_AGAIN} : "" }}}}'


def _exception(failure: dict[str, Any]) -> Exception:
    cause, (step, iteration) = failure["cause"], failure["step"] or ("", "")
    message = f"step {step} ({iteration}) failed: {failure['message']}" if step else failure["message"]
    raised = exceptions.read(cause["exception"]) if isinstance(cause, dict) else None
    if raised is None:
        error = {"timeout": StepTimeout, "out_of_memory": StepOutOfMemory}.get(str(cause), StepFailed)(message)
        if "exit_code" in failure:
            error.exit_code = failure["exit_code"]
        elif (code := _stored.exit_code(failure["message"])) is not None:
            error.exit_code = code
        return error
    first: BaseException = raised
    while first.__cause__:
        first = first.__cause__
    first.__cause__ = StepFailed(message)
    return raised


def run(workflow: Workflow, positional: tuple[Any, ...], named: dict[str, Any]) -> NoReturn:
    """Runs an attempt, and writes its output."""
    # The next attempt continues the function, so a stop must not run its `finally` blocks.
    signal.signal(signal.SIGTERM, container.default_handler())
    # Only its own files travel to steps. A path elsewhere stays a path, whether it exists in a replay or not.
    tempfile.tempdir = tempfile.mkdtemp(dir=container.scratch())
    remote = Remote(workflow)
    try:
        result = remote.run(workflow, positional, named, "MESON_RUNTIME_FOR_GRAPH" not in os.environ)
    except (Cancelled, asyncio.CancelledError) as error:
        remote._wait_for_all()
        if remote.is_cancelled or isinstance(error, Cancelled):
            stop()
        raise MesonError("the function has awaited a cancelled task; catch asyncio.CancelledError there") from error
    except Exception as error:
        if (call := remote.failed_call(error)) and call.reason:
            is_wrapped = error is not call.error and not is_a(error, "builtins", "BaseExceptionGroup")
            failed_call.append((is_wrapped, f"{call.reason}, in the call of {call.name}(){call.place}"))
        raise
    writer.append(RESULT, remote.transfers.store(RESULT, result, is_output=True), 0, 0)
    sys.exit(0)
