"""`alias` and `promote`: steps that read and move an alias like `model@champion`."""

from __future__ import annotations

import re
from typing import Any

from .. import MesonError, flow
from .._runtime.context import adds_steps
from .._values.uploads import Uploads
from ..flow import Call
from ..placeholders import Placeholder, user_line
from ..returned import AS_FILE, NAME, NOTHING_TO_PROMOTE
from .programs import add_step, passing_step

_NAME = r"[A-Za-z_][A-Za-z0-9_-]{0,63}"
# The versions that local runs of this process have promoted, by alias. They do not see those of a cluster.
_local: dict[str, list[dict[str, Any]]] = {}


@adds_steps
def alias(alias: str, *, name: str | None = None, title: str | None = None) -> Any:
    """Returns the version that an alias like `model@champion` names in this run, or None if it is not set."""
    _check("alias", alias)
    call = _add("alias", alias, {"outputs": ["artifact", "id"], "name": name, "title": title})
    call.run_locally = lambda *_: _local.get(alias, [{"artifact": None, "id": None}])[-1]
    return Placeholder(call)["artifact"]


@adds_steps
def promote(file: object, alias: str, *, name: str | None = None, title: str | None = None) -> Any:
    """Lets an alias name a result of a step, like a model or a path. Returns the id of this version."""

    def run_locally(inputs: dict[str, Any], _: Uploads) -> dict[str, Any]:
        if inputs["of"] is None:
            raise MesonError(NOTHING_TO_PROMOTE)
        versions = _local.setdefault(alias, [])
        versions.append({"artifact": inputs["of"], "id": f"local-{len(versions) + 1}"})
        return {"id": versions[-1]["id"]}

    _check("promote", alias)
    with flow.sequence():
        # A version is one file or folder, but an object can be JSON with several files.
        stored = passing_step("store_version", {NAME: file, AS_FILE: True}, "store")
        flow.add(stored)
        inputs = {"of": Placeholder(stored)}
        call = _add("promote", alias, {"outputs": ["id"], "inputs": inputs, "name": name, "title": title})
    call.run_locally = run_locally
    return Placeholder(call)


def _check(function: str, alias: object) -> None:
    if not isinstance(alias, str) or not re.fullmatch(f"{_NAME}@{_NAME}", alias):
        raise MesonError(
            f"cannot call {function}(){user_line()}: {alias!r} is not an alias; write the name of an artifact, @ and a "
            "name, like model@champion"
        )


def _add(function: str, alias: str, options: dict[str, Any]) -> Call:
    return add_step("", {"builtin": {function: alias}}, {**options, "retries": 0}, function)
