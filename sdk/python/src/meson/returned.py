"""The step for the value that a workflow returns, or that its branches assign: `python3 -m meson.returned`.

It passes its input on as its output. It does not create the objects in it, so it needs none of their packages.
"""

from __future__ import annotations

from typing import Any

from . import long
from .encoding import FILE, PART, Encoder, content, decode, is_file, is_long
from .values import of_step, writer

NAME = "result"
# If the first of these inputs is false, the second replaces `NAME`.
CONDITION, OTHERWISE = "condition", "otherwise"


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


if __name__ == "__main__":
    result = _whole(chosen(of_step().inputs))
    writer.append(NAME, result, len(list(long.files_in(result))), long.depth(result))
