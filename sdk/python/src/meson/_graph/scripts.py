"""`Script`: a program with flags, which a workflow calls, maps and searches like a function."""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any

from .. import MesonError, flow
from .._runtime.context import caller
from .._runtime.warning import warn_user
from .._shipping.worktree import Worktree
from ..options import missing_defaults, word
from ..placeholders import Computed, Placeholder, Text, text, user_line
from ..steps import Step
from . import inheritance, workdir
from .programs import File, add_step, name_of
from .templates import ProjectFile, literal

# The arguments of `search`, with their defaults.
SEARCH: dict[str, Any] = dict(Step.search.__kwdefaults__ or {})
_COMPARE_TIMES = ("make", "snakemake", "ninja")
# Writes a value of the run as Python writes a constant.
_AS_PYTHON = '{0} == true ? "True" : {0} == false ? "False" : {0} == null ? "None" : {0}'


class Script:
    """A program that runs in a copy of the project. Its output `files` has the files that it has written.

        train = meson.Script("train.py", ["--epochs", 3], resources={"gpus": 1})

    In a workflow, `train(lr=0.1)` adds `--lr=0.1`. It starts with the changes of the scripts that it waits for.
    See docs/guides/scripts.md.

    Args:
        program: A file for `python3`, or a list with a program and its first arguments.
        flag_format: How the program gets a flag. A space separates two arguments.
        options: The arguments of `@step`, and `keep`, `checkpoint`, `data` and `inherit`.
    """

    def __init__(
        self,
        program: File | Sequence[str],
        args: Sequence[object] = (),
        *,
        flag_format: str = "--{name}={value}",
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
        self._format = flag_format
        self._options: dict[str, Any] = {"keep": ["."], **options}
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
        options = {**self._options, **defaults, "files": [*self.files(), *defaults.get("files", ())]}
        argv = [it if isinstance(it, ProjectFile) else _argument("args", it) for it in self._argv]
        argv += [_flag(form, name, value) for name, value in flags.items() for form in self._format.split()]
        if type(self._argv[0]) is str and self._argv[0] in _COMPARE_TIMES and not options.get(workdir.IN_PLACE):
            warn_user(
                f"{self._argv[0]} compares the times of files, which the copy of the project does not keep, so it may "
                "skip work; use --in-place, or add its targets to .gitignore"
            )
        inherits = options.pop("inherit", True)
        call = add_step("script", {"command": {"argv": argv}}, options, self.__name__)
        if inherits:
            call.fields[inheritance.CHOSEN] = workdir.chosen(options)
        return Placeholder(call)

    def start(self, /, **flags: object) -> Any:
        """Starts the program in a dynamic workflow, and returns a future."""
        if running := caller():
            return running.start(self, (), {**self._fixed, **flags})
        raise MesonError(f"cannot call start(){user_line()}: it needs a function with @workflow(dynamic=True)")

    def files(self) -> list[str]:
        """Returns the `files` of its steps: the project, and those that the user has added."""
        if self._options.get(workdir.IN_PLACE):
            return []
        project, added = Worktree("."), self._options.get("files") or []
        project.without = workdir.linked(self._options)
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
        with flow.ForEach(flags, max_parallel, max_failures, zip) as variables:
            values = iter(variables if len(flags) > 1 else [variables])
            return self(**{name: next(values) for name in flags})

    def search(self, space: Mapping[str, object], **options: Any) -> Any:
        """Searches the values of flags, with the arguments and the result of `Step.search`."""
        for name in options.keys() - SEARCH.keys():
            raise MesonError(f"unknown argument {name!r} of search(){user_line()}; use one of {', '.join(SEARCH)}")
        if running := caller():
            return running.call(self.search, (space,), options)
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


def _flag(form: str, name: str, value: object) -> object:
    if not name or (name.startswith("-") and form.startswith("-")):
        raise MesonError(f"cannot use the flag {name!r}{user_line()}; write its name without the dashes")
    before, found, after = (part.replace("{name}", name) for part in form.partition("{value}"))
    return _argument(name, text(before, value, after) if found else before)


def _argument(name: str, value: object) -> object:
    """Returns one argument of the program. No text in it is a template."""
    recording = flow.recording()
    parts: list[object] = []
    for part in map(recording.separate, value.parts if isinstance(value, Text) else [value]):
        if isinstance(part, Placeholder):
            parts.append(Placeholder(Computed(_AS_PYTHON, str, [part])))
        else:
            written = str(part if part is None or isinstance(part, bool) else word(name, part))
            parts.append(f"{parts.pop()}{written}" if parts and isinstance(parts[-1], str) else written)
    # A dynamic workflow passes all texts as values.
    return Text([literal(it) if isinstance(it, str) and not recording.is_dynamic else it for it in parts])
