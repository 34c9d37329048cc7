"""Completes the `packages` of steps, for workflows in Python and in the language.

It adds the files that requirements and locks need: included files, `.`, `-e ./lib`, wheels and `--find-links`. They go
into the bundle, and their digests into the id of the environment. So a change installs the packages again.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from .. import MesonError
from .._values import toml
from . import environment, modules, worktree
from .bundle import SAME_PACKAGES, Bundle
from .project import steps_of

if TYPE_CHECKING:
    from .._schema import Packages

_BUILD_FILES = ("pyproject.toml", "setup.py", "setup.cfg", "MANIFEST.in")
_USUAL_FILES = re.compile(r"README|LICEN[CS]E|COPYING|NOTICE|VERSION|requirements.*\.txt$", re.IGNORECASE)
_NO_SOURCES = ("build", "dist", "node_modules", "tests", "test")
_ARCHIVES = (".whl", ".tar.gz", ".zip")
# A requirement with a path: `.[dev]`, `lib/x.whl` or `name @ file:./lib`.
_PATH = re.compile(r"(?:[\w.\[\], -]+@\s*)?(file:(?://)?)?([^-;\[].*?)\s*(?:[;\[#].*|\s--.*)?")


def add(definition: dict[str, Any], bundle: Bundle) -> None:
    known: dict[tuple[str, str], Packages] = {}
    for step in steps_of(definition):
        if (packages := step.get("packages")) and packages["file"] != SAME_PACKAGES:
            step["packages"] = known.setdefault((packages["format"], packages["file"]), packages)
    for packages in known.values():
        digests = "".join(f"{path} {bundle.digest(path)}\n" for path in sorted(_files(packages, bundle)))
        packages["digest"] = hashlib.sha256(digests.encode()).hexdigest()[:16]


def _files(packages: Packages, bundle: Bundle) -> set[str]:
    """Returns the files that decide what is installed. Adds the indexes of a lock."""
    source, files = packages["file"], set()

    def read(path: str) -> bytes:
        added = bundle.add(path, f"the file {path} that {source} needs")
        if added != [bundle.path_of(path)]:
            raise MesonError(f"cannot use {path} in {source}: it is a folder; name the file in it")
        files.update(added)
        return bundle.files[added[0]].content

    if packages["format"] == "lock":
        project = environment.beside(source, "pyproject.toml")
        lock, settings = (toml.parse(environment.decode(read(it)), it) for it in (source, project))
        paths, indexes = _in_lock(source, lock, settings)
        # It is a template, in which `$` has a meaning.
        packages["indexes"] = json.dumps(indexes).replace("$", "\\u0024")
    else:
        paths = [path for it in environment.read_requirements(source, read) for path in _in_requirements(it)]
    version = environment.beside(source, ".python-version")
    if os.path.isfile(os.path.join(bundle.root, version)):
        files.update(bundle.add(version, f"the Python version of {source}"))
    for path in paths:
        full = os.path.join(bundle.root, path)
        # Agents may have an absolute path too.
        if os.path.isabs(path) or not os.path.exists(full):
            continue
        for file in _sources(full, bundle) if os.path.isdir(full) else [full]:
            files.update(bundle.add(file, f"the package {path} in {source}"))
    return files


def _in_lock(source: str, lock: dict[str, Any], project: dict[str, Any]) -> tuple[list[str], dict[str, list[str]]]:
    """Returns the local paths, and the packages of each index that the project names. Agents may have no parser."""
    named = json.dumps(project.get("tool", {}).get("uv", {}), ensure_ascii=False)
    paths: dict[str, None] = {}
    indexes: dict[str, list[str]] = {}
    for package in lock.get("package", ()):
        kind, place = next(iter(package.get("source", {}).items()), ("", "."))
        # The project itself is not installed.
        if "://" not in place and place != ".":
            paths[environment.beside(source, place)] = None
        if kind == "registry" and ("://" not in place or (place.rstrip("/") in named and "//pypi.org/" not in place)):
            indexes.setdefault(place, []).append(f"{package['name']}=={package['version']}")
    return list(paths), indexes


def _in_requirements(file: environment.Requirements) -> list[str]:
    """Returns paths that begin in the root, as they do for pip in the folder of the workflow."""
    folders = [it for it in file.values("-f") if "://" not in it]
    paths = [*folders, *(environment.beside(file.path, folder) for folder in folders)]
    for match in filter(None, map(_PATH.fullmatch, file.values(""))):
        path = unquote(match[2]) if match[1] else match[2]
        if (match[1] or path.startswith(".") or "/" in path or path.endswith(_ARCHIVES)) and "://" not in path:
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
        with open(paths[name], "rb") as file:
            settings += environment.decode(file.read())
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
            found += [*code, *worktree.package_data(bundle, paths[name], modules.small_data(files))]
    has_packages = bool(found)
    for name in names:
        stem, ending = os.path.splitext(name)
        is_module = ending == ".py" and (stem in words or not has_packages)
        if os.path.isfile(paths[name]) and (name in {*_BUILD_FILES, *words} or _USUAL_FILES.match(name) or is_module):
            found.append(paths[name])
    return found
