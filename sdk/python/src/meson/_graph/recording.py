"""Calls the function of a workflow with placeholders, and returns the flow that it describes."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._runtime import PACKAGE
from .._runtime.functions import unwrapped
from .._shipping.returned import NAME
from .._shipping.targets import refuse_decorators_above
from .._values.uploads import Uploads
from . import catalog, dates, evidence, flow, parameters, returns
from .branches import Branches, add_choices
from .carry import Variables
from .checks import arguments, clocks, used_again
from .checks.watch import Watch
from .flow import Recorded
from .placeholders import Placeholder, at_line, refusal, user_line
from .programs import add_step, passing_step
from .rounds import add_round_steps
from .search import add_search

if TYPE_CHECKING:
    from .._entry.workflows import Workflow


class Recorder(flow.Recording):
    """A recording in which all blocks and searches can be used."""

    variables = Variables
    branches = Branches
    search = staticmethod(add_search)
    condition = staticmethod(dates.comparable)


def record(workflow: Workflow, declared: parameters.Parameters, uploads: Uploads) -> Recorded:
    inner = unwrapped(workflow.__wrapped__)[-1]
    clocks.check_defaults(inner.__code__, inner.__globals__)
    if workflow.is_dynamic:
        return catalog.record(workflow, declared, uploads)
    recorder = Recorder(workflow.__wrapped__, uploads, workflow.defaults)
    try:
        with recorder as root:
            result = _complete(recorder, _call(recorder, workflow.__wrapped__, [it for it, _ in declared]))
    finally:
        for undo in reversed(recorder.undo):
            undo()
    _follow_regions(root)
    return Recorded(workflow, declared, root, result)


def _call(recorder: Recorder, function: Any, declared: list[flow.Parameter]) -> object:
    given = {parameter.name: Placeholder(parameter) for parameter in declared}
    if unwrapped(function)[-1].__code__.co_filename.startswith(PACKAGE):
        return function(**given)
    for parameter in declared:
        parameter.annotation = returns.annotated(function, parameter.name)
    recorder.watch = Watch(recorder)
    return recorder.watch.run(function, given)


def _complete(recorder: Recorder, value: object) -> flow.Call | None:
    """Adds the steps of Meson, and runs the last checks. Returns the step with the value that the function returns."""
    root, result = recorder.blocks[0], None
    if value is not None:
        with at_line(recorder.watch.last_line if recorder.watch else None):
            result = passing_step(NAME, {NAME: value})
            flow.add(result)
    add_choices(root)
    add_round_steps(root)
    for check in recorder.at_end:
        check()
    if recorder.watch:
        arguments.check(root)
        used_again.mark(root)
        for call in flow.calls(root):
            if not call.is_program:
                refuse_decorators_above(call.step)
    return result


def _follow_regions(root: flow.Block) -> None:
    """Lets the steps that Meson adds leave a lost region, if a step of the user can."""
    calls = [part for part in flow.parts_in(root) if isinstance(part, flow.Call)]
    lists = [call.fields.get("regions", ()) for call in calls]
    regions = list(dict.fromkeys(region for it in lists if len(it) > 1 for region in it))
    for call in calls:
        if regions and call.is_passing:
            call.fields["regions"] = regions


def add_workflow(workflow: Any, params: dict[str, object], options: dict[str, Any]) -> Placeholder:
    """Adds a step that runs another workflow."""
    around = flow.recording()
    if isinstance(workflow, str):
        remedy = "use submit()" if around.is_dynamic else "use @workflow(dynamic=True)"
        raise MesonError(
            f"cannot run {workflow!r} by its name{user_line()}: only a dynamic workflow on a cluster finds registered "
            f"workflows; {remedy}, or pass a function with @workflow"
        )
    if not hasattr(workflow, "submit"):
        raise MesonError(f"cannot run {workflow!r} as a workflow{user_line()}; pass a function with @workflow")
    if workflow.__wrapped__ in around.workflows:
        raise refusal(f"the workflow {workflow.name} calls itself{user_line()}; use repeat()")
    declared, _ = parameters.of(workflow, {}, around.uploads)
    for parameter, fields in declared:
        value = params.get(parameter.name)
        if parameter.name in params:
            parameter.values = evidence.values_of(value)
        parameter.is_given = not isinstance(value, Placeholder) or evidence.is_complete(value)
        # Its values come from Python, and not from a command line.
        fields["type"] = "any"
    recorded = record(workflow, declared, around.uploads)
    inputs = {**{parameter.name: None for parameter, _ in declared if parameter.is_null}, **params}
    return add_run(recorded, inputs, [NAME] if recorded.result else [], options)


def add_run(recorded: Recorded, inputs: dict[str, object], outputs: list[str], options: dict[str, Any]) -> Placeholder:
    """Adds the step for a called workflow whose parameters and outputs are known."""
    own = {"name": re.sub(r"\W", "_", recorded.workflow.name), "retries": 0, "outputs": outputs}
    call = add_step("", "workflow", {**own, **options, "inputs": inputs})
    call.workflow = recorded
    return Placeholder(call)
