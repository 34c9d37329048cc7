"""Builds both wheels from the programs of the tests, and uses each one in a new environment outside of the project."""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import program

TESTS = Path(__file__).parent
VERSION = re.search(r'^version = "(.+)"', (TESTS.parents[2] / "Cargo.toml").read_text(), re.MULTILINE)[1]
PROGRAMS = ["mesonctl", "mesond", "meson-executor"]
WITH_PACKAGES = 'workflow(name = "uv", flow = command(name = "a", run = "true", requirements = "requirements.txt"))'
# Windows has none of these modules and functions.
WITHOUT_POSIX = """
import os, sys
sys.modules.update(dict.fromkeys(["fcntl", "grp", "pty", "pwd", "resource", "termios"]))
for name in ["fork", "getuid", "geteuid", "killpg", "setsid", "uname"]:
    delattr(os, name)
import pipeline
"""


def run(*command, **options):
    """Returns the exit code and all output."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **options)
    return done.returncode, done.stdout


def succeed(*command, **options):
    code, output = run(*command, **options)
    assert code == 0, output
    return output


def build(folder, start="", **variables):
    """Calls the backend as pip does. `start` is code that runs before the backend."""
    code = f"import sys, hatchling.build\n{start}\nhatchling.build.build_wheel(sys.argv[1])"
    env = {**os.environ, "MESON_PROGRAMS": "", **variables}
    return run(sys.executable, "-c", code, folder, cwd=TESTS.parent, env=env)


def install(home, programs):
    """Returns the wheel, and the variables of a user who has installed only this wheel."""
    # Compressing unoptimized programs would take most of the time.
    code, output = build(home, "import zlib; zlib.Z_DEFAULT_COMPRESSION = 0", MESON_PROGRAMS=str(programs))
    assert code == 0, output
    (wheel,) = home.glob("*.whl")
    succeed(sys.executable, "-m", "venv", "--without-pip", home / "venv")
    succeed(sys.executable, "-m", "pip", "--python", home / "venv/bin/python", "install", "--no-index", wheel)
    return wheel, {"HOME": str(home), "PATH": str(home / "venv/bin")}


def test_linux_wheel_runs_the_quick_start_behind_a_proxy(tmp_path):
    programs = tmp_path / "programs"
    programs.mkdir()
    for name in PROGRAMS:
        # The debug information is large, and would be copied several times.
        succeed("strip", program(name), "-o", programs / name)
    wheel, env = install(tmp_path, programs)
    needed = re.findall(r"Name: GLIBC_2\.(\d+)", succeed("readelf", "--version-info", *programs.iterdir()))
    assert (
        wheel.name == f"meson_workflows-{VERSION}-py3-none-manylinux_2_{max(map(int, needed))}_{platform.machine()}.whl"
    )
    shutil.rmtree(programs)

    env["PATH"] += ":/usr/bin:/bin:/usr/sbin:/sbin"
    # The coordinator has a fixed port, so the test needs a network of its own. Its processes end with the shell.
    isolated = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    isolated += ["--map-root-user"] if os.getuid() else []
    (work := tmp_path / "work").mkdir()
    (work / "requirements.txt").touch()
    (work / "uv.star").write_text(WITH_PACKAGES)
    script = 'ip link set lo up; python3 "$0"; meson-executor --help; mesonctl local start; mesonctl run uv.star --wait'
    # A run above the data of the coordinator does not get it.
    script += "; cd ~/.local; test -e share/meson/local/secret"
    script += "; mesonctl run --copy -- test ! -e share/meson/local/secret"
    output = succeed(*isolated, "sh", "-ec", script, TESTS / "quickstart.py", cwd=work, env=env)
    assert "Hello, Ada!" in output
    assert f"stopped; your runs are still in {tmp_path}" in output


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    """Returns a function that runs code with the pure wheel."""
    home = tmp_path_factory.mktemp("pure")
    wheel, env = install(home, "none")
    assert wheel.name == f"meson_workflows-{VERSION}-py3-none-any.whl"
    assert not any((home / "venv/bin" / name).exists() for name in PROGRAMS)
    shutil.copy(TESTS / "pipeline.py", home)
    return lambda code, **variables: run("python", "-c", WITHOUT_POSIX + code, cwd=home, env={**env, **variables})


def test_pure_wheel_runs_locally_and_on_a_cluster(client, cluster):
    code = """
for run in pipeline.train.local(month="x"), pipeline.train.submit(month="x").wait(timeout=300):
    print("model:", (run["best"].result["folder"] / "model.txt").read_text())
"""
    code, output = client(code, MESON_URL=cluster.url)
    assert (code, output.count("model: x-a 4")) == (0, 2), output


def test_pure_wheel_without_a_cluster_names_the_remedy(client):
    # A coordinator of the developer may listen on the default port.
    code, output = client(
        "import meson._client.client; meson._client.client._LOCAL = 'http://127.0.0.1:1'; pipeline.train.submit()"
    )
    assert code == 1
    assert "no other cluster is configured" in output
    assert "set MESON_URL and MESON_TOKEN for your cluster, or run the workflow here with local()" in output


def test_other_systems_build_the_pure_wheel_without_cargo(tmp_path):
    code, output = build(tmp_path, "import hatchling.builders.wheel; sys.platform = 'darwin'", CARGO="/nonexistent")
    assert code == 0, output
    assert [wheel.name for wheel in tmp_path.iterdir()] == [f"meson_workflows-{VERSION}-py3-none-any.whl"]


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"CARGO": "/nonexistent"}, "cargo is not installed; install Rust (https://rustup.rs), or set MESON_PROGRAMS"),
        ({"CARGO": "false", "MESON_WEB_INTERFACE": "none"}, "cannot compile the programs: cargo failed"),
        ({"MESON_PROGRAMS": "/nonexistent"}, "/nonexistent does not contain mesonctl"),
    ],
)
def test_missing_programs_give_an_error_and_no_wheel(tmp_path, variables, message):
    code, output = build(tmp_path, **variables)
    assert code == 1
    assert message in output
    assert list(tmp_path.iterdir()) == []
