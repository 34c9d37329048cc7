"""Has pickles with module names of release 0.3. Its code imports none of these modules."""

import pickle
from pathlib import Path
from typing import Any

import meson
from meson import step, workflow


@step
def write() -> object:
    # So the pickle of the result has the name that release 0.3 has written.
    meson.integers.__module__ = "meson.sampling"
    return meson.pickle(meson.integers)


@step
def read(function: Any) -> int:
    return int(function(1, 3).size)


@step(files=["model.pickle"])
def load() -> int:
    return int(pickle.loads(Path("model.pickle").read_bytes())(1, 4).size)


@workflow
def old_pickles() -> Any:
    return [read(write()), load()]
