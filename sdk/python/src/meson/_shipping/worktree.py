"""The files of a whole project or package: all that git does not ignore, and that are not private."""

from __future__ import annotations

import os
import stat
import warnings
from collections import Counter
from collections.abc import Collection, Iterator, Sequence

from .. import MesonError
from .._values import long
from . import private
from .bundle import _MAX_FILES, Bundle
from .ignored import Rules
from .stored_code import StoredCode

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
    # Whether the user has asked for a copy.
    is_declared = False
    # The name of its step. Empty: unknown.
    step = ""
    # Whether that runs in the real folder, so that only a retry gets the copy.
    is_for_retry = False
    # Whether its script is that of `mesonctl run -- COMMAND`.
    is_command = False


def add(bundle: Bundle, without: Sequence[str], for_retry_of: str) -> list[str]:
    """Adds the project to a bundle, and returns the paths. Refuses a large one before it reads a file."""
    found = _project(bundle, "", without, StoredCode(bundle.root, for_retry_of) if for_retry_of else None)
    _warn_about_links(found)
    return bundle.add_all(found, f"the project {bundle.root}")


def is_root(bundle: Bundle, file: str) -> bool:
    """Returns whether a path in `files` names the whole project."""
    full = os.path.join(bundle.root, file)
    return os.path.isdir(full) and os.path.samefile(full, bundle.root)


def add_root(bundle: Bundle, file: str) -> list[str]:
    """Adds the project under a name from `files`, and returns the paths."""
    path = bundle.path_of(file) or "."
    return bundle.add_all(_project(bundle, "" if path == "." else f"{path}/", ()), f"the project {bundle.root}")


def _project(bundle: Bundle, prefix: str, without: Sequence[str], rules: Rules | None = None) -> list[_Found]:
    found = []
    skipped = tuple(f"{it}/" for it in without)
    for file, path, status in _files(bundle, rules or Rules(bundle.root), bundle.root, prefix, skipped, ()):
        if path != path.encode(errors="replace").decode():
            raise MesonError(f"cannot send {path!r}: its name is not UTF-8; rename it, or add it to .gitignore")
        found.append((file, path, status))
        if len(found) > _MAX_FILES:
            name = Counter(it[1].partition("/")[0] for it in found).most_common(1)[0][0]
            raise MesonError(f"cannot send {bundle.root}: it has over {_MAX_FILES:,} files, most in {name}; {_REMEDY}")
    bundle.remedy = _REMEDY
    return sorted(found, key=lambda it: it[1])


def paths_in(root: str) -> set[str]:
    """Returns the files of a project, and the folders around them. Lists the private files in a warning."""
    bundle, found = Bundle(os.path.realpath(root)), set()
    for _, path, _ in _project(bundle, "", ()):
        while path and path not in found:
            found.add(path)
            path = path.rpartition("/")[0]
    bundle.warn_about_left_out()
    return found


def package_data(bundle: Bundle, package: str, files: list[str]) -> list[str]:
    """Returns those data files of a package that are neither ignored nor private."""
    new = {it: os.path.realpath(it) for it in files if bundle.path_of(it) not in bundle.files}
    if not new:
        return files
    whole = [os.path.realpath(it) for it in (package, os.path.join(package, "__init__.py"))]
    try:
        ignored = Rules(bundle.root).ignored([*whole, *new.values()])
    except MesonError as error:
        ignored = set()
        warnings.warn(f"the package {package} is sent with its data files: {error}", stacklevel=1)
    # A rule for a generated or installed package does not tell its files apart.
    causes = {it: private.IS_IGNORED for it, real in new.items() if real in ignored and ignored.isdisjoint(whole)}
    causes.update({it: private.IS_PRIVATE for it in new if bundle.private.has(it)})
    bundle.left_out.update({bundle.path_of(it) or it: cause for it, cause in causes.items()})
    return [it for it in files if it not in causes]


def entries(root: str, folder: str, named: Collection[str]) -> Iterator[tuple[str, str]]:
    """Returns the `long.entries` of a folder in a value, without the private ones that are not `named`.

    The rules of git apply if the folder has the `root` of the project.
    """
    real, hidden, left_out = os.path.realpath(folder), private.Private(), []
    allowed = paths_in(real) if os.path.join(os.path.realpath(root), "").startswith(os.path.join(real, "")) else None

    def is_left_out(entry: str) -> bool:
        if allowed is not None:
            return entry.replace(os.sep, "/") not in allowed
        path = os.path.join(real, entry)
        if path in named or not hidden.has(path):
            return False
        left_out.append(os.path.join(os.path.basename(os.path.abspath(folder)), entry))
        return True

    for entry, link in long.entries(folder, is_left_out=is_left_out):
        # Without `.git`, such a link would lead nowhere.
        yield entry, "" if link and private.is_annexed(os.path.realpath(os.path.join(real, entry))) else link
    private.warn(left_out, private.IS_PRIVATE)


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


def _files(
    bundle: Bundle, rules: Rules, folder: str, prefix: str, without: tuple[str, ...], around: tuple[str, ...]
) -> Iterator[_Found]:
    """Follows submodules and links. `around` has the real paths of the folders that have led here."""
    folder = os.path.realpath(folder)
    around = (*around, os.path.join(folder, ""))
    names = rules.names(folder)
    without += tuple(prefix + it.removesuffix("pyvenv.cfg") for it in names if it.endswith("/pyvenv.cfg"))
    names = [it for it in names if not f"{prefix}{it}/".startswith(without) and "__pycache__" not in it.split("/")]
    plain = _plain_files(around[-1], names, bundle.private)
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
            yield from _files(bundle, rules, real, f"{path}/", without, around)
        elif bundle.private.has(places[name]):
            bundle.left_out[path] = private.IS_PRIVATE
        elif os.path.isfile(real):
            yield real, path, os.stat(real)


def _plain_files(start: str, names: list[str], hidden: private.Private) -> dict[str, os.stat_result]:
    """Returns the files that need no further check. No link leads to them."""
    folders = {it.rpartition("/")[0] for it in names}
    direct = {it for it in folders if os.path.realpath(start + it) == os.path.normpath(start + it)}
    found = {}
    for name in names:
        try:
            status = os.lstat(start + name)
        except OSError:
            continue
        if name.rpartition("/")[0] in direct and stat.S_ISREG(status.st_mode) and not hidden.has(start + name, status):
            found[name] = status
    return found


def _is_circle_or_environment(real: str, around: tuple[str, ...]) -> bool:
    inside = os.path.join(real, "")
    return any(it.startswith(inside) for it in around) or os.path.exists(f"{inside}pyvenv.cfg")
