"""Shows the progress of a run: as a table in notebooks, and as lines in terminals."""

from __future__ import annotations

import os
import sys
from html import escape

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any, Union

    from .._schema import RunDetail, StepView

_ENDED = ("succeeded", "memoized", "skipped", "failed", "timed_out", "killed", "upstream_failed")


def display(url: str) -> Union[Lines, Table]:
    """Returns the display for the place where this process runs."""
    return Table(url) if _is_notebook() else Lines(url)


def is_watched() -> bool:
    """Returns whether this process runs in a terminal or a notebook."""
    return _is_notebook() or (sys.stderr is not None and sys.stderr.isatty())


def _is_notebook() -> bool:
    return hasattr(getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)(), "kernel")


class Lines:
    """Prints a line for each step that ends. In a terminal, the last lines show what is running."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._printed: dict[str, str] = {}
        # The number of lines that show what is running.
        self._rows = 0
        # The classic console of Windows prints escape sequences as text. Windows Terminal sets WT_SESSION.
        self._is_terminal = sys.stderr.isatty() and (sys.platform != "win32" or "WT_SESSION" in os.environ)

    def update(self, view: RunDetail, lines: Sequence[str] = (), status: Sequence[str] = ()) -> None:
        if not self._printed:
            self._print(self._url)
            self._printed[""] = self._url
        if lines:
            self._print("\n".join(lines))
        for step in view["steps"]:
            name, state = step["name"], _state(step)
            # A step can run again after its line, as in a dynamic workflow.
            is_due = name not in self._printed or (view["finished_at"] and self._printed[name] != state)
            if step["state"] in _ENDED and is_due:
                self._printed[name] = state
                self._print(f"{name}: {state}")
        if view["finished_at"]:
            self._print(f"run {view['id']} {view['state']}")
        elif self._is_terminal:
            running = [
                f"{step['name']} {_state(step)}" for step in view["steps"] if step["state"] not in (*_ENDED, "waiting")
            ]
            rows = [", ".join(running) or view["state"], *(f"  {line}" for line in status)]
            # The terminal must cut long lines instead of wrapping them, or they cannot be replaced.
            self._write("\x1b[?7l" + "\n".join(rows) + "\x1b[?7h\n")
            self._rows = len(rows)

    def _print(self, line: str) -> None:
        self._write(f"{line}\n")

    def _write(self, text: str) -> None:
        # Replaces the lines that show what is running.
        print(f"\r\x1b[{self._rows}A\x1b[J{text}" if self._rows else text, end="", file=sys.stderr, flush=True)
        self._rows = 0


class Table:
    """Shows a table in a notebook, and updates it."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._handle: Any = None

    def update(self, view: RunDetail, lines: Sequence[str] = (), status: Sequence[str] = ()) -> None:
        notebook: Any = sys.modules["IPython"].display
        html = notebook.HTML(self._html(view) + "".join(f"<pre>{escape(line)}</pre>" for line in status))
        if self._handle is None:
            self._handle = notebook.display(html, display_id=True)
        else:
            self._handle.update(html)
        if lines:
            print(*lines, sep="\n", file=sys.stderr, flush=True)

    def _html(self, view: RunDetail) -> str:
        rows = "".join(
            f"<tr><td>{escape(step['title'])}</td><td><progress value='{_share(step)}'></progress></td><td>{escape(_state(step))}</td></tr>"
            for step in view["steps"]
        )
        link = f"<a href='{escape(self._url)}' target='_blank'>{escape(view['id'])}</a>"
        return f"<table><caption>{link}: {escape(view['state'])}</caption>{rows}</table>"


def _state(step: StepView) -> str:
    """Returns the state for users, like `running, 12 of 40, 1 failed`."""
    state = step["state"].replace("_", " ")
    iterations = step["iterations"]
    if not iterations or not iterations["total"]:
        return str(state)
    failed = f", {iterations['failed']} failed" if iterations["failed"] else ""
    return f"{state}, {iterations['succeeded']} of {iterations['total']}{failed}"


def _share(step: StepView) -> float:
    iterations = step["iterations"]
    if iterations and iterations["total"]:
        return float((iterations["succeeded"] + iterations["failed"]) / iterations["total"])
    return float(step["state"] in _ENDED)
