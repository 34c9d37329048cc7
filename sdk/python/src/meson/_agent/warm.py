"""Calls the function of a step with `warm = True` for one attempt after the other.

A fork of a template calls `serve`, or the executor starts this module with the arguments of `meson.call`.
Each request has the variables of an attempt. If an attempt fails, the process ends as `meson.call` does.
"""

from __future__ import annotations

import os
import sys

from .._runtime.activity import Activity
from .._runtime.carry_over import ImportedFiles, pass_variables_to_workers
from .._runtime.channel import Channel, Sources, flush, protect, release, separate_mounts, set_variables
from .._values.values import writer
from . import call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import NoReturn


def serve(step: call.Call, imported: Sources | None = None, needs_cold_start: Callable[[], bool] | None = None) -> None:
    """Answers the requests on standard input.

    A fork passes the files that its template has `imported`. `needs_cold_start` is called once, before the first call.
    """
    channel = Channel()
    pid, files = os.getpid(), ImportedFiles(os.environ["MESON_SANDBOX"])
    sources = Sources(os.environ["MESON_SANDBOX"], imported)
    activity = Activity()

    def before_call() -> None:
        nonlocal needs_cold_start
        if needs_cold_start and needs_cold_start():
            _decline(channel, {"cold": "an argument sets variables for the imports"})
        needs_cold_start = None
        files.remember()

    variables: dict[str, str] = {}
    protected: set[str] = set()
    while (request := channel.receive()[0]) is not None:
        if not variables and request["protects"]:
            separate_mounts()
        if sources.have_changed(request["variables"]["MESON_RUN"]):
            _decline(channel, "outdated")
        for name in variables.keys() - request["variables"].keys():
            os.environ.pop(name, None)
        variables = request["variables"]
        set_variables(variables)
        for path in protected.difference(request["read_only"]):
            release(path)
        protected = set(request["read_only"])
        for path in protected:
            protect(path)
        files.restore()
        pass_variables_to_workers()
        writer.__init__()  # type: ignore[misc]
        step.run(before_call)
        if os.getpid() != pid:
            # The function has forked, and both processes have returned.
            return
        flush()
        sources.add_imported()
        channel.send(b'"quiet"' if request.get("is_measured") and activity.is_quiet() else b'"done"')


def _decline(channel: Channel, answer: object) -> NoReturn:
    """Repeats an answer until the executor ends the process.

    If the process exited by itself, the executor could see that before the answer, and end the attempt.
    """
    channel.send(answer)
    while channel.receive()[0] is not None:
        channel.send(answer)
    os._exit(1)


def main() -> None:
    call.handle_signals()
    serve(call.Call(sys.argv[1:]))


if __name__ == "__main__":
    main()
