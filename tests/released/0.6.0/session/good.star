"""Succeeds."""

month = param(default = "2026-11", doc = "A month.")
sizes = param(default = [1, 2])

first = command(
    run = "sleep 1; echo weights > $MESON_ARTIFACT_MODEL; echo 'parts=[\"a\",\"b\"]' >> $MESON_OUTPUT; sh variables.sh",
    title = "First step",
    files = ["variables.sh"],
    outputs = ["parts"],
    produces = artifact("model", id = "m1"),
    resources = auto(cpus = 0.5, mem = "64m"),
    kind = "shell",
    deadline = "2h",
)
each = command(
    run = "sleep 1; sh variables.sh",
    inputs = {"model": first.model, "parts": first.parts},
    resources = {"cpus": 0.5, "mem": "64m", "ports": 1},
    gang = gang(2, distinct_agents = True, same_zone = True),
)

workflow(name = "good", params = [month, sizes], flow = first >> for_each({"part": first.parts}, each, max_failures = 0.1))
