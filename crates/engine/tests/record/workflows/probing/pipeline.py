"""Has a script that looks for an optional file."""

from meson import Script, workflow


@workflow
def probing() -> object:
    return Script("tune.py")()
