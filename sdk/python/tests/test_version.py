"""`meson.__version__` equals the version in Cargo.toml, which is also the version of the wheels."""

import re
from pathlib import Path

from project import Project

import meson

CARGO_TOML = Path(__file__).parents[3] / "Cargo.toml"
VERSION = re.findall(r'^version = "([^"]+)"', CARGO_TOML.read_text(encoding="utf-8"), re.M)[0]


def test_version_equals_that_in_cargo_toml() -> None:
    assert meson.__version__ == VERSION, "set __version__ in sdk/python/src/meson/__init__.py"


def test_step_gets_the_version_of_its_executor(project: Project) -> None:
    code = """
        @step
        def version():
            return meson.__version__

        @workflow
        def flow():
            return version()
    """
    assert project.compare(code) == VERSION  # type: ignore[no-untyped-call]
