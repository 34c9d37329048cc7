"""Helpers for a running training: checkpoints, notice before a stop, and metrics over time.

On an agent they use the files that docs/reference/training.md describes. In `local()`, an `Attempt` takes their place.
"""

from __future__ import annotations

import os
import sys
import time

from .. import MesonError
from .context import plain_calls

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path
    from tempfile import TemporaryDirectory
    from typing import SupportsFloat, SupportsIndex

# See `MAX_NAME_BYTES` and `MAX_METRICS` in crates/protocol/src/curves.rs.
_MAX_NAME_BYTES = 200
_MAX_METRICS = 10_000


class Attempt:
    """The folder and the metrics of a step that runs in this process."""

    def __init__(self) -> None:
        self._folder: TemporaryDirectory[str] | None = None
        # The step, the name and the value.
        self.values: list[tuple[int, str, float]] = []
        self.names: set[str] = set()
        # The calls of `begin_training` in this attempt.
        self.trainings = 0

    def folder(self) -> str:
        from tempfile import TemporaryDirectory

        self._folder = self._folder or TemporaryDirectory(prefix="meson-checkpoint-")
        return self._folder.name

    def log(self, values: list[tuple[int, str, float]]) -> None:
        self.values += values

    def commit(self) -> None:
        """Does nothing: a plain call of a step does not start again."""

    def close(self) -> None:
        if self._folder:
            self._folder.cleanup()


# The steps that `local()` runs now, the innermost last.
local_attempts: list[Attempt] = []
_of_script = Attempt()
# The metrics that this process has logged for its present task. The executor counts those of all processes.
_names_by_task: dict[str, set[str]] = {}


def _attempt() -> Attempt | None:
    """Returns None on an agent. Outside of workflows, each call of a step starts without a checkpoint."""
    if local_attempts:
        return local_attempts[-1]
    if "MESON_CHECKPOINT" in os.environ:
        return None
    if "MESON_TASK" in os.environ:
        raise MesonError(
            "the executor of this agent is too old for checkpoints and metrics; ask an operator to upgrade it"
        )
    attempt: Attempt = plain_calls[0].setdefault("attempt", Attempt()) if plain_calls else _of_script
    return attempt


def checkpoint_dir(*, of_rank_0: bool = False) -> Path:
    """Returns the folder for checkpoints. At the start of an attempt, it has the last committed one, or is empty.

    Args:
        of_rank_0: Returns the folder with the checkpoint at which rank 0 of the gang has started, to load from it.
    """
    from pathlib import Path

    attempt = _attempt()
    variable = "MESON_CHECKPOINT_RANK_0" if of_rank_0 else "MESON_CHECKPOINT"
    return Path(attempt.folder() if attempt else os.environ[variable])


def checkpoint(*, wait: bool = True) -> None:
    """Commits the content of `checkpoint_dir()`, and returns when it is durable. Close its files first.

    It does not return if the step must stop, or if a search stops the trial. The step then continues from here later.

    Args:
        wait: With False, it returns when Meson has copied the folder. The next call reports a failed upload.

    Raises:
        MesonError: The checkpoint is not saved. The previous one stays.
    """
    if attempt := _attempt():
        attempt.commit()
        return
    save = os.environ["MESON_SAVE"]
    request = save if wait else f"{save}.background"
    _request(request)
    if os.path.exists(f"{save}.error"):
        with open(f"{save}.error", encoding="utf-8") as file:
            message = file.read()
        os.remove(f"{save}.error")
        raise MesonError(message)


def _request(file: str) -> None:
    """Creates a file, and waits until the executor deletes it. A stop in this time runs the `finally` blocks."""
    import signal
    import threading

    is_main = threading.current_thread() is threading.main_thread()
    is_unhandled = is_main and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    if is_unhandled:
        signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        with open(file, "wb"):
            pass
        while os.path.exists(file):
            time.sleep(0.005)
    finally:
        if is_unhandled:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)


def begin_training() -> int:
    """Counts the trainings of this attempt, from 1. With this number, a second fold does not resume the first one."""
    if attempt := _attempt():
        attempt.trainings += 1
        return attempt.trainings
    # In a file, because each training can have its own process.
    with open(os.environ["MESON_SAVE"] + ".trainings", "ab") as file:
        file.write(b".")
        return file.tell()


def separate_event_files() -> None:
    """Prefixes the curves of TensorBoard with `tensorboard/`, for a step that logs them at other steps too."""
    if not _attempt():
        with open(os.environ["MESON_METRICS"] + ".separate", "wb"):
            pass


def must_stop() -> bool:
    """Returns whether the step must stop within 30 seconds. It should then save a checkpoint at once."""
    return not local_attempts and os.path.exists(os.environ.get("MESON_NOTICE", ""))


def log(values: Mapping[str, SupportsFloat] | None = None, /, *, step: SupportsIndex, **named: SupportsFloat) -> None:
    """Logs metrics for curves: `meson.log(step=epoch, loss=0.4)`. A dict can have names like "train/loss".

    Raises:
        MesonError: A value is not one number, or the step would have more than 10,000 metrics. Nothing is logged then.
    """
    try:
        number = step.__index__()
    except (AttributeError, TypeError):
        raise MesonError(f"cannot log at step={step!r}: it must be an integer, like the number of the epoch") from None
    found = [(number, name, _number(name, value)) for name, value in {**(values or {}), **named}.items()]
    attempt = _attempt()
    _add_names(attempt.names if attempt else _names_of_task(), [name for _, name, _ in found])
    if attempt:
        attempt.log(found)
        return
    file = os.open(os.environ["MESON_METRICS"], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
    try:
        os.write(file, "".join([f"{number} {name} {value!r}\n" for _, name, value in found]).encode())
    finally:
        os.close(file)


def _names_of_task() -> set[str]:
    task = os.environ.get("MESON_TASK", "")
    if task not in _names_by_task:
        # A warm process runs one task after another.
        _names_by_task.clear()
    return _names_by_task.setdefault(task, set())


def _add_names(known: set[str], names: list[str]) -> None:
    new = [name for name in names if name not in known]
    if len(known) + len(new) > _MAX_METRICS:
        raise MesonError(
            f"cannot log the metric {new[-1]!r}: a step can have at most {_MAX_METRICS} metrics; "
            "write such values to a file"
        )
    known.update(new)


def _number(name: object, value: SupportsFloat) -> float:
    is_name = isinstance(name, str) and name.isprintable() and name == name.strip()
    if not is_name or not 0 < len(str(name).encode()) <= _MAX_NAME_BYTES:
        raise MesonError(f"cannot log the metric {name!r}: its name must be one line of up to {_MAX_NAME_BYTES} bytes")
    try:
        # PyTorch warns about float() for a tensor with a gradient.
        return float(value.item() if hasattr(value, "item") else value)
    except (TypeError, ValueError, RuntimeError):
        raise MesonError(f"cannot log {name} = {value!r:.80}: it must be one number") from None
