"""Prints what a run has taken over from an earlier one. crates/mesonctl/src/commands/runs/takeover.rs does the same."""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from .. import MesonError
from .client import Client, path
from .terminal import plain

if TYPE_CHECKING:
    from .._schema import RunDetail

# Seconds for which a submission waits for the first step that has to run.
_PATIENCE = 3
# The runs with their printed lines.
_printed: set[tuple[str, str]] = set()


def show(view: RunDetail) -> None:
    """Prints the lines that are new."""
    for line in view.get("taken_over", ()):
        if (view["id"], line) not in _printed:
            _printed.add((view["id"], line))
            print(plain(line), file=sys.stderr, flush=True)


def show_start(client: Client, run: str) -> None:
    """Prints the decisions up to the first step that has to run."""
    end = time.monotonic() + _PATIENCE
    # The run exists, so its submission must not fail.
    with suppress(MesonError):
        while not _is_settled(view := client.get(path("runs", run))) and time.monotonic() < end:
            time.sleep(0.05)
        show(view)


def _is_settled(view: RunDetail) -> bool:
    return bool(view["finished_at"] or (view.get("taken_over") and any(it.get("host") for it in view["live"])))
