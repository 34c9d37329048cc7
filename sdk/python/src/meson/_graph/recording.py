"""Calls the function of a workflow with placeholders, and returns the flow that it describes."""

from __future__ import annotations

import dis
import os
import re
from typing import TYPE_CHECKING, Any

from .. import MesonError, flow
from .._runtime.functions import unwrapped
from .._values.uploads import Uploads
from ..flow import Recorded
from ..placeholders import Placeholder, user_line
from ..returned import NAME
from . import parameters
from .branches import Branches, add_choices
from .carry import Variables
from .programs import add_step, passing_step
from .search import add_search

if TYPE_CHECKING:
    from ..workflows import Workflow


class Recorder(flow.Recording):
    """A recording in which all blocks and searches can be used."""

    variables = Variables
    branches = Branches
    search = staticmethod(add_search)


def record(workflow: Workflow, declared: parameters.Parameters, uploads: Uploads) -> Recorded:
    _refuse_is_none(workflow, {parameter.name for parameter, _ in declared if parameter.may_be_null})
    with Recorder(workflow.__wrapped__, uploads, workflow.defaults) as root:
        value = workflow.__wrapped__(**{parameter.name: Placeholder(parameter) for parameter, _ in declared})
        result = None
        if value is not None:
            result = passing_step(NAME, {NAME: value})
            flow.add(result)
        add_choices(root)
    _follow_regions(root)
    return Recorded(workflow, declared, root, result)


def _follow_regions(root: flow.Block) -> None:
    """Lets the steps that Meson adds leave a lost region, if a step of the user can."""
    calls = [part for part in flow.parts_in(root) if isinstance(part, flow.Call)]
    lists = [call.fields.get("regions", ()) for call in calls]
    regions = list(dict.fromkeys(region for it in lists if len(it) > 1 for region in it))
    for call in calls:
        if regions and call.is_passing:
            call.fields["regions"] = regions


def _refuse_is_none(workflow: Workflow, names: set[str]) -> None:
    """Refuses `limit is None` for these parameters. A placeholder cannot answer this, nor notice it."""
    code = unwrapped(workflow.__wrapped__)[-1].__code__
    steps = list(dis.get_instructions(code)) if names else []
    for first, second, third in zip(steps, steps[1:], steps[2:]):
        name = first.argval[-1] if isinstance(first.argval, tuple) and first.argval else first.argval
        if not (isinstance(name, str) and name in names and re.search("FAST|DEREF", first.opname)):
            continue
        if first.opname.startswith("STORE"):
            names = names - {name}
        elif second.opname.endswith("_NONE") or (second.argrepr == "None" and third.opname == "IS_OP"):
            line = [line for offset, line in dis.findlinestarts(code) if offset <= first.offset][-1]
            raise MesonError(
                f"cannot use `{name} is None` in {os.path.basename(code.co_filename)}:{line}: the parameter is only "
                f"known while the workflow runs; write `with when({name} == None):`, or decide in a step"
            )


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
