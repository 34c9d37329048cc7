"""The step for a value that a workflow returns, chooses or promotes: `python3 -m meson.returned`.

It passes its input on as its output. It does not create the objects in it, so it needs none of their packages.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from typing import Any

from .. import MesonError
from .._values import long, typed
from .._values.encoding import Encoder, decode
from .._values.forms import FILE, PART, content, is_file, is_long, place_as_file
from .._values.values import of_step, writer

NAME = "result"
# If the first of these inputs is false, the second replaces `NAME`.
CONDITION, OTHERWISE = "condition", "otherwise"
# With this input, the output is always one file or folder, with the project code that it needs.
AS_FILE = "as_file"
NOTHING_TO_PROMOTE = "cannot set the alias: the value is None; return the model from its step"
_ALIAS_PART = r"[A-Za-z_][A-Za-z0-9_-]{0,63}"


def check_alias(function: str, alias: object, place: str = "") -> None:
    if not isinstance(alias, str) or not re.fullmatch(f"{_ALIAS_PART}@{_ALIAS_PART}", alias):
        raise MesonError(
            f"cannot call {function}(){place}: {alias!r} is not an alias; write the name of an artifact, @ and a "
            "name, like model@champion"
        )


def chosen(inputs: dict[str, Any]) -> Any:
    return inputs[NAME if typed.plain(inputs.get(CONDITION, True)) else OTHERWISE]


def whole(value: Any, new_path: Callable[[str], str]) -> Any:
    """Replaces long values and parts of files by their JSON, so that the output gets a new outline."""
    if is_file(value):
        if PART in value:
            return Encoder(NAME, new_path, keeps_types=of_step().keeps_types).whole(decode(value))
        return whole(long.load(value[FILE]), new_path) if is_long(content(value[FILE])) else value
    if typed.is_typed(value):
        return typed.wrap(whole(value[typed.VALUE], new_path), value[typed.TYPES])
    if isinstance(value, dict):
        return {key: whole(item, new_path) for key, item in value.items()}
    return [whole(item, new_path) for item in value] if isinstance(value, list) else value


def main() -> None:
    inputs = of_step().inputs
    result = whole(chosen(inputs), writer.new_path)
    if inputs.get(AS_FILE) and result is None:
        print(NOTHING_TO_PROMOTE, file=sys.stderr)
        # Meson makes no other attempt after this code.
        sys.exit(os.EX_CONFIG)
    if inputs.get(AS_FILE):
        from . import versions

        result = versions.store(NAME, place_as_file(result), os.getcwd(), writer.new_path)
    writer.append(NAME, result, len(list(long.files_in(result))), long.depth(result))
