"""Parses TOML on the machine of a user. Agents may have no parser."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.util import find_spec
from typing import Any

from .. import MesonError


def parse(text: str, file: str) -> dict[str, Any]:
    """Returns the tables of a file. The error for invalid TOML has the line, but not its text, which may be secret."""
    # Only tomli reads TOML 1.1 on each Python.
    name = "tomli" if find_spec("tomli") or sys.version_info < (3, 11) else "tomllib"
    install = f"run `{sys.executable} -m pip install --upgrade tomli`"
    try:
        parser = import_module(name)
    except ImportError:
        # The wheel depends on it, but `mesonctl` brings only its own copy of this package.
        raise MesonError(f"cannot read {file}: this Python has no parser for TOML; {install}") from None
    try:
        return dict(parser.loads(text))
    except parser.TOMLDecodeError as error:
        remedy = f"correct the file; if it is TOML 1.1, {install}"
        raise MesonError(f"cannot read {file}: invalid TOML: {error}; {remedy}") from None
