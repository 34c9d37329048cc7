"""Starts a registered workflow by its name."""

from __future__ import annotations

import uuid
from collections.abc import Mapping
from datetime import date
from typing import Any

from .. import MesonError
from .._values.uploads import Uploads
from . import run_names
from .client import Client, path
from .runs import Run
from .shell import Shell
from .submission import place_of


def submit(
    workflow: str,
    params: Mapping[str, object] | None = None,
    *,
    at: date | str | None = None,
    from_run: Run | str | None = None,
    trigger: bool = False,
    force: bool = False,
    tags: Mapping[str, str] | None = None,
    key: str | None = None,
) -> Run:
    """Starts a registered workflow like "train" or "train@3". The program needs none of its code.

    Args:
        at: The time of the run: a day in the zone of the schedule, or a `datetime` with a zone.
        from_run: Repeat this run with the deployed code.
        trigger: Start the workflows that follow, even if the day has succeeded before.
        force: Run all steps, and reuse nothing.
        key: All runs with the same key are one run.
    """
    if not isinstance(workflow, str):
        raise MesonError(f"cannot submit {workflow!r}: it is not a name; for a function, write its .submit()")
    name, has_version, version = workflow.partition("@")
    if has_version and not version.isdecimal():
        raise MesonError(f"invalid version {version!r}: write a number, like {name}@3")
    client, uploads = Client(), Uploads()
    values = {it: uploads.refer(uploads.encode(it, value, "")) for it, value in (params or {}).items()}
    # Without a key, a repeated request after a lost response would start a second run.
    request: dict[str, Any] = {"params": values, "force": force, "trigger": trigger, "key": key or uuid.uuid4().hex}
    request.update(tags=dict(tags or {}), version=int(version) if version else None)
    if at is not None:
        request["at"] = str(at).replace(" ", "T")
    if from_run is not None:
        request["from"] = run_names.resolve(client, from_run if isinstance(from_run, str) else from_run.id, name)
    if files := uploads.used_by(request):
        current = client.get(path("workflows", name))
        definition = client.get(path("workflows", name, "versions", version or str(current["version"])))["definition"]
        for digest, file in files.items():
            client.put_file(digest, file, **place_of({**definition, "owner": current["owner"]}))
    shell = Shell(client.get("/v1/cluster"), None)
    shell.give_to_workflow(name)
    run: str = client.post(path("workflows", name, "runs"), {**request, **shell.lend()})["id"]
    shell.give_to_run(run)
    return Run(run, client)
