"""The files of a whole project: all that git does not ignore."""

from __future__ import annotations

import os
import stat
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress

from .. import MesonError
from ..bundle import _MAX_FILES, Bundle
from .ignored import Rules

_REMEDY = "add it to .gitignore; if the script reads it, name it in `data` (mesonctl run --data PATH)"

# A file, its path in the bundle, and its status.
_Found = tuple[str, str, os.stat_result]


class Worktree(str):
    """Stands for the whole project in the `files` of a step. Its text is `.`."""

    # The paths that the step gets in another way.
    without: Sequence[str] = ()
    # Whether its script runs in place, and so needs no copy. `None`: the project decides.
    in_place: bool | None = False
    # Whether it is sent even then, so that the run shows its code.
    is_kept = False


def add(bundle: Bundle, without: Sequence[str]) -> list[str]:
    """Adds the project to a bundle, and returns the paths. Refuses a large one before it reads a file."""
    found = []
    for file, path, status in _files(Rules(bundle.root), bundle.root, "", tuple(f"{it}/" for it in without), ()):
        if path != path.encode(errors="replace").decode():
            raise MesonError(f"cannot send {path!r}: its name is not UTF-8; rename it, or add it to .gitignore")
        found.append((file, path, status))
        if len(found) > _MAX_FILES:
            name = Counter(it[1].partition("/")[0] for it in found).most_common(1)[0][0]
            raise MesonError(f"cannot send {bundle.root}: it has over {_MAX_FILES:,} files, most in {name}; {_REMEDY}")
    bundle.remedy = _REMEDY
    _warn_about_links(found)
    _warn_about_empty_folders(bundle.root, found, without)
    return bundle.add_all(sorted(found, key=lambda it: it[1]), f"the project {bundle.root}")


def _warn_about_links(found: list[_Found]) -> None:
    """Warns if several paths lead to one file. Python modules are left out, because scripts rarely change them."""
    paths: dict[tuple[int, int], str] = {}
    for _, path, status in found:
        if (
            status.st_ino
            and (other := paths.setdefault((status.st_dev, status.st_ino), path)) != path
            and not path.endswith(".py")
        ):
            message = (
                f"{path} and {other} are linked, but a script gets separate copies; if it changes one, use --in-place"
            )
            return warnings.warn(message, stacklevel=1)


def _warn_about_empty_folders(root: str, found: list[_Found], without: Sequence[str]) -> None:
    """Looks at the two upper levels."""
    parents = {"", *(path.partition("/")[0] + "/" for _, path, _ in found if "/" in path)}
    with suppress(OSError):
        folders = [
            parent + it.name
            for parent in sorted(parents)
            for it in os.scandir(os.path.join(root, parent))
            if it.is_dir()
        ]
        for path in folders:
            with os.scandir(os.path.join(root, path)) as entries:
                if not next(entries, None) and path not in without and not path.startswith("."):
                    message = (
                        f"the empty folder {path} is not sent; if a script needs it, add a file like {path}/.gitkeep"
                    )
                    return warnings.warn(message, stacklevel=1)


def _files(
    rules: Rules, folder: str, prefix: str, without: tuple[str, ...], around: tuple[str, ...]
) -> Iterator[_Found]:
    """Follows submodules and links. `around` has the real paths of the folders that have led here."""
    folder = os.path.realpath(folder)
    around = (*around, os.path.join(folder, ""))
    names = rules.names(folder)
    without += tuple(prefix + it.removesuffix("pyvenv.cfg") for it in names if it.endswith("/pyvenv.cfg"))
    names = [it for it in names if not f"{prefix}{it}/".startswith(without) and "__pycache__" not in it.split("/")]
    plain = _plain_files(around[-1], names)
    yield from ((around[-1] + name, prefix + name, status) for name, status in plain.items())
    places = {name: os.path.normpath(os.path.join(folder, name)) for name in names if name not in plain}
    targets = {name: os.path.realpath(it) for name, it in places.items() if os.path.exists(it)}
    targets = {name: it for name, it in targets.items() if not _is_circle_or_environment(it, around)}
    ignored = rules.ignored([it for name, it in targets.items() if it != places[name]])
    for name, real in targets.items():
        path = prefix + name
        if real in ignored:
            message = f"{path} is not sent, because git ignores its target; if the script reads it, name it in `data`"
            warnings.warn(message, stacklevel=1)
        elif os.path.isdir(real):
            yield from _files(rules, real, f"{path}/", without, around)
        elif any(os.path.basename(it) == ".env" and not rules.is_tracked(it) for it in {places[name], real}):
            message = f"{path} is not sent, because it may have passwords; use secrets, or name it in `data`"
            warnings.warn(message, stacklevel=1)
        elif os.path.isfile(real):
            yield real, path, os.stat(real)


def _plain_files(start: str, names: list[str]) -> dict[str, os.stat_result]:
    """Returns the files that need no further check, with one system call for each. No link leads to them."""
    folders = {it.rpartition("/")[0] for it in names}
    direct = {it for it in folders if os.path.realpath(start + it) == os.path.normpath(start + it)}
    found = {}
    for name in names:
        folder, _, last = name.rpartition("/")
        try:
            status = os.lstat(start + name)
        except OSError:
            continue
        if folder in direct and last != ".env" and stat.S_ISREG(status.st_mode):
            found[name] = status
    return found


def _is_circle_or_environment(real: str, around: tuple[str, ...]) -> bool:
    inside = os.path.join(real, "")
    return any(it.startswith(inside) for it in around) or os.path.exists(f"{inside}pyvenv.cfg")
