"""Asks git which files it ignores. If there may be rules that git cannot apply, that is an error."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from .. import MesonError

# Hooks have these variables. With only the first one, git takes the current folder for the top.
_OF_HOOKS = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
# git only warns about these files, and continues without their rules.
_UNREAD = re.compile(r"unable to access '.*(\.gitignore|info/exclude)'")
# A rule for a name in any folder, like `*.pem`, but not one for everything.
_FOR_NAME = re.compile(rb"!?(\*\*/)?[^/]*[^/*.!\s][^/]*/?\s*")


def git(folder: str, *arguments: str, paths: Sequence[str] = ()) -> str:
    """Returns the output of git, which reads `paths`. Raises `MesonError` if it fails or is not installed."""
    cannot = f"cannot apply .gitignore in {folder}"
    if not shutil.which("git"):
        raise MesonError(f"{cannot}: there is no program git in the PATH; install git")
    top = _repository(Path(folder).resolve())
    keeps = top and top == _named_top() and not arguments[0].startswith("--git-dir")
    env = {name: value for name, value in os.environ.items() if keeps or name not in _OF_HOOKS}
    text = os.fsencode("".join(f"{it}\0" for it in paths))
    done = subprocess.run(
        ["git", *arguments], cwd=folder, env={**env, "LC_ALL": "C"}, input=text, capture_output=True, check=False
    )
    message = os.fsdecode(done.stderr).strip()
    has_no_match = done.returncode == 1 and "check-ignore" in arguments
    if (done.returncode and not has_no_match) or _UNREAD.search(message):
        raise MesonError(f"{cannot}: git has failed; correct what it reports:\n{message}")
    return os.fsdecode(done.stdout)


def is_versioned(folder: str) -> bool:
    """Returns whether a folder is in a repository that does not ignore it."""
    real = Path(folder).resolve()
    top = _repository(real)
    # Inside of the folder, `.` would also match a rule for its content, like `folder/*`.
    return top is not None and (top == real or not git(str(real.parent), "check-ignore", f"./{real.name}"))


def top_of(folder: str) -> str:
    """Returns the top of the repository that has a folder. Empty: there is none, or it ignores the folder."""
    return str(_repository(Path(folder).resolve())) if is_versioned(folder) else ""


def tracked(folder: str) -> set[str]:
    """Returns the tracked paths in a folder. If git fails, no path counts as tracked."""
    try:
        return set(git(folder, "ls-files", "-z").split("\0")) if _repository(Path(folder).resolve()) else set()
    except MesonError:
        return set()


class Rules:
    """The rules for a project, and for the places to which its links lead."""

    def __init__(self, root: str) -> None:
        self._root = Path(root).resolve()
        self._is_versioned = is_versioned(root)

    def names(self, folder: str) -> list[str]:
        """Returns the paths in a folder that are not ignored. The caller looks into those that are folders."""
        listed = self._ask(folder, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        return sorted(set(os.listdir(folder)) - {".git"} if listed is None else {it.rstrip("/") for it in listed})

    def ignored(self, paths: Sequence[str]) -> set[str]:
        """Returns the ignored ones of some real paths."""
        by_folder: dict[str, list[str]] = {}
        for folder, name in map(os.path.split, paths):
            by_folder.setdefault(folder, []).append(f"./{name}")
        # git-annex keeps the content of tracked files there.
        found = {it for it in paths if ".git" in Path(it).parts and "/.git/annex/objects/" not in it}
        for folder, names in by_folder.items():
            if ".git" not in Path(folder).parts:
                matches = self._ask(folder, "check-ignore", "-z", "--stdin", paths=names) or ()
                found.update(os.path.join(folder, it.removeprefix("./")) for it in matches)
        return found

    def _ask(self, folder: str, *arguments: str, paths: Sequence[str] = ()) -> list[str] | None:
        """Returns the paths that git prints. `None`: there is neither git nor a rule."""
        real = Path(folder).resolve()
        top, is_inside = _repository(real), real.is_relative_to(self._root)
        if top and (self._is_versioned or not is_inside or top.is_relative_to(self._root)):
            return git(folder, *arguments, paths=paths).split("\0")[:-1]
        if not shutil.which("git") and not os.path.lexists(real / ".gitignore"):
            return None
        # An empty repository in another place lets git read the .gitignore files.
        with tempfile.TemporaryDirectory() as empty:
            git(folder, f"--git-dir={empty}", "init", "--bare", "--quiet", "--template=")
            Path(empty, "info").mkdir()
            Path(empty, "info", "exclude").write_bytes(b"\n".join(self._for_names()))
            tree = f"--work-tree={self._root if is_inside else real}"
            return git(folder, f"--git-dir={empty}", tree, *arguments, paths=paths).split("\0")[:-1]

    def _for_names(self) -> Iterator[bytes]:
        """Returns the rules that also hold outside of the repository, and in a project that it ignores as a whole."""
        root, top = self._root, _repository(self._root)
        files = [root / git(str(root), "rev-parse", "--git-path", "info/exclude").rstrip("\n")] if top else []
        files += [it / ".gitignore" for it in [*reversed(root.parents), root] if it.is_relative_to(top or root)]
        for file in filter(Path.exists, files):
            try:
                yield from filter(_FOR_NAME.fullmatch, file.read_bytes().splitlines())
            except OSError as error:
                raise MesonError(f"cannot apply {file}: {error.strerror}; make it readable") from None


def _repository(real: Path) -> Path | None:
    """Returns the top of the repository around a folder, even if git refuses it."""
    for folder in [real, *real.parents]:
        if os.path.lexists(folder / ".git") or folder == _named_top():
            return folder
    return None


def _named_top() -> Path | None:
    """Returns the top of a repository that has no `.git`, because variables name it."""
    top = os.environ.get("GIT_WORK_TREE")
    return Path(top).resolve() if top and "GIT_DIR" in os.environ else None
