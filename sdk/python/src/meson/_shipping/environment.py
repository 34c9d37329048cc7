"""Installs the packages of Python steps with uv. The language adds this program as a step before the flow.

    artifact/packages/             the packages; packages/bin has their programs
    artifact/start/sitecustomize   Python loads it first, because the executor adds `start` to PYTHONPATH

Arguments: `requirements` or `lock`, and the path of the file. For a lock, JSON follows with the packages of each index.
With `version`, it only reports the interpreter that it would use.

Agents run this file alone, so it imports nothing of the package. The installer of `same_packages` is stored in
definitions, and calls `beside`, `settings` and `main`.
"""

from __future__ import annotations

import _imp
import configparser
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable
from typing import NamedTuple

# Runs in every Python process of a step. `site` handles .pth files. Packages of the agent are left out, so that the
# result of a step does not depend on them.
START = '''\
import _imp
import os
import site
import sys

def start():
    found, wanted = _imp.extension_suffixes()[0], WANTED
    if found != wanted:
        # A program with a Python of its own does not need the packages.
        if "MESON_PYTHON" not in os.environ:
            os.write(2, (
                "cannot use the packages of %s: they were installed for %s, and this agent has %s; add a `where` to the "
                "step that selects agents with the same Python, such as where = \\"attributes.python == '3.12'\\"\\n"
                % (SOURCE, wanted.strip(".").rsplit(".", 1)[0], found.strip(".").rsplit(".", 1)[0])
            ).encode())
            os._exit(1)
        return
    os.environ["MESON_PYTHON"] = found
    others = site.getsitepackages() + [site.getusersitepackages()]
    sys.path[:] = [path for path in sys.path if path not in others]
    site.addsitedir(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "packages"))

start()
'''


# See crates/executor/src/failure.rs.
NOT_RETRIED = 78
# An option with a value: https://pip.pypa.io/en/stable/reference/requirements-file-format/
OPTION = re.compile(r"(-[rcife]|--(?:requirement|constraint|index-url|find-links|editable)\b)[=\s]*(\S.*)")


class Requirements(NamedTuple):
    """One file of requirements."""

    path: str
    # Each line without its comment, as an option like `-r` and its value. A requirement has the empty option.
    lines: list[tuple[str, str]]

    def values(self, *options: str) -> list[str]:
        return [value for option, value in self.lines if option in options]


def decode(content: bytes) -> str:
    """Reads UTF-8, or what a byte order mark names. Other bytes are usually in comments."""
    return content.decode(json.detect_encoding(content), errors="replace")


def read_requirements(source: str, read: Callable[[str], bytes]) -> list[Requirements]:
    """Returns a file and those that it includes. Clients and agents have no other reader."""
    paths, files = [source], []
    for path in paths:
        text = "\n".join(re.sub(r"(^|\s+)#.*", "", it) for it in decode(read(path)).splitlines())
        files.append(Requirements(path, [split(it.strip()) for it in text.replace("\\\n", "").split("\n")]))
        included = [beside(path, it) for it in files[-1].values("-r", "-c") if "://" not in it]
        paths += [it for it in dict.fromkeys(included) if it not in paths]
    return files


def split(line: str) -> tuple[str, str]:
    found = OPTION.fullmatch(line)
    if not found:
        return "", line
    option, value = "-" + found[1].lstrip("-")[0], found[2]
    try:
        [value] = shlex.split(value)
    except ValueError:
        # Like uv, accept a path with spaces and without quotes.
        pass
    if option != "-e":
        return option, value
    # An editable package would point to the folder of the installer, which is deleted. A bare name is a folder.
    return "", "./" + value if re.fullmatch(r"\w[^:@]*", value) else value


def beside(file: str, other: str) -> str:
    return os.path.normpath(os.path.join(os.path.dirname(file), other)).replace(os.sep, "/")


def setting_of_pip(name: str) -> str | None:
    """Returns a setting of pip, which uv does not read."""
    variable = "PIP_" + name.upper().replace("-", "_")
    if variable in os.environ:
        return os.environ[variable]
    files = [os.environ.get("PIP_CONFIG_FILE", ""), "~/.config/pip/pip.conf", "~/.pip/pip.conf", "/etc/pip.conf"]
    for file in files:
        settings = configparser.ConfigParser(interpolation=None)
        settings.read(os.path.expanduser(file))
        if settings.has_option("global", name):
            return settings.get("global", name)
    return None


def settings() -> dict[str, str]:
    """Returns the environment of uv. Its own settings take precedence over those of pip."""
    env = dict(os.environ, UV_PYTHON_DOWNLOADS="never", PYC_INVALIDATION_MODE="UNCHECKED_HASH")
    # Like pip on Debian, trust the authorities that the operator of the agent has installed.
    env.setdefault("UV_SYSTEM_CERTS", "1")
    env.setdefault("UV_NATIVE_TLS", env["UV_SYSTEM_CERTS"])
    files = [os.environ.get("UV_CONFIG_FILE", ""), "~/.config/uv/uv.toml", "/etc/uv/uv.toml"]
    is_set = any(name in env for name in ["UV_DEFAULT_INDEX", "UV_INDEX_URL", "UV_INDEX"])
    if not is_set and not any(os.path.isfile(os.path.expanduser(file)) for file in files):
        for name, variable in [("index-url", "UV_DEFAULT_INDEX"), ("extra-index-url", "UV_INDEX")]:
            indexes = setting_of_pip(name)
            if indexes:
                env[variable] = " ".join(indexes.split())
    return env


def wanted_version(source: str) -> str | None:
    """Returns the version in `.python-version`, like `3.12`, if it is another one than this."""
    try:
        text = decode(pathlib.Path(beside(source, ".python-version")).read_bytes())
    except OSError:
        return None
    version = re.search(r"^\D*(3\.\d+)", text, re.MULTILINE)
    return version[1] if version and version[1] != "%d.%d" % sys.version_info[:2] else None


def find_python(version: str) -> str | None:
    """Returns the program of a version: its name in the PATH, or else the path of one that uv has installed."""
    program = "python" + version
    if shutil.which(program) and subprocess.run([program, "-I", "-c", ""], capture_output=True).returncode == 0:
        return program
    if not shutil.which("uv"):
        return None
    find = ["uv", "python", "find", "--system", "--no-project", version]
    return subprocess.run(find, env=settings(), capture_output=True, text=True).stdout.strip() or None


def prepare_requirements(source: str) -> list[tuple[str, dict[str, str]]]:
    """Converts the files for uv. Returns the first one, with the variables for its index."""
    index = {}
    for file in read_requirements(source, lambda path: pathlib.Path(path).read_bytes()):
        for url in file.values("-i"):
            # Otherwise, uv prefers the mirror of the agent.
            index["UV_DEFAULT_INDEX"] = os.path.expandvars(url)
        if any(it.startswith("--extra-index-url") for it in file.values("")):
            # The file is written for pip, which takes a version from the next index if the first one lacks it.
            index["UV_INDEX_STRATEGY"] = os.environ.get("UV_INDEX_STRATEGY", "unsafe-first-match")
        os.unlink(file.path)
        pathlib.Path(file.path).write_text("".join(" ".join(it).strip() + "\n" for it in file.lines), encoding="utf-8")
    return [(os.path.abspath(source), index)]


def split_by_index(exported: str, source: str, places: dict[str, list[str]]) -> list[tuple[str, dict[str, str]]]:
    """Returns a file of requirements for each index that the project names, and one for the index of the agent.

    The exports of uv leave out where a package comes from, so `places` has the packages of each such index.
    """
    indexes = {}
    for place, packages in places.items():
        folder = ("UV_FIND_LINKS", os.path.abspath(beside(source, place)))
        indexes.update(dict.fromkeys(packages, ("UV_DEFAULT_INDEX", place) if "://" in place else folder))
    groups: dict[tuple[str, str] | None, list[str]] = {}
    for line in read_requirements(exported, lambda path: pathlib.Path(path).read_bytes())[0].values(""):
        if line:
            groups.setdefault(indexes.get(line.split()[0]), []).append(line)
    files = []
    for number, (index, lines) in enumerate(groups.items()):
        file = "%s.%d.txt" % (exported, number)
        pathlib.Path(file).write_text("\n".join(lines), encoding="utf-8")
        files.append((file, dict([index] if index else [])))
    return files


def main(kind: str, source: str, places: str = "{}") -> None:
    version = wanted_version(source)
    other = version and find_python(version)
    python, suffix = sys.executable, _imp.extension_suffixes()[0]
    if other:
        ask = [other, "-I", "-c", "import _imp, sys; print(sys.executable); print(_imp.extension_suffixes()[0])"]
        python, suffix = subprocess.run(ask, capture_output=True, text=True, check=True).stdout.splitlines()
    if kind == "version":
        with open(os.environ["MESON_OUTPUT"], "a") as output:
            output.write('version="%s"\n' % suffix.strip(".").rsplit(".", 1)[0])
        return
    uv = shutil.which("uv")
    if uv is None:
        sys.exit(
            "cannot install the packages of %s: uv is not in the PATH of this agent; install it there "
            "(https://docs.astral.sh/uv), or use docker() with an image that contains the packages" % source
        )
    # The paths in a lock begin in its folder.
    folder = os.path.dirname(source) if kind == "lock" else ""

    def run(arguments: list[str], variables: dict[str, str]) -> None:
        # uv has written the reason.
        env = {**settings(), **variables}
        code = subprocess.run([uv, *arguments, "--python", python], env=env, cwd=folder or None).returncode
        if code != 0:
            sys.exit(code)

    if kind == "lock":
        exported = os.path.abspath("python-environment.txt")
        export = ["--frozen", "--no-emit-project", "--no-editable", "--no-default-groups", "--quiet"]
        run(["export", *export, "--output-file", exported], {})
        files = split_by_index(exported, source, json.loads(places))
    else:
        files = prepare_requirements(source)
    environment = pathlib.Path(os.environ["MESON_ARTIFACT_ENVIRONMENT"])
    packages, start = environment / "packages", environment / "start"
    (packages / "bin").mkdir(parents=True)
    start.mkdir()
    for file, variables in files:
        install = ["pip", "install", "--target", str(packages), "--requirements", file, "--compile-bytecode"]
        run(install + ["--no-deps"] * (kind == "lock"), variables)
    # Other agents may have Python at another path.
    interpreter = b"#!" + os.fsencode(python)
    for program in packages.glob("bin/*"):
        content, mode = program.read_bytes(), program.stat().st_mode
        if content.startswith(interpreter + b"\n"):
            # A new file, because uv may share the old one with its cache.
            program.unlink()
            program.write_bytes(content.replace(interpreter, b"#!/usr/bin/env python3", 1))
            program.chmod(mode)
    if other:
        (packages / "bin/python3").write_text('#!/bin/sh\nexec %s "$@"\n' % shlex.quote(other))
        (packages / "bin/python3").chmod(0o755)
    text = START.replace("WANTED", repr(suffix)).replace("SOURCE", repr(source))
    (start / "sitecustomize.py").write_text(text)


def require_python(source: str) -> None:
    version = wanted_version(source)
    if version and not find_python(version):
        print(
            "cannot install the packages of %s: this agent has no python%s for .python-version; install it there, "
            "change that file, or add a `where` that selects other agents" % (source, version),
            file=sys.stderr,
        )
        sys.exit(NOT_RETRIED)


if __name__ == "__main__":
    if sys.argv[1] != "version":
        require_python(sys.argv[2])
    main(*sys.argv[1:])
