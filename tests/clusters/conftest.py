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
    """A folder in memory with the programs and Python, which all users can read. It ends with the machine."""
    assert "MESON_TEST_ISOLATED" in os.environ, "use `cargo xtask test --long`, which starts a machine for pytest"
    subprocess.run(["ip", "address", "add", "10.87.0.1/32", "dev", "eth0"], check=True)
    folder = Path("/srv")
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "shared", folder], check=True)
    for name in ("bin", "python"):
        (folder / name).mkdir()
    subprocess.run(["mount", "--bind", "-o", "ro", sys.prefix, folder / "python"], check=True)
    shutil.copytree(ROOT / "sdk/python/src", folder / "package")
    for name in ("mesond", "mesonctl", "meson-executor"):
        subprocess.run(["strip", "-o", folder / "bin" / name, Path(os.environ["MESON_BIN"], name)], check=True)
    return folder
