"""`alias` and `promote`: steps that read and move an alias like `model@champion`."""

from __future__ import annotations

import os
from typing import Any

from .. import MesonError
from .._runtime.context import adds_steps
from .._shipping.returned import AS_FILE, NAME, check_alias
from . import flow
from .flow import Call
from .placeholders import Placeholder, user_line
from .programs import add_step, passing_step


@adds_steps
def alias(alias: str, *, name: str | None = None, title: str | None = None, owner: str | None = None) -> Any:
    """Returns the version that an alias like `model@champion` names in this run, or None if it is not set.

    Outside of workflows, it loads the version, and raises `MesonError` if the alias is not set. Only there can `owner`
    select another owner than those of the token.
    """
    check_alias("alias", alias, user_line())
    if not flow.is_open():
        from .._client.aliases import load

        if "MESON_TASK" in os.environ:
            raise MesonError(f"cannot load {alias} in a step{user_line()}; call alias() in the workflow, and pass it")
        return load(alias, owner)
    if owner is not None:
        raise MesonError(f"cannot call alias(){user_line()}: a run reads the aliases of its own owner; remove `owner`")
    call = _add("alias", alias, {"outputs": ["artifact", "id"], "name": name, "title": title})
    return Placeholder(call)["artifact"]


@adds_steps
def promote(file: object, alias: str, *, name: str | None = None, title: str | None = None) -> Any:
    """Lets an alias name a result of a step, like a model or a path. Returns the id of this version."""
    check_alias("promote", alias, user_line())
    if not flow.is_open():
        raise MesonError(f"cannot call promote(){user_line()} outside of a workflow; write run.promote({alias!r})")
    with flow.sequence():
        # A version is one file or folder, but an object can be JSON with several files.
        stored = passing_step("store_version", {NAME: file, AS_FILE: True}, "store")
        flow.add(stored)
        inputs = {"of": Placeholder(stored)}
        call = _add("promote", alias, {"outputs": ["id"], "inputs": inputs, "name": name, "title": title})
    return Placeholder(call)


def _add(function: str, alias: str, options: dict[str, Any]) -> Call:
    return add_step("", {"builtin": {function: alias}}, {**options, "retries": 0}, function)
