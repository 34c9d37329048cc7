"""The logs of a run as one string."""

from __future__ import annotations

from collections.abc import Iterator

from .client import Client, path


def blocks(client: Client, task: str, stream: str, size: float = float("inf")) -> Iterator[bytes]:
    """Returns a stream of a task, as far as it is stored. Its known `size` saves the request that finds its end."""
    offset, before = 0, -1
    while offset != before and offset < size:
        with client.open("GET", path("tasks", task, "logs", stream), {"offset": offset}) as response:
            yield client.read(response)
            offset, before = int(response.headers["Meson-Next-Offset"]), offset


def read(client: Client, run: str, steps: list[str]) -> str:
    """Returns the streams of all attempts of some steps. If there are several, each gets a heading."""
    logs = client.get(path("runs", run, "logs"), {"step": steps[0]} if len(steps) == 1 else {})
    logs.sort(
        key=lambda it: (steps.index(it["step"]), [int(n) for n in it["iteration"].split("-") if n], it["attempt"])
    )
    if len({it["step"] for it in logs}) > 1:
        starts = _starts(client, run)
        logs.sort(key=lambda it: starts.get((it["step"], it["iteration"], it["attempt"]), float("inf")))
    texts = {}
    for log in logs:
        text = b"".join(blocks(client, log["task"], log["stream"], log["bytes"])).decode(errors="replace")
        text += f"\nmeson: {log['missing']}\n" if log.get("missing") else ""
        if text:
            texts[f"==> {log['task'].removeprefix(f'{run}.')} {log['stream']} <==\n"] = text
    return "\n".join((heading if len(texts) > 1 else "") + text for heading, text in texts.items())


def _starts(client: Client, run: str) -> dict[tuple[str, str, int], int]:
    """Returns the number of the first event of each attempt. `start_order.rs` of mesonctl has the same rule."""
    starts: dict[tuple[str, str, int], int] = {}
    after = 0
    while events := client.get(path("runs", run, "events"), {"after": after, "limit": 1000}):
        for event in events:
            after = event["seq"]
            if "attempt" in event:
                starts.setdefault((event["step"], event.get("iteration", ""), event["attempt"]), after)
    return starts
