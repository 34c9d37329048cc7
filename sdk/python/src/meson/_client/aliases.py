"""Reads and moves aliases outside of workflows."""

from __future__ import annotations

import os
import shutil
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._shipping import versions
from .._shipping.project import command_of, steps_of
from .._shipping.returned import NAME, NOTHING_TO_PROMOTE, check_alias, whole
from .._values.forms import JSON, PICKLE, place_as_file
from .._values.uploads import Uploads
from .client import ApiError, Client, path
from .files import _downloaded, _unpack, read_output
from .whose import is_own

if TYPE_CHECKING:
    from .._schema import ArtifactView, IterationView, RunDetail, StepView


def load(alias: str, owner: str | None) -> Any:
    """Returns the value of the version that an alias names."""
    client = Client()
    client.start_if_needed()
    name, _, label = alias.partition("@")
    not_set = MesonError(f"cannot load {alias}: this alias is not set; `mesonctl alias` lists all")
    query = {} if owner is None else {"owner": owner}
    try:
        version: ArtifactView = client.get(path("artifacts", name, f"@{label}"), query)
    except ApiError as error:
        if error.code == "several_owners":
            hint = "in Python, pass `owner=` with one that you trust, because loading can run their code"
            raise ApiError(error.status, error.code, f"{error}; {hint}") from None
        if error.code != "artifact_not_found":
            raise
        raise not_set from None
    # The route also shows the aliases of other owners.
    if owner is None and not is_own(client, version["owner"]):
        raise MesonError(
            f"cannot load {alias}: only another owner has this alias, and loading it can run their code; if you trust "
            f"them, pass owner={version['owner']!r}"
        )
    # Without the alias, the route returns an artifact that has this id.
    if version["id"] == f"@{label}" and not any(
        (it["alias"], it["owner"]) == (alias, version["owner"]) for it in client.get("/v1/aliases")
    ):
        raise not_set
    return read_output(client, {"$artifact": {**version, "name": version["file"]}})


def promote(
    client: Client, id: str, alias: str, step: str | None, output: str | None, iteration: str | None
) -> tuple[str, bool]:
    """Lets the alias name the version that a run has promoted, or else makes one of an output.

    Returns the id of the version, and whether the run has promoted it.
    """
    check_alias("promote", alias)
    run: RunDetail = client.get(path("runs", id))
    if (step, output, iteration) == (None, None, None):
        try:
            return client.put(path("aliases", alias), {"id": run["id"], "owner": run["owner"]})["id"], True
        except ApiError as error:
            if error.code != "artifact_not_found":
                raise
    task, value = _output(client, run, step, output, iteration)
    if value is None:
        raise MesonError(NOTHING_TO_PROMOTE)
    stored = value.get("$artifact") if isinstance(value, dict) and len(value) == 1 else None
    if stored is None or _may_have_objects(stored, client, run):
        stored = _upload(client, run, value)
    version, owner = f"{run['id']}-{stored['digest'].partition(':')[2][:8]}", run["owner"]
    content = {"digest": stored["digest"], "directory": stored.get("directory", False), "file": stored["name"]}
    client.put(path("artifacts", alias.partition("@")[0], version), {**content, "owner": owner, "task": task})
    client.put(path("aliases", alias), {"id": version, "owner": owner})
    return version, False


def _output(
    client: Client, run: RunDetail, step: str | None, output: str | None, iteration: str | None
) -> tuple[str, Any]:
    """Returns the task that has written an output, and its JSON."""
    cannot = f"cannot promote a result of run {run['id']}"
    steps = {it["name"]: it for it in run["steps"]}
    is_chosen = step is not None
    step = step if is_chosen else _main_step(run["steps"])
    if step is None or step not in steps:
        problem = "its workflow returns nothing" if step is None else f"it has no step {step!r}"
        raise MesonError(f"{cannot}: {problem}; set `step` to one of {', '.join(steps)}")
    view: StepView | IterationView = steps[step]
    if steps[step]["iterations"] or steps[step]["round"] or iteration is not None:
        items = client.list(path("runs", run["id"], "steps", step, "iterations"))
        found: list[IterationView] = [it for it in items if iteration in (None, it["iteration"])]
        if len(found) != 1:
            problem = f"{len(found)} iterations" if iteration is None else f"no iteration {iteration}"
            raise MesonError(f"{cannot}: step {step} has {problem}; choose one with `iteration`, counted from 0")
        view = found[0]
    outputs = {name: value for name, value in view["outputs"].items() if not name.startswith("$")}
    if not outputs:
        raise MesonError(f"{cannot}: step {step} has no outputs, and its state is {view['state']}")
    if not is_chosen and view["state"] in ("failed", "timed_out", "killed"):
        raise MesonError(f"{cannot}: step {step} has not succeeded; to take its files anyway, set `step` to {step}")
    usual = "files" if steps[step].get("program") == "best_trial" and NAME not in outputs else NAME
    output = output or (next(iter(outputs)) if len(outputs) == 1 else usual)
    if output not in outputs:
        raise MesonError(f"{cannot}: step {step} has no output {output!r}; set `output` to one of {', '.join(outputs)}")
    task = [run["id"], step, str(view.get("iteration", "")), str(view["attempts"] or 1)]
    return ".".join(filter(None, task)), outputs[output]


def _main_step(steps: list[StepView]) -> str | None:
    """Returns the step with the result of a run: the returned value, the only step, or the best trial of a search."""
    returning = [it for it in steps if it.get("program") in ("return", "dynamic")]
    own = [it for it in steps if it.get("program") not in ("store", "promote", "install")]
    is_single = len(own) == 1 or (len(own) == 2 and own[1].get("program") == "best_trial")
    found = returning or (own[-1:] if is_single else [])
    return found[0]["name"] if found else None


def _may_have_objects(stored: dict[str, Any], client: Client, run: RunDetail) -> bool:
    """Returns false for a plain file or folder, which becomes a version without a download."""
    if "/" in stored["name"] or stored["name"].endswith((".value", f".{JSON}", f".{PICKLE}")):
        return True
    # An artifact in `produces` has no ending. Its folder can contain a value.
    nodes = client.get(path("runs", run["id"], "definition"))["nodes"] if stored.get("directory") else []
    return any(node["kind"].get("step", {}).get("produces") for node in nodes)


def _words(command: dict[str, Any]) -> list[str]:
    """Returns the words of a command that can name a Python file."""
    return [command.get("function", {}).get("target", ""), *command.get("script", command).get("argv", ())]


def _upload(client: Client, run: RunDetail, value: object) -> dict[str, Any]:
    """Stores a value with the code that its run had, in the regions of that run."""
    # The run must not choose a file of this machine.
    if place_as_file(value) is not value:
        raise MesonError(
            "cannot promote the result: it is the path in a parameter, whose content Meson has not stored; call "
            "meson.promote() in the workflow, or return a new Path from the step"
        )
    uploads = Uploads()
    root = uploads.new_path("bundle")
    if bundle := run.get("bundle"):
        packed = os.path.join(os.path.dirname(root), "bundle.tar")
        with client.open("GET", path("bundles", bundle), {"run": run["id"]}) as source, open(packed, "wb") as to:
            shutil.copyfileobj(source, to)
        _unpack(packed, root)
    value = whole(_downloaded(client, value), uploads.new_path)
    definition = client.get(path("runs", run["id"], "definition"), {"format": 2})
    # In a workflow file, a step imports from the folder of its own file.
    files = [word.partition(":")[0] for step in steps_of(definition) for word in _words(command_of(step))]
    folders = sorted({os.path.dirname(it) for it in files if it.endswith(".py")})
    stored: dict[str, Any] = uploads.refer(versions.store(NAME, value, root, uploads.new_path, folders))["$artifact"]
    place = {"region": definition.get("region", ""), "residency": ",".join(definition.get("residency", ()))}
    for digest, file in uploads.used_by(stored).items():
        client.put_file(digest, file, run["owner"], **{name: it for name, it in place.items() if it})
    return stored
