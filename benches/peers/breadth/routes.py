"""Probes for the routes of the HTTP API. Those for GET come from the OpenAPI document."""

import json
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from probe import ONE, WHOLE, Probe, check_coverage
from world import World

DOCUMENT = Path(__file__).parents[3] / "web/openapi.json"
# The beginning of a path, with its values for a small item, and for the items that are ten times as large.
SAMPLES = {
    "/v1/runs/{run}/steps/{step}": ["", "/v1/runs/{loop}/steps/fit"],
    "/v1/runs/{run}": ["/v1/runs/{one}", "/v1/runs/{loop}", "/v1/runs/{wide}", "/v1/runs/{big}", "/v1/runs/{heavy}"],
    "/v1/workflows/{workflow}/versions/{version}": ["/v1/workflows/{many}/versions/1"],
    "/v1/workflows/{workflow}/days": ["", "/v1/workflows/nightly/days"],
    "/v1/workflows/{workflow}": ["/v1/workflows/{single}", "/v1/workflows/{many}"],
    "/v1/tasks/{task}/logs/{stream}": ["/v1/tasks/{task}/logs/stdout", "/v1/tasks/{big_task}/logs/stdout"],
    "/v1/tasks/{task}/report/{file}": ["/v1/tasks/{task}/report/report.md", "/v1/tasks/{big_task}/report/report.md"],
    "/v1/tasks/{task}": ["/v1/tasks/{task}", "/v1/tasks/{big_task}"],
    "/v1/artifacts/{name}/{id}": ["/v1/artifacts/little/@best", "/v1/artifacts/big/@best"],
    "/v1/files/{digest}": ["/v1/files/{file}", "/v1/files/{big_file}"],
    "/v1/bundles/{digest}": ["/v1/bundles/{bundle}"],
    "/v1/cluster/shards/{shard}": ["", "/v1/cluster/shards/0"],
}
# These return all their items. The other routes without a parameter return a fixed amount.
LISTS = ["aliases", "approvals", "owners", "secrets", "tokens", "store"]
# The queries, by the last part of the path. A page has the same length in both worlds.
QUERIES = dict.fromkeys(("runs", "workflows", "artifacts", "limits"), "?limit=5") | {
    "run-id": "?workflow=small",
    "run-name": "?name={short}",
    "stream": "?all=true",
    "matrix": "?x=x&y=y",
    "search": "?text=trained",
    "days": "?from={first_day}&to={last_day}",
    "backup": "?part=shared",
}
DAYS = {"from": "2015-01-01", "to": "2015-01-02"}
# The other requests: the limit, the method and path, and the body. A text like "{name}" in a body is `world[name]`.
REQUESTS: list[tuple[int, str, object]] = [
    (ONE, "GET /v1/runs/{loop}/logs?step=fit&iteration={iteration}", None),
    (ONE, "GET /v1/runs/{loop}/curves?step=fit&iterations={iteration}", None),
    (ONE, "GET /v1/runs/{loop}/steps/fit/iterations?limit=5", None),
    (ONE, "GET /v1/runs/{loop}/events?limit=5", None),
    (ONE, "GET /v1/tasks/{big_task}/logs/stdout?limit=1000", None),
    (ONE, "POST /v1/runs", {"definition": "{definition}"}),
    (ONE, "POST /v1/runs/{one}/again", {}),
    (ONE, "POST /v1/runs/{waiting}/cancel", {}),
    (ONE, "POST /v1/runs/{waiting}/pause", {}),
    (ONE, "POST /v1/runs/{paused}/resume", None),
    (ONE, "POST /v1/runs/{failed}/retry", {}),
    (ONE, "POST /v1/runs/{sleeping}/stacks", {}),
    (ONE, "POST /v1/runs/{waiting}/steps/gate/decision", {"verdict": "approve"}),
    (ONE, "POST /v1/runs/{failed}/steps/fit/skip", {}),
    (WHOLE, "POST /v1/runs/{loop}/verdicts", {"retry": {"from": "fit"}}),
    (ONE, "DELETE /v1/runs/{finished}", None),
    (ONE, "PUT /v1/workflows/{new}", {"definition": "{definition}"}),
    (ONE, "DELETE /v1/workflows/{named}", None),
    (ONE, "POST /v1/workflows/{many}/runs", {}),
    (ONE, "POST /v1/workflows/{named}/pause", {}),
    (ONE, "POST /v1/workflows/{named}/resume", None),
    (ONE, "POST /v1/workflows/{named}/backfills", DAYS),
    (ONE, "DELETE /v1/workflows/{named}/backfills", None),
    (ONE, "POST /v1/workflows/nightly/days/check?from={first_day}&to={first_day}", None),
    (ONE, "POST /v1/signals/{word}", {}),
    (ONE, "PUT /v1/files/{digest}?bytes=1000", "{bytes}"),
    (ONE, "POST /v1/files/{file}?bytes=1000", None),
    (ONE, "PUT /v1/bundles/{bundle}", "{packed}"),
    (ONE, "PUT /v1/artifacts/{word}/{new}", {"digest": "{file}"}),
    (ONE, "DELETE /v1/artifacts/{named}/first", None),
    (ONE, "PUT /v1/aliases/{named}@best", {"id": "first"}),
    (ONE, "DELETE /v1/aliases/{named}@best", None),
    (ONE, "PUT /v1/limits/{new}", {"slots": 1}),
    (ONE, "DELETE /v1/limits/{named}", None),
    (ONE, "PUT /v1/secrets/{new}", {"value": "password"}),
    (ONE, "DELETE /v1/secrets/{named}", None),
    (ONE, "PUT /v1/tokens/{new}", {"role": "viewer", "sha256": "{sha256}"}),
    (ONE, "DELETE /v1/tokens/{named}", None),
    (ONE, "PUT /v1/owners/{new}", {"closed": True}),
    (ONE, "DELETE /v1/session", None),
    (ONE, "POST /v1/pools/{pool}/release", None),
    (WHOLE, "POST /v1/store/free", {"older_than_s": 3600}),
    (WHOLE, "POST /v1/cluster/verify", None),
]
LEFT_OUT = {
    "needs several coordinators": """
        PUT /v1/cluster/nodes/{node}, DELETE /v1/cluster/nodes/{node}, POST /v1/cluster/nodes/{node}/drain
        PUT /v1/cluster/shape, DELETE /v1/cluster/shape/change, POST /v1/cluster/shards/{shard}/transfer
        POST /v1/cluster/upgrade
    """,
    "kills all tasks": "POST /v1/pools/{pool}/reset",
    "needs a cluster with tokens or OpenID Connect": """
        POST /v1/session, POST /v1/sign-on/start, POST /v1/sign-on/finish
        POST /v1/sign-on/session, POST /v1/sign-on/job
    """,
    "is a part of a large upload, which the parts `data` and `project` measure": """
        POST /v1/bundles/{digest}, PUT /v1/files/{digest}/pieces
    """,
}


def _filled(body: object, world: World) -> object:
    if isinstance(body, dict):
        return {key: _filled(value, world) for key, value in body.items()}
    return world[body[1:-1]] if isinstance(body, str) and body.startswith("{") else body


def _prepare(request: str, body: object, world: World) -> Callable[[], int]:
    (method, path), filled = request.format_map(world).split(), _filled(body, world)
    return lambda: len(world.request(method, path, filled))


def _reads(path: str) -> list[tuple[int, str, object]]:
    start = next((it for it in SAMPLES if path.startswith(it)), "")
    if not start and "{" in path:
        return []
    rest = path.removeprefix(start) + QUERIES.get(path.rpartition("/")[2], "")
    if not start:
        return [(WHOLE if path.removeprefix("/v1/") in LISTS else ONE, f"GET {rest}", None)]
    return [(WHOLE if index else ONE, f"GET {it}{rest}", None) for index, it in enumerate(SAMPLES[start]) if it]


def probes() -> list[Probe]:
    paths: dict[str, dict[str, Any]] = json.loads(DOCUMENT.read_text())["paths"]
    # Only executors have the token of an attempt. The probes that start runs measure their routes.
    known = [
        f"{method.upper()} {path}"
        for path, methods in paths.items()
        for method, operation in methods.items()
        if operation.get("security") != [{"attempt": []}]
    ]
    found = []
    for limit, request, body in [it for route in known if route[:3] == "GET" for it in _reads(route[4:])] + REQUESTS:
        covers = [it for it in known if re.fullmatch(re.sub(r"{\w+}", "[^/]+", it), request.partition("?")[0])]
        found.append(Probe(f"`{request}`", covers, limit, partial(_prepare, request, body), request[:3] != "GET"))
    left_out = {reason: re.split(r"[,\n]\s*", routes.strip()) for reason, routes in LEFT_OUT.items()}
    check_coverage("routes", known, found, left_out)
    return found
