"""The arguments `requirements` and `lock` of `@step`: a step before the flow installs the packages.

The language does the same in crates/dsl/src/builtins/environments.rs. Both use equal ids, so that a workflow in Python and one
in the language share their packages.
"""

from __future__ import annotations

import hashlib
import json
import os
import re

from .flow import Block, Call, Parallel, calls
from .options import auto
from .placeholders import Placeholder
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
# A line of a requirements file that includes another file.
_INCLUDED = re.compile(r"\s*(?:--requirement|--constraint|-r|-c)[=\s]*(\S.*?)\s*(?: #.*)?$", re.MULTILINE)


def python_environment() -> None:
    """Stands for the program `environment.py`, which runs as a step."""


def install(flow: Block, bundle: Bundle) -> Block:
    """Returns the flow with a step at its beginning for each set of packages."""
    installers: dict[str, Call] = {}
    for call in calls(flow):
        if call.step.packages is not None:
            argument, path = call.step.packages
            file = bundle.add(path, f"{argument} = {path!r} of step {call.step.name}")
            step = _installer(argument, file, _content(argument, file, bundle), call.step)
            installer = installers.setdefault(step.fields["produces"][0]["id"], Call(step, {}))
            call.arguments[_INPUT] = Placeholder(installer, (_ARTIFACT,))
    if not installers:
        return flow
    first, everything = Parallel("all"), Block()
    first.parts = [*installers.values()]
    everything.parts = [first, *flow.parts]
    return everything


def _installer(argument: str, file: str, content: str, user: Step[Any, Any]) -> Step[Any, Any]:
    """Returns the step that installs packages, on an agent where their user can run too."""
    with open(os.path.join(os.path.dirname(__file__), "environment.py"), encoding="utf-8") as opened:
        program = opened.read()
    place: dict[str, Any] = {name: user.fields[name] for name in _PLACE if name in user.fields}
    id = f"python-{_digest(program, argument, file, content, place)[:32]}"
    title = f"Python packages of {file}"
    step = Step(python_environment, {"title": title, "retries": 1, "resources": _RESOURCES}, {})
    argv = ["python3", "-I", "-c", program.replace("${{", "$${{"), argument, file]
    step.fields.update(place, kind={"command": {"argv": argv}}, produces=[{"name": _ARTIFACT, "id": id, "shared": True}])
    step.outputs = (_ARTIFACT,)
    return step


def _digest(program: str, argument: str, file: str, content: str, place: dict[str, Any]) -> str:
    places = [place.get("where"), place.get("regions", []), place.get("pool", ""), place.get("owner", "")]
    text = json.dumps(places, ensure_ascii=False, separators=(",", ":"))
    return hashlib.sha256(f"{program}\n{argument} {file}\n{text}\n{content}".encode()).hexdigest()


def _content(argument: str, file: str, bundle: Bundle) -> str:
    """Returns everything that decides which packages are installed."""
    content = bundle.read(file)
    if argument == "lock":
        project = bundle.add(_beside(file, "pyproject.toml"), f"the project of {file}")
        return content + bundle.read(project)
    seen, left = [file], _included(file, content)
    while left:
        following = left.pop()
        if following not in seen:
            text = bundle.read(bundle.add(following, f"a file that {file} includes"))
            left += _included(following, text)
            content += f"\n{following}\n{text}"
            seen.append(following)
    return content


def _included(file: str, text: str) -> list[str]:
    return [_beside(file, name) for name in _INCLUDED.findall(text) if "://" not in name]


def _beside(file: str, other: str) -> str:
    return os.path.normpath(os.path.join(os.path.dirname(file), other)).replace(os.sep, "/")
