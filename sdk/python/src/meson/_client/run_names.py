"""Asks a coordinator for the run that a short id, `last` or an alias names."""

from __future__ import annotations

from .._runtime.warning import warn_user
from .client import Client, path

# A generated id has at least this many characters after the name of its workflow.
_GENERATED = 12


def resolve(client: Client, name: str, only: str = "") -> str:
    """Returns the full id, or the name if no run has it. Fails if an unavailable shard may have the run.

    `only` limits `last` to a workflow.
    """
    return _ask(client, name, {"workflow": only} if only else {})[0]


def resolve_for_reading(client: Client, name: str) -> tuple[str, bool]:
    """Does the same with the available shards. Also returns whether the id is certain."""
    return _ask(client, name, {"partial": "true"})


def _ask(client: Client, name: str, query: dict[str, str]) -> tuple[str, bool]:
    workflow, _, end = name.rpartition("-")
    if "@" not in name and ("." in name or (workflow and len(end) >= _GENERATED)):
        return name, True
    found = client.get(path("run-name"), {"name": name, **query})
    missing = found.get("missing")
    if missing:
        warn_user(f"{name} may mean a run in an unavailable shard: {missing[0]['reason']}")
    return found.get("id") or name, not missing
