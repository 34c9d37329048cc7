"""Has functions, a script and a dynamic workflow that import modules by their names of release 0.3."""

from importlib import import_module
from typing import Any

from meson.sampling import integers  # type: ignore[import-not-found]

import meson
from meson import step, workflow


@step
def at_import() -> int:
    return int(integers(1, 3).size)


@step(warm=True)
def in_function(size: int) -> bool:
    from meson.encoding import Pickle  # type: ignore[import-not-found]

    return Pickle is meson.pickle and size == 3


@step(cold=True)
def by_text(module: str) -> bool:
    return import_module(f"meson.{module}").uniform is meson.uniform


@workflow
def old_modules() -> Any:
    return [in_function(at_import()), by_text("sampling"), meson.python("script.py", outputs=["size"])["size"]]


@workflow(dynamic=True)
def old_dynamic() -> Any:
    size = at_import()
    meson.approval("Continue?", name="review")
    return [integers(1, size + 1).size, in_function(size)]
