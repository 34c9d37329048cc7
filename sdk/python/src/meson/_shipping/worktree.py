"""The files of a whole project: all that git does not ignore."""

from __future__ import annotations

import os
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence

from .. import MesonError
from ..bundle import _MAX_FILES, _MAX_UNPACKED_BYTES, Bundle
from .ignored import Rules

_REMEDY = "add it to .gitignore; if the script reads it, name it in `data` (mesonctl run --data PATH)"


class Worktree(str):
    """Stands for the whole project in the `files` of a step. Its text is `.`."""

    # The paths that the step gets in another way.
    without: Sequence[str] = ()


def add(bundle: Bundle, without: Sequence[str]) -> list[str]:
    """Adds the project to a bundle, and returns the paths. Refuses a large one before it reads a file."""
    paths, total = [], 0
    sizes: Counter[str] = Counter()
    for path in _files(Rules(bundle.root), bundle.root, "", tuple(f"{it}/" for it in without), ()):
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


def _files(rules: Rules, folder: str, prefix: str, without: tuple[str, ...], around: tuple[str, ...]) -> Iterator[str]:
    """Follows submodules and links. `around` has the real paths of the folders that have led here."""
    folder = os.path.realpath(folder)
    around = (*around, os.path.join(folder, ""))
    names = rules.names(folder)
    without += tuple(prefix + it.removesuffix("pyvenv.cfg") for it in names if it.endswith("/pyvenv.cfg"))
    names = [it for it in names if not f"{prefix}{it}/".startswith(without) and "__pycache__" not in it.split("/")]
    places = {name: os.path.normpath(os.path.join(folder, name)) for name in names}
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
            yield path


def _is_circle_or_environment(real: str, around: tuple[str, ...]) -> bool:
    inside = os.path.join(real, "")
    return any(it.startswith(inside) for it in around) or os.path.exists(f"{inside}pyvenv.cfg")
