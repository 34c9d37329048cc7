"""Compiles a dynamic workflow: one step for its function, and a catalog of what that function may call.

Only the machine of the user can find the code, the packages and the cache key of a step. So each possible callee is
compiled as a step behind the function, and then moves from the definition to a file in the bundle.
"""

from __future__ import annotations

import hashlib
import json
import os
import pickle
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._runtime.functions import Function, unwrapped
from .._shipping import targets
from .._shipping.bundle import Bundle
from .._shipping.mentions import Mentions
from .._shipping.project import UNCACHED
from .._values import pickles
from .._values.uploads import Uploads
from . import flow, in_place, parameters
from .flow import Call, Recorded
from .options import missing_defaults
from .placeholders import Placeholder
from .steps import Step

if TYPE_CHECKING:
    from .._entry.workflows import Workflow

# The name and the kind of the step with the function.
FUNCTION, KIND = "workflow", "dynamic"
# The defaults of a workflow that its function needs too.
_SHARED = ("requirements", "lock", "same_packages", "image", "env", "region", "pool", "where", "files")
# The fields of a step that decide which packages are installed, and where.
_INSTALLATION = ("packages", "where", "regions", "pool", "owner")


def key_of(callee: Step[Any, Any] | Workflow) -> str:
    """Returns a name that a step or workflow has both here and on an agent. Empty: agents cannot import it."""
    if not isinstance(callee, Step):
        return f"workflow {callee.name} {callee.__wrapped__.__qualname__}"
    target = targets.locate(callee)
    if target is None:
        return ""
    module = pickles.NOTEBOOK if targets.is_notebook(target) else targets.module_of(target.names).name
    # An agent appends `_` to the name of a script that would hide another module.
    return f"{module.rstrip('_')}:{target.name}"


def record(workflow: Workflow, declared: parameters.Parameters, uploads: Uploads) -> Recorded:
    """Returns a flow with the step of the function."""
    given = {name: workflow.defaults[name] for name in _SHARED if name in workflow.defaults}
    # A process that crashes is replaced. An exception is final, because the next attempt would repeat it.
    given.update(name=FUNCTION, title=f"{workflow.__name__}()", kind=KIND, retries=5, unreachable="30s")
    own = workflow.of_function()
    given.update(own, files=[*given.get("files", ()), *own.get("files", ())])
    step: Step[Any, Any] = Step(workflow.decorated, given, {}, (unwrapped(workflow)[-1].__globals__,))
    resources = own.get("resources", {})
    if isinstance(resources, dict) and "cpus" not in resources:
        step.fields["resources"] = {**step.fields["resources"], "cpus": 0}
    is_in_graph = flow.is_open() and not flow.recording().is_dynamic
    step.fields["dynamic"] = {"for_graph": True} if is_in_graph else {}
    with flow.Recording(workflow.__wrapped__, uploads) as root:
        call = Call(step, {it.name: Placeholder(it) for it, _ in declared}, {"dynamic": True})
        call.run_dynamic = lambda values, world: {"result": workflow.call_locally(values, not is_in_graph, world)}
        flow.add(call)
    return Recorded(workflow, declared, root, call)


def add_callees(recorded: Recorded, uploads: Uploads, add_workflow: Callable[..., Any]) -> None:
    """Adds a step for each possible callee of the dynamic workflows in a flow."""
    workflow, function = recorded.workflow, recorded.result
    with flow.Recording(workflow.__wrapped__, uploads) as callees:
        if workflow.is_dynamic and function:
            flow.recording().is_dynamic = True
            mentions = Mentions(workflow.__wrapped__)
            for step in filter(key_of, mentions.steps):
                targets.refuse_decorators_above(step)
                defaults = missing_defaults(workflow.defaults, step._given)
                first = "value" if step.cached or defaults.get("cache") else UNCACHED
                step = step.with_options(**{**defaults, "cache": True})
                # With inputs, its cache key has the classes of passed values, and no parameters.
                flow.add(Call(step, dict.fromkeys([first, *Function("", step, {}).arguments])))
            steps = flow.calls(callees)
            for inner in mentions.workflows:
                if inner.__wrapped__ not in flow.recording().workflows:
                    add_workflow(inner, {}, {})
            _complete(function, steps, {*(it for script in mentions.scripts for it in script.files()), *mentions.files})
            recorded.flow.parts += callees.parts
        for call in flow.calls(recorded.flow):
            if call.workflow:
                add_callees(call.workflow, uploads, add_workflow)


def _complete(function: Call, steps: list[Call], files: set[str]) -> None:
    """Gives the function its scripts, and what it needs to import its steps and to follow them to another region."""
    folder = os.path.dirname(unwrapped(function.step)[-1].__code__.co_filename)
    function.step.files += [
        it
        for it in sorted(files)
        if it
        and any(Bundle(root).path_of(it) and os.path.exists(os.path.join(root, it)) for root in (folder, os.getcwd()))
    ]
    packages = {it.step.packages for it in steps if it.step.packages}
    images = {it.fields["image"] for it in steps if "image" in it.fields}
    if function.step.packages is None and "image" not in function.fields:
        if len(packages) == 1:
            function.step.packages = packages.pop()
        elif len(images) == 1 and "image" not in function.step._given:
            function.fields["image"] = images.pop()
    lists = [it.fields.get("regions", ()) for it in steps]
    if regions := list(dict.fromkeys(region for it in lists if len(it) > 1 for region in it)):
        function.fields.setdefault("regions", regions)


def take_out(recorded: Recorded, definition: dict[str, Any], bundle: Bundle) -> None:
    """Moves the steps of `add_callees` from a complete definition to its catalogs."""
    nodes, calls = definition["nodes"], flow.calls(recorded.flow)
    numbers = {node["kind"]["step"]["name"]: number for number, node in enumerate(nodes) if "step" in node["kind"]}
    steps = {call: nodes[numbers[call.name]]["kind"]["step"] for call in calls if call.name in numbers}
    for call, step in steps.items():
        if call.workflow:
            take_out(call.workflow, step["kind"]["workflow"]["definition"], bundle)
    if not (recorded.workflow.is_dynamic and recorded.result):
        return
    number, function = numbers[recorded.result.name], steps[recorded.result]
    text = json.dumps(
        {
            "callees": {
                key_of(call.workflow.workflow if call.workflow else call.step): steps[call] for call in calls[1:]
            },
            "format": definition["format"],
            "folder": os.getcwd(),
            "place": in_place.folder_at(bundle.root),
            "names": [name for name, position in numbers.items() if position <= number],
            "files": {path: bundle.digest(path) for path in sorted(bundle.files)},
            "defaults": pickles.to_text(pickle.dumps(recorded.workflow.defaults, 4)),
        }
    )
    file = f".meson-calls/{hashlib.sha256(text.encode()).hexdigest()[:16]}.json"
    bundle.put(file, text.encode(), "the list of steps")
    needs = [{name: it[name] for name in _INSTALLATION if name in it} for it in steps.values() if "packages" in it]
    function["dynamic"].update(catalog=file, files=sorted(set(re.findall("sha256:[0-9a-f]{64}", text))))
    function["dynamic"]["installations"] = [it for at, it in enumerate(needs) if it not in needs[:at]]
    around = {"parent": nodes[number]["parent"], "kind": {"parallel": {"branches": [number + 1], "join": "all"}}}
    nodes[number:] = [around, {"parent": number, "kind": {"step": function}}]
    if number:
        nodes[0]["kind"]["sequence"] = [it for it in nodes[0]["kind"]["sequence"] if it <= number]
