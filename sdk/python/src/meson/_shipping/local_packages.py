"""Adds the packages that requirements and locks take from this machine: `.`, `-e ./lib`, wheels and `--find-links`.

Their files go into the bundle, and their digests into the id of the environment. So a change installs them again.
"""

from __future__ import annotations

import hashlib
import os
import re
from typing import Any

from .. import environment
from ..bundle import SAME_PACKAGES, Bundle
from . import ignored, modules
from .project import argv_of, steps_of

_BUILD_FILES = ("pyproject.toml", "setup.py", "setup.cfg", "MANIFEST.in")
_USUAL_FILES = re.compile(r"README|LICEN[CS]E|COPYING|NOTICE|VERSION|requirements.*\.txt$", re.IGNORECASE)
_NO_SOURCES = ("build", "dist", "node_modules", "tests", "test")
_ARCHIVES = (".whl", ".tar.gz", ".zip")
# A line of requirements with a path: `-e .[dev]`, `lib/x.whl` or `name @ file:./lib`.
_PATH = re.compile(r"\s*(?:(?:-e|--editable)[=\s]*)?(?:[\w.\[\],-]+\s*@\s*)?(?:file:(?://)?)?([^-#\s;\[][^;\[#]*)")


def add(definition: dict[str, Any], bundle: Bundle) -> None:
    for step in steps_of(definition):
        argv = argv_of(step)
        if argv[1:3] == ["-I", "-c"] and argv[4:5] in (["requirements"], ["lock"]) and "produces" in step:
            files = set() if argv[5] == SAME_PACKAGES else _files(argv[4], argv[5], bundle)
            if files:
                digests = "".join(f"{path} {bundle.digest(path)}\n" for path in sorted(files))
                artifact = step["produces"][0]
                artifact["id"] += f"-{hashlib.sha256(digests.encode()).hexdigest()[:16]}"


def _files(kind: str, source: str, bundle: Bundle) -> set[str]:
    files: set[str] = set()
    version = environment.beside(source, ".python-version")
    if os.path.isfile(os.path.join(bundle.root, version)):
        files.update(bundle.add(version, f"the Python version of {source}"))
    for path in _in_lock(source, bundle) if kind == "lock" else _in_requirements(source, bundle):
        full = os.path.join(bundle.root, path)
        # Agents may have an absolute path too.
        if os.path.isabs(path) or not os.path.exists(full):
            continue
        for file in _sources(full, bundle) if os.path.isdir(full) else [full]:
            files.update(bundle.add(file, f"the package {path} in {source}"))
    return files


def _in_lock(source: str, bundle: Bundle) -> list[str]:
    locked = environment.LOCKED.findall(environment.decode(bundle.files[source].content).replace("\r", ""))
    # The project itself is not installed.
    return [environment.beside(source, place) for *_, place in locked if "://" not in place and place != "."]


def _in_requirements(source: str, bundle: Bundle) -> list[str]:
    """Returns paths that begin in the root, as they do for pip in the folder of the workflow."""
    paths, files = [], [source]
    for file in files:
        text = environment.decode(bundle.files[bundle.add(file, f"a file that {source} includes")[0]].content)
        files += [other for other in environment.included(file, text) if other not in files]
        folders = [it for it in environment.options(text, "--find-links", "-f") if "://" not in it]
        paths += [*folders, *(environment.beside(file, folder) for folder in folders)]
        for line in text.splitlines():
            match = _PATH.match(line)
            path = match[1].strip() if match else ""
            is_path = path.startswith(".") or "/" in path or path.endswith(_ARCHIVES) or "-e" in line.split()[:1]
            if is_path and "://" not in path:
                paths.append(path)
    return paths


def _sources(folder: str, bundle: Bundle) -> list[str]:
    """Returns the files from which a folder builds its package, without the data and the workflows beside them."""
    names = sorted(name for name in os.listdir(folder) if not name.startswith("."))
    paths = {name: os.path.join(folder, name) for name in names}
    if not any(name in _BUILD_FILES for name in names):
        return [paths[name] for name in names if name.endswith(_ARCHIVES)]
    settings = ""
    for name in set(names).intersection(_BUILD_FILES):
        with open(paths[name], encoding="utf-8", errors="replace") as file:
            settings += file.read()
    words = set(re.findall(r"[\w.-]+", settings))
    words |= {word.replace("-", "_").lower() for word in words}

    def is_package(name: str) -> bool:
        is_regular = os.path.isfile(os.path.join(paths[name], "__init__.py"))
        return os.path.isdir(paths[name]) and name not in _NO_SOURCES and (name == "src" or is_regular or name in words)

    found = []
    for name in filter(is_package, names):
        files = [it for it in modules.package_files(paths[name]) if ".egg-info" not in it[0]]
        code = [file for file, _ in files if modules.is_code(file)]
        if code or name == "src":
            data = modules.small_data(files)
            ignored.warn_about_data(bundle, paths[name], data)
            found += [*code, *data]
    has_packages = bool(found)
    for name in names:
        stem, ending = os.path.splitext(name)
        is_module = ending == ".py" and (stem in words or not has_packages)
        if os.path.isfile(paths[name]) and (name in {*_BUILD_FILES, *words} or _USUAL_FILES.match(name) or is_module):
            found.append(paths[name])
    return found
