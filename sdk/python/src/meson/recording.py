"""Calls the function of a workflow with placeholders, and returns the flow that it describes."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from . import MesonError, flow, parameters
from .flow import Recorded
from .placeholders import Placeholder, user_line
from .programs import add_step
from .returned import NAME
from .uploads import Uploads

if TYPE_CHECKING:
    from .workflows import Workflow


def record(workflow: Workflow, declared: parameters.Parameters, uploads: Uploads) -> Recorded:
    with flow.Recording(workflow.__wrapped__, uploads) as root:
        value = workflow.__wrapped__(**{parameter.name: Placeholder(parameter) for parameter, _ in declared})
        result = None
        if value is not None:
            kind = {"command": {"argv": ["python3", "-m", "meson.returned"]}}
            result = add_step("return", kind, {"name": NAME, "outputs": [NAME], "inputs": {NAME: value}})
    return Recorded(workflow, declared, root, result)


def add_workflow(workflow: Any, params: dict[str, object], options: dict[str, Any]) -> Placeholder:
    """Adds a step that runs another workflow."""
    around = flow.recording()
    if not hasattr(workflow, "submit"):
        raise MesonError(f"cannot run {workflow!r} as a workflow{user_line()}; pass a function with @workflow")
    if workflow.__wrapped__ in around.workflows:
        raise MesonError(f"the workflow {workflow.name} calls itself{user_line()}; use repeat()")
    declared, _ = parameters.of(workflow, {}, around.uploads)
    for _, fields in declared:
        # Its values come from Python, and not from a command line.
        fields["type"] = "any"
    recorded = record(workflow, declared, around.uploads)
    inputs = {**{parameter.name: None for parameter, _ in declared if parameter.is_null}, **params}
    own = {"name": re.sub(r"\W", "_", workflow.name), "retries": 0, "outputs": [NAME] if recorded.result else []}
    call = add_step("", "workflow", {**own, **options, "inputs": inputs})
    call.workflow = recorded
    return Placeholder(call)
