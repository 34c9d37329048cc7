"""Installs the packages of Python steps with uv. The language adds this program as a step before the flow.

    artifact/packages/             the packages; packages/bin has their programs
    artifact/start/sitecustomize   Python loads it first, because the executor adds `start` to PYTHONPATH

Arguments: `requirements` or `lock`, and the path of the file. With `version`, it only reports the interpreter that it would
use. Agents run this file alone, so it imports nothing of the package.
"""

from __future__ import annotations

import _imp
import codecs
import configparser
import os
import pathlib
import re
import shutil
import subprocess
import sys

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


# The exports of uv leave out where a package comes from.
LOCKED = re.compile(r'^name = "(.+)"\n(?:version = "(.+)"\n)?source = \{ (\w+) = "(.+?)"', re.MULTILINE)
BOMS = [(codecs.BOM_UTF32_LE, "utf-32"), (codecs.BOM_UTF32_BE, "utf-32"), (codecs.BOM_UTF8, "utf-8-sig")]
BOMS += [(codecs.BOM_UTF16_LE, "utf-16"), (codecs.BOM_UTF16_BE, "utf-16")]


def decode(content: bytes) -> str:
    """Reads the encodings that pip reads. Other bytes can only be in comments."""
    encoding = next((name for mark, name in BOMS if content.startswith(mark)), "utf-8")
    try:
        return content.decode(encoding)
    except UnicodeDecodeError:
        return content.decode("latin-1")


def options(text: str, *names: str) -> list[str]:
    """Returns the values of an option in a file of requirements."""
    found = [re.match(rf"\s*(?:{'|'.join(names)})[=\s]*(\S.*?)\s*(?:\s#.*)?$", line) for line in text.splitlines()]
    return [match[1] for match in found if match]


def included(file: str, text: str) -> list[str]:
    """Returns the files that a file of requirements includes."""
    names = options(text, "--requirement", "--constraint", "-r", "-c")
    return [beside(file, name) for name in names if "://" not in name]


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


def wanted_python(source: str) -> str | None:
    """Returns the program for the version in `.python-version`, if it is another one than this and the agent has it."""
    try:
        text = pathlib.Path(beside(source, ".python-version")).read_text(errors="replace")
    except OSError:
        return None
    version = re.search(r"^\D*(3\.\d+)", text, re.MULTILINE)
    if not version or version[1] == "%d.%d" % sys.version_info[:2]:
        return None
    program = "python" + version[1]
    if shutil.which(program) and subprocess.run([program, "-I", "-c", ""], capture_output=True).returncode == 0:
        return program
    print("this agent has no %s for .python-version, so the steps use %s" % (program, sys.executable), file=sys.stderr)
    return None


def prepare_requirements(source: str) -> list[tuple[str, dict[str, str]]]:
    """Converts the files for uv. Returns the first one, with the variables for its index."""
    files, index = [source], {}
    for file in files:
        path = pathlib.Path(file)
        text = decode(path.read_bytes())
        files += [other for other in included(file, text) if other not in files]
        for url in options(text, "--index-url", "-i"):
            # Otherwise, uv prefers the mirror of the agent.
            index = {"UV_DEFAULT_INDEX": os.path.expandvars(url)}
        # An editable package would point to the folder of this step, which is deleted.
        path.unlink()
        path.write_text(re.sub(r"(?m)^[ \t]*(-e|--editable)[ \t=]*", "", text), encoding="utf-8")
    return [(os.path.abspath(source), index)]


def split_by_index(exported: str, source: str) -> list[tuple[str, dict[str, str]]]:
    """Returns a file of requirements for each index that the project names, and one for the index of the agent."""
    project = pathlib.Path(beside(source, "pyproject.toml")).read_text(encoding="utf-8")
    indexes = {}
    for name, version, kind, place in LOCKED.findall(pathlib.Path(source).read_text(encoding="utf-8")):
        if kind == "registry" and "://" not in place:
            indexes[name + "==" + version] = ("UV_FIND_LINKS", os.path.abspath(beside(source, place)))
        elif kind == "registry" and place.rstrip("/") in project and "//pypi.org/" not in place:
            indexes[name + "==" + version] = ("UV_DEFAULT_INDEX", place)
    groups: dict[tuple[str, str] | None, list[str]] = {}
    for line in pathlib.Path(exported).read_text(encoding="utf-8").replace("\\\n", " ").splitlines():
        if line.strip() and not line.strip().startswith("#"):
            groups.setdefault(indexes.get(line.split()[0]), []).append(line)
    files = []
    for number, (index, lines) in enumerate(groups.items()):
        file = "%s.%d.txt" % (exported, number)
        pathlib.Path(file).write_text("\n".join(lines), encoding="utf-8")
        files.append((file, dict([index] if index else [])))
    return files


def main(kind: str, source: str) -> None:
    other = wanted_python(source)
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
        files = split_by_index(exported, source)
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
        (packages / "bin/python3").write_text('#!/bin/sh\nexec %s "$@"\n' % other)
        (packages / "bin/python3").chmod(0o755)
    text = START.replace("WANTED", repr(suffix)).replace("SOURCE", repr(source))
    (start / "sitecustomize.py").write_text(text)


if __name__ == "__main__":
    main(*sys.argv[1:])
