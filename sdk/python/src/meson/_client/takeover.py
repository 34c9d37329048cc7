"""Prints what a run has taken over from an earlier one. crates/mesonctl/src/commands/runs/takeover.rs does the same."""

from __future__ import annotations

import sys
import time
from collections.abc import Container
from contextlib import suppress
from typing import Any

from .. import MesonError
from ..client import Client, path
from .terminal import plain

# Seconds for which a submission waits for the first step that has to run.
_PATIENCE = 3
# The runs with their printed lines.
_printed: set[tuple[str, str]] = set()


def show(view: dict[str, Any]) -> None:
    """Prints the lines that are new."""
    for line in view.get("taken_over", ()):
        if (view["id"], line) not in _printed:
            _printed.add((view["id"], line))
            print(plain(line), file=sys.stderr, flush=True)


def show_start(client: Client, run: str, earlier: str, given: Container[str]) -> None:
    """Prints the decisions up to the first step that has to run, and the parameters that have returned to a default."""
    end = time.monotonic() + _PATIENCE
    # The run exists, so its submission must not fail.
    with suppress(MesonError):
        while not _is_settled(view := client.get(path("runs", run))) and time.monotonic() < end:
            time.sleep(0.05)
        show(view)
        for name, old in client.get(path("runs", earlier))["params"].items():
            if name not in given and view["params"].get(name, old) != old:
                had = "another value" if isinstance(old, (dict, list)) else f"{name}={old!r:.200}"
                remedy = f"to keep it, pass {name}=meson.Run({earlier!r}).params[{name!r}]"
                print(plain(f"note: {name} has its default, and run {earlier} had {had}; {remedy}"), file=sys.stderr)


def _is_settled(view: dict[str, Any]) -> bool:
    return bool(view["finished_at"] or (view.get("taken_over") and any(it.get("host") for it in view["live"])))
