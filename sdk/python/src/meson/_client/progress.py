"""Decides what a waiting client shows. Each function returns a callback for the views of the run."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from .activity import Activity
from .display import display, is_watched
from .reasons import Reasons

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._schema import RunDetail
    from .client import Client


def of_wait(client: Client, url: str) -> Callable[[RunDetail], None]:
    """Shows the states of steps and why they wait. A terminal or notebook also gets prints and metrics."""
    shown, reasons, activity = display(url), Reasons(client), Activity(client)

    def show(view: RunDetail) -> None:
        prints = activity.read(view) if is_watched() else []
        hints = [
            f"hint: step {it['name']}: {it['hint']}" for it in view["steps"] if view["finished_at"] and "hint" in it
        ]
        shown.update(view, prints + reasons.read(view) + hints, activity.status())

    return show


def of_result(client: Client, url: str) -> Callable[[RunDetail], None]:
    """Shows nothing if the run has ended before. Outside of a terminal or notebook, shows only why steps wait."""
    everything, reasons, has_waited = of_wait(client, url), Reasons(client), False

    def show(view: RunDetail) -> None:
        nonlocal has_waited
        has_waited = has_waited or not view["finished_at"]
        if has_waited and is_watched():
            everything(view)
        else:
            for line in reasons.read(view):
                print(f"run {view['id']}: {line}", file=sys.stderr, flush=True)

    return show
