"""The connection of a workflow function to its executor. crates/executor/src/task/calls.rs is the other side."""

from __future__ import annotations

import json
import os
import socket
import sys
from contextlib import suppress
from typing import Any, NoReturn

from .. import MesonError


def leave(code: int) -> NoReturn:
    """Ends the process at once. The `finally` blocks of the function must not run, because it has not ended."""
    with suppress(OSError, ValueError):
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(code)


class Link:
    def __init__(self) -> None:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(None)
        # The full path can be too long for a socket.
        folder = os.open(os.environ["MESON_SANDBOX"], os.O_RDONLY)
        connection.connect(f"/proc/self/fd/{folder}/calls")
        os.close(folder)
        self._file = connection.makefile("rwb")

    def ask(self, kind: str, value: object, has_answer: bool = True) -> Any:
        """Sends a message, and returns its answer.

        Raises:
            MesonError: The message was refused.
        """
        message = json.dumps({kind: value}).encode() + b"\n"
        try:
            self._file.write(message)
            self._file.flush()
            answer: Any = json.loads(self._file.readline()) if has_answer else {"Ok": None}
        except BaseException:
            # The executor knows the reason. After an exception of a signal handler, the next answer would be wrong.
            leave(1)
        if "Err" in answer:
            raise MesonError(answer["Err"])
        return answer["Ok"]
