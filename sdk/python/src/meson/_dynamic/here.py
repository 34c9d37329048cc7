"""Runs a dynamic workflow in this process, for `local()`. Each call runs at once, also that of a future."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, NoReturn

from .. import MesonError, flow, local
from .._graph import parameters
from .._graph.recording import add_workflow
from .._runtime import context
from .._runtime.failures import StepFailed
from .._runtime.functions import Function
from .._values.encoding import decode
from .._values.uploads import Uploads
from ..placeholders import RUN_ID, SCHEDULED
from ..results import StepResult
from .caller import Caller
from .fragments import ARGUMENTS, Fragment
from .futures import Pending

if TYPE_CHECKING:
    from ..results import Row
    from ..workflows import Workflow


class _Refused(BaseException):
    """Leaves the workflow function."""


class Here(Caller):
    def __init__(self, workflow: Workflow) -> None:
        super().__init__(workflow.defaults, Uploads())
        self._workflow = workflow
        self._local = local._Local(self._files)
        self._known = dict(self._local._run)
        self.run_id, self.scheduled_at = self._known[RUN_ID], decode(self._known[SCHEDULED])
        self.folder = os.getcwd()
        self._refusal = ""
        # By the name of the step.
        self.rows: dict[str, list[Row]] = {}

    def result(self, values: dict[str, Any], is_exact: bool = True) -> Any:
        """Runs the workflow. Its parameters and its result are JSON."""
        self._known.update({flow.Parameter(name, "any", False): value for name, value in values.items()})
        positional, named = Function(self._workflow.name, self._workflow, {"value": True}).read(values)
        try:
            return self.run(self._workflow.__wrapped__, tuple(positional), named, is_exact)
        finally:
            if not self._files.is_empty():
                local._files.append(self._files)
            if self._refusal:
                raise MesonError(self._refusal) from None

    def refuse(self, message: str) -> NoReturn:
        self._refusal = self._refusal or message
        raise _Refused(message)

    def _submit(self, fragment: Fragment, result: flow.Call, pending: Pending) -> None:
        if self._refusal:
            self.refuse(self._refusal)
        try:
            local._refuse_programs(flow.Recorded(self._workflow, [], fragment.flow, None))
        except MesonError as error:
            self.refuse(str(error))
        context.callers[self._thread[1]] = None
        known = dict(self._known)
        try:
            known[ARGUMENTS] = self._arguments(fragment)
            self._local.run(fragment.flow, known)
            pending.outputs = known[result]
        except Exception as error:
            pending.error = error
            if ARGUMENTS in known and (result.workflow or isinstance(error.__cause__, SystemExit)):
                pending.error = StepFailed(f"step {result.name} failed: {type(error).__name__}: {error}")
                pending.error.__cause__ = error
                if isinstance(error.__cause__, SystemExit) and not result.workflow:
                    pending.error.exit_code = code if isinstance(code := error.__cause__.code, int) else 1
        finally:
            context.callers[self._thread[1]] = self
        pending.has_ended = True
        for call in fragment.calls:
            for row in self._local.rows.pop(call, []):
                row["items"] = row["items"] or known[ARGUMENTS]
                self.rows.setdefault(call.name, []).append(row)

    def _wait(self, pending: Pending) -> None:
        """Returns at once, because `_submit` has run the call."""

    def _decode(self, value: Any) -> Any:
        return decode(self._local._copied(value))

    def _add_workflow(self, workflow: Workflow | str, params: dict[str, object], options: dict[str, Any]) -> Any:
        return add_workflow(workflow, params, options)


def run(workflow: Workflow, given: dict[str, object]) -> local.LocalRun:
    here = Here(workflow)
    declared, values = parameters.of(workflow, given, here._files)
    result = here.result({it.name: value for it, value in parameters.bound(workflow.name, declared, values).items()})
    steps = {
        name: StepResult(name, rows[-1]["state"], True, rows, decode, local._logged) for name, rows in here.rows.items()
    }
    return local.LocalRun(steps, result)
