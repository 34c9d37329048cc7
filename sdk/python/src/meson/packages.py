"""The arguments `requirements` and `lock` of `@step`: steps before the flow install the packages.

The language does the same in crates/dsl/src/builtins/environments.rs. Both use equal ids, so that a workflow in Python and one
in the language share their packages. `_shipping/local_packages.py` completes the ids with the content of the files.
"""

from __future__ import annotations

import hashlib
import json
import os

from . import MesonError
from ._shipping import installed
from .flow import Block, Call, Parallel, calls
from .bundle import SAME_PACKAGES
from .options import auto
from .placeholders import Placeholder, text
from .steps import Step

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .bundle import Bundle

# The input of steps that use packages. The executor adds it to their environment.
_INPUT = "python_environment"
# The artifact with the packages.
_ARTIFACT = "environment"
# The fields that decide on which agents a step can run.
_PLACE = ("where", "regions", "pool", "owner")
_RESOURCES = auto(cpus=1, mem="1g", max_mem="8g")


def python_environment() -> None:
    """Stands for the program `environment.py`, which runs as a step."""


def install(flow: Block, bundle: Bundle) -> Block:
    """Returns the flow with two steps at its beginning for each set of packages: one finds the interpreter, one installs."""
    pairs: dict[str, tuple[Call, Call]] = {}
    for call in calls(flow):
        if call.step.packages is not None:
            argument, path = call.step.packages
            file = _add(bundle, path, f"{argument} = {path!r} of step {call.step.name}{call.place}")
            place: dict[str, Any] = {name: call.fields[name] for name in _PLACE if name in call.fields}
            id = f"python-{_digest(_program(file), argument, file, place)[:32]}"
            if id not in pairs:
                pairs[id] = _steps(argument, file, id, place)
            call.arguments[_INPUT] = Placeholder(pairs[id][1], (_ARTIFACT,))
    if not pairs:
        return flow
    probes, installers, everything = Parallel("all"), Parallel("all"), Block()
    probes.parts, installers.parts = map(list, zip(*pairs.values()))
    everything.parts = [probes, installers, *flow.parts]
    return everything


def _program(file: str) -> str:
    """Returns the installer. A change of its text installs all environments again, with the newest versions."""
    name = "_shipping/interpreter.py" if file == SAME_PACKAGES else "environment.py"
    with open(os.path.join(os.path.dirname(__file__), name), encoding="utf-8") as opened:
        return opened.read()


def _steps(argument: str, file: str, id: str, place: dict[str, Any]) -> tuple[Call, Call]:
    """Returns both steps, for an agent where the user of the packages can run too."""

    def call(action: str, given: dict[str, Any], **fields: object) -> Call:
        step = Step(python_environment, {**given, "retries": 1}, {})
        argv = ["python3", "-I", "-c", _program(file).replace("${{", "$${{"), action, file]
        step.fields.update(place, kind={"command": {"argv": argv}}, **fields)
        step.outputs = step.outputs or (_ARTIFACT,)
        return Call(step, {})

    options = {"name": "python_for_packages", "title": f"Python version for {file}", "outputs": ["version"]}
    probe = call("version", {**options, "resources": {}})
    artifact = {"name": _ARTIFACT, "id": text(f"{id}-", Placeholder(probe)), "shared": True}
    return probe, call(argument, {"title": f"Python packages of {file}", "resources": _RESOURCES}, produces=[artifact])


def _digest(program: str, argument: str, file: str, place: dict[str, Any]) -> str:
    places = [place.get("where"), place.get("regions", []), place.get("pool", ""), place.get("owner", "")]
    text = json.dumps(places, ensure_ascii=False, separators=(",", ":"))
    return hashlib.sha256(f"{program}\n{argument} {file}\n{text}".encode()).hexdigest()


def _add(bundle: Bundle, file: str, what: str) -> str:
    if file == SAME_PACKAGES:
        installed.reserve(bundle)
        return file
    paths = bundle.add(file, what)
    if paths != [bundle.path_of(file)]:
        raise MesonError(f"cannot use {what}: it is a folder; name the file in it")
    return paths[0]
