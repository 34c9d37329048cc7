"""Helpers for scripts: `meson.output(rmse=0.9)` instead of a line in the file MESON_OUTPUT.

Outside of a step, `output`, `progress` and `report` print what they would write.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping

from .._values.encoding import decode
from .._values.values import of_step, writer
from .observer import read_parameter


def output(**values: object) -> None:
    """Writes outputs of the step. It must declare their names in `outputs`."""
    for name, value in values.items():
        if "MESON_OUTPUT" in os.environ:
            writer.output(name, value)
        else:
            print(f"{name} = {value!r}")


def progress(percent: float, message: str = "") -> None:
    """Shows how much of the step is done, from 0 to 100."""
    line = " ".join([f"{percent:.0f}", *message.split()]) + "\n"
    _write("MESON_PROGRESS", "a", line)


def report(markdown: str) -> None:
    """Writes the report of the step. Replaces an earlier report, also while the step runs."""
    _write("MESON_REPORT", "w", markdown)


def _write(variable: str, mode: str, text: str) -> None:
    path = os.environ.get(variable)
    if path is None:
        print(text, end="")
        return
    with open(path, mode, encoding="utf-8") as file:
        file.write(text)


class _Group(Mapping[str, object]):
    """One of the three groups of values. Reads a file when its value is used."""

    def __init__(self, name: str) -> None:
        self._name = name

    def _values(self) -> dict[str, object]:
        values: dict[str, object] = getattr(of_step(), self._name)
        return values

    def __getitem__(self, name: str) -> object:
        if self._name == "params":
            read_parameter(name)
        values = self._values()
        if name not in values:
            known = ", ".join(values) or "nothing"
            raise KeyError(f"{name}; meson.{self._name} contains {known}")
        return decode(values[name], "imported")

    def __iter__(self) -> Iterator[str]:
        return iter(self._values())

    def __len__(self) -> int:
        return len(self._values())


inputs = _Group("inputs")
items = _Group("items")
params = _Group("params")
