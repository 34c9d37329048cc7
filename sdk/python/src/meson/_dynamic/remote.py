"""Runs the function of a dynamic workflow on an agent.

Each attempt runs it from its start. A call that the journal has at the same position must be equal, and gets the
recorded result. Any other call is committed.
"""

from __future__ import annotations

import inspect
import os
import re
import signal
import sys
import tempfile
import time
from collections import deque
from dataclasses import dataclass
from datetime import datetime
from itertools import islice
from typing import TYPE_CHECKING, Any, NoReturn, cast

from .. import MesonError, flow
from .._graph import catalog
from .._graph.recording import add_run
from .._runtime import failures
from .._runtime.failures import Cancelled, StepFailed, StepOutOfMemory, StepTimeout
from .._values import container
from .._values.uploads import Uploads
from ..call import NOT_RETRIED
from ..steps import RESULT
from ..values import writer
from . import fingerprints, guards
from .callees import Callees, Registered
from .caller import MAX_CALLS, Caller
from .fragments import Fragment
from .futures import Pending, futures_in
from .inheritance import Inheritance
from .journal import CallId, Journal
from .link import Link, leave
from .origins import Origins
from .transfers import Transfers

if TYPE_CHECKING:
    from ..workflows import Workflow

# Seconds without news after which the function frees its resources: if its calls only wait for resources, if some of
# them run, and if they have no task.
_BLOCKED, _SLOWED, _IDLE = 2, 60, 30
# Seconds after its last recorded call at which a cancelled function is interrupted.
_INTERRUPT = 2
_REMEDY = (
    "a workflow function must make the same calls each time, so move clocks, random numbers and the reading of "
    "outside data into a step"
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


class Remote(Caller):
    def __init__(self, workflow: Workflow) -> None:
        files = Uploads(container.scratch())
        self._callees = Callees(list(inspect.signature(workflow.__wrapped__).parameters), files)
        super().__init__(self._callees.defaults, files)
        self.run_id, self.folder = os.environ["MESON_RUN"], self._callees.folder
        self.scheduled_at = datetime.fromisoformat(os.environ[catalog.SCHEDULED_AT].replace("Z", "+00:00"))
        self._link, self._journal = Link(), Journal()
        self.transfers = Transfers(self._link, files)
        self._inheritance = Inheritance() if self._callees.inherits else None
        self._position = 0
        self._origins = Origins()
        self._keys: dict[object, str] = {}
        self._ids: dict[Pending, CallId] = {}
        self._active: dict[CallId, Pending] = {}
        # The calls that wait for a future, and those that can be committed now.
        self._waiting: dict[Pending, list[_Unsent]] = {}
        self._ready: deque[_Unsent] = deque()
        self._is_cancelled = False
        # What it costs to run the function again up to here.
        self._busy_since, self._waited = time.monotonic(), 0.0
        self._exchange(None)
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
        is_in_handler = sys.exc_info()[1] is not None
        may_release = is_in_handler or guards.is_cleaning_up(Caller.run.__code__)
        if self._is_cancelled and not is_in_handler:
            self.stop()
        if self._journal.cancelled_at == self._position and not self._is_cancelled:
            self._cancel()
        try:
            key = self._key(fragment)
            self.transfers.refuse_own_paths(fragment.arguments)
            fields = {
                "position": self._position,
                "fingerprint": fingerprints.of_arguments(fragment.arguments),
                "place": fragment.place,
                "is_in_handler": is_in_handler,
                "releases": self._sources(fragment) if may_release else [],
                "is_guarded": guards.is_guarded(Caller.run.__code__),
            }
            # The function may change or delete the files before the call starts.
            if self._position not in self._journal.calls:
                fragment.arguments = {name: self.transfers.store(name, it) for name, it in fragment.arguments.items()}
            self._files.clear()
        except MesonError as error:
            self.refuse(f"cannot call {pending.name}(){pending.place}: {error}")
        pending.position = self._position
        self._position += 1
        unsent = _Unsent(fragment, result, pending, key, fields)
        for earlier in {it._call for it in futures_in(fragment.arguments) if not it._call.has_ended}:
            self._waiting.setdefault(earlier, []).append(unsent)
            unsent.missing += 1
        if not unsent.missing:
            self._ready.append(unsent)
        self._send_ready()
        if self._journal.cancelled_at == self._position and not self._is_cancelled:
            signal.signal(signal.SIGALRM, lambda *_: self._cancel())
            signal.alarm(_INTERRUPT)

    def _sources(self, fragment: Fragment) -> list[CallId]:
        """Returns the calls that may have made the arguments of a call. Only the earliest one matters."""
        found = self._origins.of(fragment.arguments)
        sent = [it for it in found or () if it in self._ids] or list(islice(self._ids, 1))
        return [self._ids[min(sent, key=lambda it: it.position)]] if sent else []

    def _key(self, fragment: Fragment) -> str:
        """Returns the digest of a call's nodes. Building them would take a third of the time of each call."""
        shape = fragment.shape()
        if shape is None or shape not in self._keys:
            nodes = self._callees.nodes(fragment, set())
            self.transfers.refuse_own_paths(nodes)
            self._keys[shape] = fingerprints.of_json(nodes)
        return self._keys[shape]

    def _send_ready(self) -> None:
        while self._ready:
            call = self._ready.popleft()
            try:
                arguments = self._arguments(call.fragment)
            except Exception as error:
                call.pending.error = error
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
        recorded = journal.calls.get(call.fields["position"])
        if recorded and not recorded["fingerprint"].startswith(halves[0]):
            change = (
                "with other arguments" if recorded["place"] in pending.place else f"instead of that{recorded['place']}"
            )
            self.refuse(f"the function ran again, and made the call{pending.place} {change}; {_REMEDY}")
        if recorded is None and journal.cancelled_at is not None and call.fields["position"] < MAX_CALLS:
            return
        if recorded is None:
            if call.key not in journal.callees:
                nodes = self._callees.nodes(call.fragment, {name for steps in journal.steps for name in steps})
                callee = {"key": call.key, "nodes": nodes, "result": call.result.name}
                self._commit({"define": {"number": len(journal.steps), "callee": callee}})
            fingerprint = "".join(halves)
            recorded = {
                **call.fields,
                "fingerprint": fingerprint,
                "id": journal.id_for(journal.callees[call.key], fingerprint),
            }
            arguments = {name: self.transfers.store(name, value) for name, value in arguments.items()}
            start = {"number": len(journal.calls), "call": recorded, "arguments": arguments}
            # The answer then has the result of a short call.
            self._commit({"start": start}, 0.5 if pending.is_awaited and not self._ready else 0)
        id = self._ids[pending] = recorded["id"]
        self._active[id] = pending
        self._receive(id)

    def _commit(self, request: dict[str, Any], wait: float = 0) -> None:
        before = len(self._journal.calls) + len(self._journal.steps)
        self._exchange(request, wait)
        if len(self._journal.calls) + len(self._journal.steps) == before:
            # The run is being cancelled, and will kill this attempt.
            leave(1)

    def _exchange(self, request: dict[str, Any] | None, wait: float = 0) -> dict[str, int] | None:
        """Sends a request, and reads the journal to its end. Without news, returns the tasks by state."""
        while True:
            started = time.monotonic()
            page = self._link.ask(
                "exchange", {"request": request, "seen": self._journal.seen, "wait_ms": int(wait * 1000)}
            )
            self._waited += time.monotonic() - started if wait or request else 0
            if page["is_suspended"]:
                print("meson: the function frees its resources until its call has ended", file=sys.stderr)
                self.stop()
            undone = None if page.get("undone") is None else iter(page["undone"])
            for entry, result in page["entries"]:
                if ended := self._journal.add(entry, result, undone):
                    self._receive(ended)
            if self._journal.seen >= page["total"]:
                activity: dict[str, int] | None = page["activity"]
                return activity
            request, wait = None, 0

    def _receive(self, id: CallId) -> None:
        """Ends a call if the function has made it, and the journal has its result."""
        if id in self._active and id in self._journal.results:
            pending, result = self._active.pop(id), self._journal.results.pop(id)
            pending.outputs = result.get("outputs", {})
            pending.error = _exception(result["failure"]) if "failure" in result else None
            self._origins.add(pending)
            self._end(pending)

    def _end(self, pending: Pending) -> None:
        pending.has_ended = True
        for call in self._waiting.pop(pending, ()):
            call.missing -= 1
            if not call.missing:
                self._ready.append(call)

    def _wait(self, pending: Pending) -> None:
        if not pending.has_ended and self._journal.cancelled_at is not None and not self._is_cancelled:
            self._cancel()
        since = time.monotonic()
        while not pending.has_ended:
            tasks = self._exchange(None, 1 if time.monotonic() - since < 5 else 5)
            if tasks is None:
                since = time.monotonic()
            elif tasks["queued"] or not tasks["running"]:
                patience = _SLOWED if tasks["running"] else _BLOCKED if tasks["queued"] else _IDLE
                if time.monotonic() - since >= patience + 2 * (time.monotonic() - self._busy_since - self._waited):
                    until = None if self._waiting else self._ids[pending]
                    self._exchange({"suspend": {"seen": self._journal.seen, "until": until}})
            self._send_ready()

    def _cancel(self) -> NoReturn:
        """Raises `Cancelled` in the function. Its later calls have positions of their own."""
        signal.alarm(0)
        self._is_cancelled, self._position = True, MAX_CALLS
        self._waiting.clear()
        error = Cancelled("a user has cancelled the run")
        for call in self._calls:
            if not call.has_ended:
                call.has_ended, call.error = True, error
        raise error

    def _wait_for_all(self) -> None:
        if missed := [it for at, it in self._journal.calls.items() if self._position <= at < MAX_CALLS]:
            error = sys.exc_info()[1]
            end = "returned" if error is None else f"raised {error!r}"
            self.refuse(f"the function ran again, and {end} before the call{missed[0]['place']}; {_REMEDY}")
        super()._wait_for_all()

    def _decode(self, value: Any) -> Any:
        return self.transfers.read(value)

    def stop(self) -> NoReturn:
        """Ends an attempt that has no result. The run knows why."""
        writer.append(RESULT, None, 0, 0)
        leave(0)


def _exception(failure: dict[str, Any]) -> Exception:
    cause, (step, iteration) = failure["cause"], failure["step"] or ("", "")
    message = f"step {step} ({iteration}) failed: {failure['message']}" if step else failure["message"]
    raised = failures.read(cause["exception"]) if isinstance(cause, dict) else None
    if raised is None:
        error = {"timeout": StepTimeout, "out_of_memory": StepOutOfMemory}.get(str(cause), StepFailed)(message)
        if "exit_code" in failure:
            error.exit_code = failure["exit_code"]
        # Coordinators and executors of release 0.4 pass on only the message.
        elif status := re.match(r"exit status (\d+)", failure["message"]):
            error.exit_code = int(status[1])
        return error
    raised.__cause__ = StepFailed(message)
    return raised


def run(workflow: Workflow, positional: tuple[Any, ...], named: dict[str, Any]) -> NoReturn:
    """Runs an attempt, and writes its output."""
    # The next attempt continues the function, so a stop must not run its `finally` blocks.
    signal.signal(signal.SIGTERM, container.default_handler())
    # Only its own files travel to steps. A path elsewhere stays a path, whether it exists in a replay or not.
    tempfile.tempdir = tempfile.mkdtemp(dir=container.scratch())
    remote = Remote(workflow)
    try:
        result = remote.run(workflow.__wrapped__, positional, named, catalog.FOR_GRAPH not in os.environ)
    except Cancelled:
        remote._wait_for_all()
        remote.stop()
    writer.append(RESULT, remote.transfers.store(RESULT, result, is_output=True), 0, 0)
    sys.exit(0)
