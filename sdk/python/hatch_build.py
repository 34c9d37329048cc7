"""Adds `mesonctl`, `mesond`, `meson-executor` and uv to the wheel. pip and `cargo xtask wheel` both run this hook.

The variable MESON_PROGRAMS selects the programs:

    not set     On Linux, cargo compiles them. Other systems get a pure Python wheel.
    none        A pure Python wheel.
    a folder    The programs in this folder.

MESON_PROFILE selects the profile of cargo. The default is `source`, which compiles faster than `dist` of the wheel.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
from importlib.metadata import distribution
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PROGRAMS = ("mesonctl", "mesond", "meson-executor")
# The libraries of the programs that every manylinux system has: https://peps.python.org/pep-0600
SYSTEM_LIBRARY = re.compile(r"(libc|libm|libdl|librt|libutil|libpthread|libgcc_s|ld-linux-[\w-]+)\.so\.\d")
ARCHITECTURES = {"EM_X86_64": "x86_64", "EM_AARCH64": "aarch64"}
# The minor version of the oldest glibc for which pip accepts wheels on both architectures.
OLDEST_GLIBC = 17
WITHOUT_PROGRAMS = "set MESON_PROGRAMS=none to install only the Python package"


class ProgramsHook(BuildHookInterface):  # type: ignore[type-arg]  # The number of arguments depends on the release.
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        choice = os.environ.get("MESON_PROGRAMS", "")
        if choice == "none" or (not choice and sys.platform != "linux"):
            return
        programs = find_programs(Path(choice)) if choice else compile_programs(Path(self.root).parents[1])
        build_data["shared_scripts"].update({str(program): program.name for program in programs})
        programs.append(add_uv(build_data))
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{platform_tag(programs)}"


def add_uv(build_data: dict[str, Any]) -> Path:
    """Adds uv with its licenses. Unlike a dependency, this needs no index, and does not replace the uv of the user."""
    files = {it.name: Path(it.locate()).resolve() for it in distribution("uv").files or ()}
    build_data["shared_scripts"][str(files["uv"])] = "meson-uv"
    build_data["extra_metadata"].update({str(files[it]): f"uv/{it}" for it in files if it.startswith("LICENSE")})
    return files["uv"]


def find_programs(folder: Path) -> list[Path]:
    for name in PROGRAMS:
        if not (folder / name).is_file():
            sys.exit(
                f"cannot add the programs to the wheel: {folder.absolute()} does not contain {name}; "
                "set MESON_PROGRAMS to the absolute path of a folder with all programs, or to none"
            )
    return [folder.absolute() / name for name in PROGRAMS]


def compile_programs(workspace: Path) -> list[Path]:
    """Compiles all programs with one command, so that they share their dependencies. Returns their paths."""
    cargo = os.environ.get("CARGO", "cargo")
    if not shutil.which(cargo):
        sys.exit(
            "cannot compile the programs: cargo is not installed; "
            f"install Rust (https://rustup.rs), or {WITHOUT_PROGRAMS}"
        )
    # The build of `mesond` would report this too, but only after minutes.
    has_interface = (workspace / "web/dist/index.html").is_file()
    if not (has_interface or os.environ.get("MESON_WEB_INTERFACE") or shutil.which("npm")):
        sys.exit(
            "cannot build the web interface: npm is not installed; install Node.js 26 or later with npm "
            "(https://nodejs.org), or set MESON_WEB_INTERFACE=none to build without the web interface"
        )
    profile = os.environ.get("MESON_PROFILE") or "source"
    command = [cargo, "build", f"--profile={profile}", "--locked", "--message-format=json-render-diagnostics"]
    command += [f"--bin={name}" for name in PROGRAMS]
    # `cargo xtask` sets these variables. `ring` watches them, so cargo would compile it again.
    env = {name: value for name, value in os.environ.items() if not name.startswith(("CARGO_PKG_", "CARGO_MANIFEST_"))}
    build = subprocess.run(command, cwd=workspace, env=env, stdout=subprocess.PIPE, check=False)
    if build.returncode != 0:
        sys.exit(f"cannot compile the programs: cargo failed; correct the error above, or {WITHOUT_PROGRAMS}")
    messages = [json.loads(line) for line in build.stdout.splitlines() if line.startswith(b"{")]
    return [Path(message["executable"]) for message in messages if message.get("executable")]


def platform_tag(programs: list[Path]) -> str:
    """Returns the manylinux tag that the programs satisfy. If there is none, returns the tag of this machine."""
    from elftools.elf.dynamic import DynamicSection
    from elftools.elf.elffile import ELFFile
    from elftools.elf.gnuversions import GNUVerNeedSection

    libraries: set[str] = set()
    versions: set[str] = set()
    architecture = None
    for program in programs:
        with program.open("rb") as file:
            elf = ELFFile(file)
            architecture = ARCHITECTURES.get(elf["e_machine"])
            for section in elf.iter_sections():
                if isinstance(section, DynamicSection):
                    libraries.update(vars(tag)["needed"] for tag in section.iter_tags("DT_NEEDED"))
                elif isinstance(section, GNUVerNeedSection):
                    versions.update(needed.name for _, entries in section.iter_versions() for needed in entries)
    glibc = [re.fullmatch(r"GLIBC_2\.(\d+)[.\d]*", version) for version in versions if version.startswith("GLIBC_")]
    # A version like GLIBC_ABI_DT_RELR does not name its release.
    if architecture and all(glibc) and all(map(SYSTEM_LIBRARY.fullmatch, libraries)):
        minor = max([OLDEST_GLIBC, *(int(version[1]) for version in glibc if version)])
        return f"manylinux_2_{minor}_{architecture}"
    return re.sub(r"[-.]", "_", sysconfig.get_platform())
