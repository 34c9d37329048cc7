"""Has a step whose requirements name an editable package."""

from importlib import import_module
from typing import Any

from meson import step, workflow


@step(requirements="requirements.txt")
def greet() -> str:
    return str(import_module("greeting").WORD)


@workflow
def editable() -> Any:
    return greet()
