"""The arguments `keep`, `checkpoint` and `data` of a program. crates/executor/src/task/workdir carries them out."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._shipping.targets import home_of
from . import flow
from .placeholders import Placeholder, user_line

if TYPE_CHECKING:
    from .._schema import Workdir

_OUTPUT = "files"
# Options that Meson sets: the folder of a script in place, whether its result can be reused, and `--promote`.
IN_PLACE, IS_REUSABLE, NEEDS_FILES = "(in place)", "(is reusable)", "(needs files)"
# Whether a script is that of `mesonctl run`, and whether it gets the real folder if that is free.
IS_COMMAND, HAS_TICKET = "(is command)", "(has ticket)"


def linked(options: Mapping[str, Any]) -> list[str]:
    """Returns the paths that the executor fills: those of the data, and then that of the checkpoint."""
    checkpoint = [options["checkpoint"]] if options.get("checkpoint") else []
    paths = [*_data(options.get("data"))[0], *_paths("checkpoint", checkpoint)]
    for path in paths:
        if path == "." or sum(f"{path}/".startswith(f"{it}/") for it in paths) > 1:
            raise MesonError(
                f"cannot use {path!r} for `data` or `checkpoint`{user_line()}: it is the whole project, or in another "
                "of their paths; name separate folders"
            )
    return paths


def _data(given: Any) -> tuple[list[str], list[str]]:
    """Returns the paths of the data, and apart from them the files that are named within its folders."""
    paths = _paths("data", given)
    inner = [path for path in paths if any(path.startswith(f"{it}/") for it in paths)]
    files = [] if isinstance(given, Mapping) else [it for it in inner if _in_project(it).is_file()]
    return [it for it in paths if it not in files], files


def chosen(options: Mapping[str, Any]) -> list[str]:
    """Returns the paths whose data is a value of the run. Earlier scripts do not change these."""
    data = options.get("data")
    values = data.values() if isinstance(data, Mapping) else ()
    return [path for path, value in zip(_paths("data", data), values) if isinstance(value, Placeholder)]


def is_in_place(step: Mapping[str, Any]) -> bool:
    """Takes the fields of a step."""
    return "in_place" in step.get("workdir", ())


def lower(options: dict[str, Any]) -> tuple[dict[str, Any], Workdir | None]:
    """Replaces the three arguments by inputs and an output. Also returns the field `workdir`."""
    links, options = linked(options), dict(options)
    has_keep = "keep" in options
    keep, data = _paths("keep", options.pop("keep", None)), options.pop("data", None) or ()
    settings: Workdir = {"needs_files": True} if options.pop(NEEDS_FILES, False) else {}
    if folder := options.pop(IN_PLACE, None):
        settings["in_place"] = folder
    if options.pop("checkpoint", None):
        settings["checkpoint"] = links[-1]
        keep.append(links.pop())
    if keep:
        if _OUTPUT in (options.get("outputs") or ()):
            raise MesonError(f"cannot keep files{user_line()}: the step has its own output {_OUTPUT!r}; rename that")
        settings["keep"] = keep
        options["outputs"] = [*(options.get("outputs") or ()), _OUTPUT]
    if data:
        for file in map(_in_project, _data(data)[1]):
            flow.recording().uploads.named.add(os.path.join(os.path.realpath(file.parent), file.name))
        names = [f"linked_data_{number}" for number in range(len(links))]
        values = data.values() if isinstance(data, Mapping) else map(_in_project, links)
        settings["data"] = dict(zip(links, names))
        options["inputs"] = {**(options.get("inputs") or {}), **dict(zip(names, values))}
    return options, settings if settings or has_keep else None


def _paths(name: str, given: Any) -> list[str]:
    if isinstance(given, (str, os.PathLike, int)) or not all(isinstance(it, (str, os.PathLike)) for it in given or ()):
        example = 'checkpoint="out"' if name == "checkpoint" else f'{name}=["out"]'
        raise MesonError(f"cannot use this `{name}`{user_line()}: it has the wrong type; write {example}")
    paths = [os.path.normpath(it).replace(os.sep, "/") for it in given or ()]
    for path in paths:
        if os.path.isabs(path) or path.split("/")[0] == ".." or "*" in path:
            raise MesonError(
                f"cannot use {path!r} for `{name}`{user_line()}: it is a pattern, or not relative to the project; "
                "name a file or folder in the project"
            )
    return paths


def _in_project(path: str) -> Path:
    recording = flow.recording()
    if recording.is_dynamic:
        remedy = f'pass it to the workflow as a pathlib.Path, and write data={{"{path}": value}}'
        raise MesonError(f"cannot send {path}{user_line()}: a dynamic workflow does not run on your machine; {remedy}")
    home = home_of(recording.workflows[-1])
    for folder in (home, os.getcwd()):
        if Path(folder, path).exists():
            return Path(folder, path)
    raise MesonError(f"cannot use {path!r} for `data`{user_line()}: it does not exist in {home}; correct the path")
