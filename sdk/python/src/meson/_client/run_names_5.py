"""Resolves names for coordinators of release 0.5, which lack the route. A client meets them during an upgrade."""

from __future__ import annotations

import json
import re

from .. import MesonError
from ..client import ApiError, Client, path
from .whose import is_own

# A generated id has at least this many characters after the name of its workflow.
_GENERATED = 12
# A short id has at least this many of them.
_SHORTEST = 4
# Runs that the error about an ambiguous id names.
_NAMED = 5


def resolve(client: Client, name: str, only: str = "") -> str:
    """Returns the full id. A run with exactly this id comes first, unless it has another owner: users choose ids.

    `only` limits `last` to a workflow.
    """
    if "@" in name:
        return _of_alias(client, name)
    workflow, _, end = name.rpartition("-")
    if len(end) < _SHORTEST or (workflow and len(end) >= _GENERATED) or not re.fullmatch("[A-Za-z0-9_-]+", name):
        return name
    foreign = []
    try:
        if is_own(client, client.get(path("runs", name))["owner"]):
            return name
        foreign.append(name)
    except ApiError as error:
        if error.status != 404:
            raise
    if name == "last":
        return _last(client, only)
    pattern = f"{'^' if workflow else '-'}{name}[^-]{{{max(0, _GENERATED - len(end))},}}$"
    found = _ids(client, f"id.contains('{name}') && id.matches('{pattern}')", _NAMED) + foreign
    if len(found) > 1:
        raise MesonError(f"cannot choose a run: {name} is short for {', '.join(found)}; use more characters")
    # The next request reports a missing run.
    return found[0] if found else name


def _of_alias(client: Client, alias: str) -> str:
    """Returns the run that has produced the version of an alias."""
    artifact, _, label = alias.partition("@")
    version = client.get(path("artifacts", artifact, f"@{label}"))
    if version["run"] == version["step"] == "upload":
        problem = "its version is an upload; use the id of a run"
    elif not is_own(client, version["owner"]):
        problem = f"only another owner has this alias; if you mean that one, use the id {version['run']}"
    else:
        return str(version["run"])
    raise MesonError(f"cannot find the run of {alias}: {problem}")


def _last(client: Client, workflow: str) -> str:
    token = client.get(path("session"))["name"] or None
    only, of = (f" && workflow == {json.dumps(workflow)}", f" of {workflow}") if workflow else ("", "")
    found = _ids(client, f"started_by == {json.dumps(token)} && !called{only}", 1)
    if not found:
        raise MesonError(
            f"cannot find your last run{of}: you have not started one with this token; use the id of a run"
        )
    return found[0]


def _ids(client: Client, condition: str, limit: int) -> list[str]:
    found: list[str] = []
    query: dict[str, object] = {"where": condition, "limit": limit}
    while True:
        page = client.get(path("runs"), query)
        found += [run["id"] for run in page["items"]]
        if len(found) >= limit or not page.get("next"):
            return found
        query["after"] = page["next"]
