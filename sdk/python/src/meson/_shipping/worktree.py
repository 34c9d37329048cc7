"""The files of a whole project: all that git does not ignore."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence

from .. import MesonError
from ..bundle import _MAX_FILES, _MAX_UNPACKED_BYTES, Bundle

_REMEDY = "add it to .gitignore; if the script reads it, name it in `data` (mesonctl run --data PATH)"
_LIST = ("ls-files", "-z", "--cached", "--others", "--exclude-standard")


class Worktree(str):
    """Stands for the whole project in the `files` of a step. Its text is `.`."""

    # The paths that the step gets in another way.
    without: Sequence[str] = ()


def git(folder: str, *arguments: str) -> str | None:
    """Returns the output of git. `None`: it has failed, or is not installed."""
    if not shutil.which("git"):
        return None
    done = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=False)
    return None if done.returncode else os.fsdecode(done.stdout)


def is_versioned(folder: str) -> bool:
    """Returns whether a folder is in a repository that does not ignore it."""
    prefix = git(folder, "rev-parse", "--show-prefix")
    return prefix is not None and (not prefix.strip() or git(folder, "check-ignore", "--quiet", ".") is None)


def add(bundle: Bundle, without: Sequence[str]) -> list[str]:
    """Adds the project to a bundle, and returns the paths. Refuses a large one before it reads a file."""
    paths, total = [], 0
    sizes: Counter[str] = Counter()
    for path in _files(bundle.root, "", tuple(f"{it}/" for it in without), ()):
        if path != path.encode(errors="replace").decode():
            raise MesonError(f"cannot send {path!r}: its name is not UTF-8; rename it, or add it to .gitignore")
        paths.append(path)
        size = os.path.getsize(os.path.join(bundle.root, path))
        sizes[path.partition("/")[0]] += size
        total += size
        if len(paths) > _MAX_FILES:
            name = Counter(it.partition("/")[0] for it in paths).most_common(1)[0][0]
            raise MesonError(f"cannot send {bundle.root}: it has over {_MAX_FILES:,} files, most in {name}; {_REMEDY}")
    if total > _MAX_UNPACKED_BYTES:
        name, size = sizes.most_common(1)[0]
        raise MesonError(
            f"cannot send {bundle.root}: the limit is 16 MB compressed, and {name} has {size >> 20:,} MB; {_REMEDY}"
        )
    bundle.remedy = _REMEDY
    for path in paths:
        bundle.add_as(os.path.join(bundle.root, path), path, "the project")
    return paths


def _files(folder: str, prefix: str, without: tuple[str, ...], around: tuple[str, ...]) -> Iterator[str]:
    """Follows submodules and links. `around` has the real paths of the folders that have led here."""
    around = (*around, os.path.join(os.path.realpath(folder), ""))
    names = _names(folder)
    without += tuple(prefix + it.removesuffix("pyvenv.cfg") for it in names if it.endswith("/pyvenv.cfg"))
    for name in names:
        full, path, parts = os.path.join(folder, name), prefix + name, name.split("/")
        if f"{path}/".startswith(without) or "__pycache__" in parts:
            continue
        if os.path.isdir(full):
            is_circle = any(it.startswith(os.path.join(os.path.realpath(full), "")) for it in around)
            if not is_circle and not os.path.exists(os.path.join(full, "pyvenv.cfg")):
                yield from _files(full, f"{path}/", without, around)
        elif parts[-1] == ".env" and not git(folder, "ls-files", "--", name):
            message = f"{path} is not sent, because it may have passwords; use secrets, or name it in `data`"
            warnings.warn(message, stacklevel=1)
        elif os.path.isfile(full):
            yield path


def _names(folder: str) -> list[str]:
    if not shutil.which("git") and not os.path.exists(os.path.join(folder, ".gitignore")):
        return sorted(set(os.listdir(folder)) - {".git"})
    if is_versioned(folder):
        listed = git(folder, *_LIST)
    else:
        # An empty repository in another place lets git read the .gitignore files.
        with tempfile.TemporaryDirectory() as empty:
            git(empty, f"--git-dir={empty}", "init", "--bare", "--quiet")
            listed = git(folder, f"--git-dir={empty}", "--work-tree=.", *_LIST)
    if listed is None:
        raise MesonError(f"cannot apply .gitignore in {folder}: `git ls-files` does not work there; install git")
    return sorted({it.rstrip("/") for it in listed.split("\0") if it})
