"""`alias` and `promote`: steps that read and move an alias like `model@champion`."""

from __future__ import annotations

import re
from typing import Any

from . import MesonError
from .encoding import PART, is_file
from .flow import Call
from .placeholders import Placeholder, user_line
from .programs import add_step
from .uploads import Uploads

_NAME = r"[A-Za-z_][A-Za-z0-9_-]{0,63}"
# The versions that local runs of this process have promoted, by alias. They do not see those of a cluster.
_local: dict[str, list[dict[str, Any]]] = {}


def alias(alias: str, *, name: str | None = None, title: str | None = None) -> Any:
    """Returns the version that an alias like `model@champion` names in this run, or None if it is not set."""
    call = _add("alias", alias, {"outputs": ["artifact", "id"], "name": name, "title": title})
    call.run_locally = lambda *_: _local.get(alias, [{"artifact": None, "id": None}])[-1]
    return Placeholder(call)["artifact"]


def promote(file: object, alias: str, *, name: str | None = None, title: str | None = None) -> Any:
    """Lets an alias name a file, an array or an object that a step has returned. Returns the id of this version."""

    def run_locally(inputs: dict[str, Any], _: Uploads) -> dict[str, Any]:
        if not is_file(inputs["of"]) or PART in inputs["of"]:
            raise MesonError(
                "cannot set the alias: the value is not one stored file or folder; return the model from its step as a "
                "path, an array or an object"
            )
        versions = _local.setdefault(alias, [])
        versions.append({"artifact": inputs["of"], "id": f"local-{len(versions) + 1}"})
        return {"id": versions[-1]["id"]}

    call = _add("promote", alias, {"outputs": ["id"], "inputs": {"of": file}, "name": name, "title": title})
    call.run_locally = run_locally
    return Placeholder(call)


def _add(function: str, alias: object, options: dict[str, Any]) -> Call:
    if not isinstance(alias, str) or not re.fullmatch(f"{_NAME}@{_NAME}", alias):
        raise MesonError(
            f"cannot call {function}(){user_line()}: {alias!r} is not an alias; write the name of an artifact, @ and a "
            "name, like model@champion"
        )
    return add_step("", {"builtin": {function: alias}}, {**options, "retries": 0}, function)
