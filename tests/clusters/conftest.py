"""Long tests on a busy and restricted Slurm and Kubernetes: `cargo xtask test --long clusters`."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from machine import ROOT


@pytest.fixture(scope="session")
def shared():
    """A folder in memory with the programs and Python, which all users can read. It ends with the namespace."""
    assert "MESON_TEST_ISOLATED" in os.environ, "start pytest with isolated.sh"
    folder = Path("/srv")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "shared", folder], check=True)
    for name in ("bin", "python"):
        (folder / name).mkdir()
    subprocess.run(["mount", "--bind", "-o", "ro", sys.prefix, folder / "python"], check=True)
    shutil.copytree(ROOT / "sdk/python/src", folder / "package")
    for name in ("mesond", "mesonctl", "meson-executor"):
        subprocess.run(["strip", "-o", folder / "bin" / name, Path(os.environ["MESON_BIN"], name)], check=True)
    return folder
