"""The step for a value that a workflow returns, chooses or promotes: `python3 -m meson.returned`.

It passes its input on as its output. It does not create the objects in it, so it needs none of their packages.
"""

from __future__ import annotations

import os
import sys
from typing import Any

from ._values import long
from ._values.encoding import Encoder, content, decode, is_long
from ._values.forms import FILE, PART, is_file
from .values import of_step, writer

NAME = "result"
# If the first of these inputs is false, the second replaces `NAME`.
CONDITION, OTHERWISE = "condition", "otherwise"
# With this input, the output is always one file or folder.
AS_FILE = "as_file"
NOTHING_TO_PROMOTE = "cannot set the alias: the value is None; return the model from its step"


def chosen(inputs: dict[str, Any]) -> Any:
    return inputs[NAME if inputs.get(CONDITION, True) else OTHERWISE]


def _whole(value: Any) -> Any:
    """Replaces long values and parts of files by their JSON, so that the output gets a new outline."""
    if is_file(value):
        if PART in value:
            return Encoder(NAME, writer.new_path).encode(decode(value))
        return _whole(long.load(value[FILE])) if is_long(content(value[FILE])) else value
    if isinstance(value, dict):
        return {key: _whole(item) for key, item in value.items()}
    return [_whole(item) for item in value] if isinstance(value, list) else value


def _main(inputs: dict[str, Any]) -> None:
    result = _whole(chosen(inputs))
    if inputs.get(AS_FILE) and result is None:
        print(NOTHING_TO_PROMOTE, file=sys.stderr)
        # Meson makes no other attempt after this code.
        sys.exit(os.EX_CONFIG)
    if inputs.get(AS_FILE) and not is_file(result):
        result = long.store(NAME, result, writer.new_path)
    writer.append(NAME, result, len(list(long.files_in(result))), long.depth(result))


if __name__ == "__main__":
    _main(of_step().inputs)
