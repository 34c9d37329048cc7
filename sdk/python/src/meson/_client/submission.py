"""Uploads a compiled workflow, and submits or deploys it. `submit()`, `deploy()` and `mesonctl` all use this module."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._shipping import missing, unsent
from .._shipping.project import steps_of
from . import sending
from .client import Client, path
from .shell import Shell

if TYPE_CHECKING:
    from .._shipping.bundle import Bundle
    from .._shipping.reach import Reach
    from .._values.uploads import Uploads


class Submission:
    """Completes and sends one request: a `SubmitRun` or a `DeployWorkflow` of the HTTP API.

    Args:
        uploads: The files that values in the request may refer to.
        bare: The steps that rely on the packages of the agents.
        variables: For steps on this machine, instead of the variables and the interpreter of this process.
    """

    def __init__(
        self,
        client: Client,
        bundle: Bundle,
        uploads: Uploads | None = None,
        bare: list[tuple[dict[str, Any], Reach]] | None = None,
        variables: dict[str, str] | None = None,
        on_progress: sending.OnProgress | None = None,
    ) -> None:
        self._client, self._bundle, self._uploads, self._on_progress = client, bundle, uploads, on_progress
        self._shell = Shell(client.get("/v1/cluster"), variables)
        if bare and not self._shell.is_shared:
            missing.warn(bare)

    def submit(self, request: dict[str, Any]) -> str:
        """Returns the id of the run."""
        self._prepare(request, is_dry=False)
        run: str = self._client.post("/v1/runs", request)["id"]
        if "key" in request:
            self._shell.give_to_run(run)
        return run

    def preview(self, request: dict[str, Any]) -> Any:
        """Returns what the run would reuse from the earlier one, and does not start it."""
        self._prepare(request, is_dry=True)
        return self._client.post(path("runs", request["from"], "verdicts"), {"new_run": request})

    def deploy(self, request: dict[str, Any]) -> Any:
        """Returns the response of the coordinator."""
        name = request["definition"]["name"]
        self._give_to_workflows(request["definition"])
        self._upload(request, workflow=name)
        deployed = self._client.put(path("workflows", name), request)
        self._shell.give_to_deployment(name)
        return deployed

    def _prepare(self, request: dict[str, Any], is_dry: bool) -> None:
        definition = request["definition"]
        if "key" in request:
            unsent.withdraw(self._bundle)
        if "key" in request and not is_dry:
            request.update(self._shell.lend(request.get("variables_of")))
        else:
            request.pop("key", None)
            # With a known id, the request can be repeated without a second run.
            home = {"region": definition.get("region", ""), "replication": definition["replication"]}
            request["id"] = self._client.get("/v1/run-id", {"workflow": definition["name"], **home})["id"]
            self._shell.give_to_run(request["id"])
        if not is_dry:
            self._give_to_workflows(definition)
        self._upload(request)

    def _give_to_workflows(self, definition: dict[str, Any]) -> None:
        for it in [definition, *_called(definition)]:
            self._shell.give_to_workflow(it["name"])

    def _upload(self, request: dict[str, Any], **place: str) -> None:
        """Uploads the files of a request, and adds its bundle. `place` is the query that selects their store."""
        place.update(place_of(request["definition"]))
        for digest, file in self._uploads.used_by(request).items() if self._uploads else ():
            self._client.put_file(digest, file, **place)
        if self._bundle.files:
            request["bundle"] = sending.upload(self._client, self._bundle, place, self._on_progress)


def place_of(definition: dict[str, Any]) -> dict[str, str]:
    """Returns the query that selects the store for the files of a workflow."""
    owners = {it["owner"] for it in [*steps_of(definition), *_called(definition)] if it.get("owner")}
    place = {"owner": definition.get("owner", ""), "region": definition.get("region", "")}
    place.update(residency=",".join(sorted(_residency(definition))), step_owners=",".join(sorted(owners)))
    place["replication"] = "global" if definition.get("replication") == "global" else ""
    return {name: value for name, value in place.items() if value}


def _called(definition: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the definitions of the called workflows, at any depth."""
    return [step["kind"]["workflow"]["definition"] for step in steps_of(definition) if "workflow" in step["kind"]]


def _residency(definition: dict[str, Any]) -> set[str]:
    """Returns the regions that a workflow and its called workflows allow. Empty: all."""
    regions = set(definition.get("residency", ()))
    for called in filter(None, map(_residency, _called(definition))):
        regions = regions & called or called
    return regions
