"""`Script`: a program with flags, which a workflow calls, maps and searches like a function."""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any

from .. import MesonError
from .._runtime.context import caller
from .._runtime.warning import warn_user
from .._shipping.worktree import Worktree
from . import flow, in_place, inheritance, words, workdir
from .options import missing_defaults
from .placeholders import Placeholder, user_line
from .programs import File, add_step, name_of
from .steps import Step
from .templates import ProjectFile

# The arguments of `search`, with their defaults.
SEARCH: dict[str, Any] = dict(Step.search.__kwdefaults__ or {})
_COMPARE_TIMES = ("make", "snakemake", "ninja")
NEED_COPY = ("cache", "checkpoint", "image")


class Script:
    """A program that runs in a copy of the project, or in place. Its output `files` has the files that it keeps.

        train = meson.Script("train.py", ["--epochs", 3], resources={"gpus": 1})

    In a workflow, `train(lr=0.1)` adds `--lr=0.1`. It starts with the changes of the scripts that it waits for.
    See docs/guides/scripts.md.

    Args:
        program: A file for `python3`, or a list with a program and its first arguments.
        flag_format: How the program gets a flag. A space separates two arguments.
        placeholders: Whether the command places its flags itself, with `{lr}`, `{--augment}` and `{trial}`.
        options: The arguments of `@step`, and `keep`, `checkpoint`, `data`, `inherit`, `resume`, `in_place` and
            `keep_code`.
    """

    def __init__(
        self,
        program: File | Sequence[str],
        args: Sequence[object] = (),
        *,
        flag_format: str = "--{name}={value}",
        placeholders: bool = False,
        **options: Any,
    ) -> None:
        if isinstance(args, str) or not program:
            raise MesonError(f'Script(){user_line()} needs a program and a list; write Script("a.py", ["--fast"])')
        if "{value}" not in flag_format:
            raise MesonError(f"cannot use the flag format {flag_format!r}{user_line()}; write --{{name}}={{value}}")
        self._argv: list[object]
        if isinstance(program, (str, os.PathLike)):
            file = os.fspath(program)
            self._argv = ["python3", ProjectFile(file), *args]
        else:
            file = next((it for it in map(str, program) if re.fullmatch(r"[\w./-]+\.(py|sh|R)", it)), "")
            self._argv = [*program, *args]
        self.__name__ = name_of(file)[:60] or "command"
        self._file = file
        self._format = flag_format
        self._has_placeholders = placeholders
        # Whether a search gives each trial its number.
        self.numbers_trials = placeholders and words.has_placeholder(self._argv, "trial")
        self._options = options
        self._fixed: dict[str, object] = {}

    def __repr__(self) -> str:
        return f"<script {self.__name__}>"

    def __call__(self, /, **flags: object) -> Any:
        """Runs the program with these flags. For other names, write `train(**{"optimizer.lr": 0.1})`."""
        flags = {**self._fixed, **flags}
        if running := caller():
            return running.call(self, (), flags)
        defaults = missing_defaults(flow.recording().defaults, self._options)
        defaults.pop("warm", None)
        options, folder = {**self._options, **defaults, "files": self.files()}, self._folder()
        given = self._argv
        if folder:
            given = [it.path if isinstance(it, ProjectFile) else it for it in given]
            options = _in_place(options, folder)
        else:
            options = {"keep": ["."], **options, "files": [*options["files"], *defaults.get("files", ())]}
            if type(given[0]) is str and given[0] in _COMPARE_TIMES:
                warn_user(
                    f"{given[0]} compares the times of files, which the copy of the project does not keep, so it may "
                    "skip work; use --in-place, or add its targets to .gitignore"
                )
        if self._has_placeholders:
            script = words.placed(given, flags)
        else:
            script = {"argv": words.appended(given, flags, self._format)}
        resumes = options.pop("resume", False)
        inherits = options.pop("inherit", True)
        for_files = ("in_place", "keep_code", workdir.HAS_TICKET, workdir.IS_COMMAND)
        options = {name: it for name, it in options.items() if name not in for_files}
        call = add_step("script", {"command": {"script": script}}, options, self.__name__)
        if resumes:
            call.fields["options"] = {**call.fields.get("options", {}), "resumes": True}
        if inherits:
            call.fields[inheritance.CHOSEN] = workdir.chosen(options)
        return Placeholder(call)

    def _folder(self) -> in_place.Folder | None:
        """Returns the folder in which it runs. `None`: it runs in a copy."""
        wish = self._options.get("in_place")
        if wish is not None and not isinstance(wish, bool):
            raise MesonError(f"cannot use in_place={wish!r}{user_line()}; write True or False")
        folder = None if wish is False else in_place.current(self._file)
        return folder if folder and (wish or folder.is_default) else None

    def _turns(self, max_parallel: int | None) -> int | None:
        """Programs in one folder would overwrite each other's files."""
        return 1 if max_parallel is None and self._folder() else max_parallel

    def start(self, /, **flags: object) -> Any:
        """Starts the program in a dynamic workflow, and returns a future."""
        if running := caller():
            return running.start(self, (), {**self._fixed, **flags})
        raise MesonError(f"cannot call start(){user_line()}: it needs a function with @workflow(dynamic=True)")

    def files(self) -> list[str]:
        """Returns the `files` of its steps: the project, and those that the user has added."""
        project, added = Worktree("."), self._options.get("files") or []
        if self._folder():
            project.in_place, project.is_kept = True, bool(self._options.get("keep_code"))
            return [project] if project.is_kept else []
        project.without = workdir.linked(self._options)
        project.is_declared = self._options.get("in_place") is False
        project.step = str(self._options.get("name") or self.__name__)
        project.is_for_retry = bool(self._options.get(workdir.HAS_TICKET))
        project.is_command = workdir.IS_COMMAND in self._options
        if isinstance(added, str):
            raise MesonError(f'cannot use files = {added!r}{user_line()}: it must be a list, like files=["..."]')
        return [project, *map(os.fspath, added)]

    def map(
        self, *, max_parallel: int | None = None, max_failures: float | str = 0.0, zip: bool = False, **flags: object
    ) -> Any:
        """Runs the program for each combination of the lists: `train.map(seed=[1, 2, 3])`. See `Step.map`."""
        if running := caller():
            return running.call(
                self.map, (), dict(flags, max_parallel=max_parallel, max_failures=max_failures, zip=zip)
            )
        with flow.ForEach(flags, self._turns(max_parallel), max_failures, zip) as variables:
            values = iter(variables if len(flags) > 1 else [variables])
            return self(**{name: next(values) for name in flags})

    def search(self, space: Mapping[str, object], **options: Any) -> Any:
        """Searches the values of flags, with the arguments and the result of `Step.search`."""
        for name in options.keys() - SEARCH.keys():
            raise MesonError(f"unknown argument {name!r} of search(){user_line()}; use one of {', '.join(SEARCH)}")
        if running := caller():
            return running.call(self.search, (space,), options)
        options["max_parallel"] = self._turns(options.get("max_parallel"))
        mixes = self._options.get("resume") or (self._options.get("keep") and options["max_parallel"] != 1)
        if mixes and self._folder() and not self.numbers_trials:
            raise MesonError(
                f"cannot search in place{user_line()}: its trials would resume from, or keep, each other's files; "
                "give each its own folder with --placeholders and {trial}, or run in copies"
            )
        return flow.recording().search(self, space, {**SEARCH, **options})

    def partial(self, /, **flags: object) -> Script:
        """Returns the script with flags for all its calls, iterations and trials."""
        changed = copy.copy(self)
        changed._fixed = {**self._fixed, **flags}
        return changed

    def with_options(self, **options: Any) -> Script:
        """Returns the script with other options: `train.with_options(retries=0)`."""
        changed = copy.copy(self)
        changed._options = {**self._options, **options}
        return changed


def _in_place(options: dict[str, Any], folder: in_place.Folder) -> dict[str, Any]:
    """Returns the options of a step in the folder. Meson writes nothing there, and the folder has its data already."""
    needs_copy = [it for it in NEED_COPY if options.get(it)] + ["data"] * isinstance(options.get("data"), Mapping)
    for name in needs_copy:
        raise MesonError(
            f"cannot use `{name}` in place{user_line()}: it needs a copy of the folder; remove it, or run in a copy "
            "with --copy or in_place=False"
        )
    place = {"path": folder.path, "inode": folder.inode}
    if options.pop(workdir.IS_REUSABLE, True):
        place["is_reusable"] = True
    return {**options, "data": None, "cold": True, workdir.IN_PLACE: place}
