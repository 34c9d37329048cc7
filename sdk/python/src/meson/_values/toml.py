"""Parses TOML on the machine of a user. Agents may have no parser."""

from __future__ import annotations

import sys
from typing import Any

from .. import MesonError


def parse(text: str, file: str) -> dict[str, Any]:
    """Returns the tables of a file. The error for invalid TOML has the line, but not its text, which may be secret."""
    try:
        if sys.version_info >= (3, 11):
            import tomllib
        else:
            import tomli as tomllib
    except ImportError:
        # The wheel depends on it, but `mesonctl` brings only its own copy of this package.
        remedy = f"run `{sys.executable} -m pip install tomli`, or use Python 3.11 or later"
        raise MesonError(f"cannot read {file}: this Python has no parser for TOML; {remedy}") from None
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise MesonError(f"cannot read {file}: invalid TOML: {error}; correct the file") from None
