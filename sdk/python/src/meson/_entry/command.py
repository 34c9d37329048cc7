"""The workflow of `mesonctl run -- COMMAND`. crates/mesonctl/src/commands/workflows/script_args.rs is the request."""

from __future__ import annotations

import json
import math
import os
import re
import shlex
from typing import Any

from .. import MesonError
from .._graph import in_place, sampling, workdir
from .._graph.aliases import promote
from .._graph.compiler import Compiled
from .._graph.options import cron, gang, secret
from .._graph.placeholders import Place, at_line
from .._graph.scripts import NEED_COPY, SEARCH, Script
from .._graph.templates import literal
from .._shipping import outputs, revision
from .workflows import Workflow

# See `MAX_TAG_BYTES` in crates/core/src/run/record.rs.
_MAX_TAG_BYTES = 256
_OF_WORKFLOW = ("owner", "region", "residency", "replication", "retention")
_RETRIES_FOR_RESUME = 3
_RANGE = re.compile(r"(uniform|log_uniform|integers)\(([^,]*),([^,]*)\)")


def compile(request: dict[str, Any]) -> Compiled:
    options = _options(request)
    space = {name: _values(name, text) for name, text in _pairs(request, "search").items()}
    search = {name: options.pop(name) for name in SEARCH if name in options and space}
    if all(isinstance(it, list) for it in space.values()):
        search.setdefault("trials", math.prod(map(len, space.values())))
    if space and ("minimize" in search) == ("maximize" in search):
        raise MesonError("--search needs one metric that the command logs; add either --minimize or --maximize")
    of_workflow = {name: options.pop(name) for name in _OF_WORKFLOW if name in options}
    # Only a step can allow several regions. The first one is the home of the run.
    if isinstance(regions := of_workflow.get("region"), list) and regions:
        options["region"], of_workflow["region"] = regions, regions[0]

    if request.get("schedule") is not None:
        of_workflow["schedule"] = cron(request["schedule"])
    options[workdir.NEEDS_FILES] = request.get("promote") is not None
    options["in_place"] = _is_in_place(request) or (False if request["copy"] else None)
    options.update({workdir.HAS_TICKET: gets_folder(request), workdir.IS_COMMAND: True})
    if options["in_place"]:
        # A single command has nothing to reuse but itself, and its user wants it to run.
        options[workdir.IS_REUSABLE] = bool(space)
        if options[workdir.NEEDS_FILES] and not options.get("keep"):
            raise MesonError("cannot promote in place: Meson stores no files there; name the model with --keep PATH")

    def command() -> None:
        script = Script(request["command"], **options)
        result = script.search(space, **search) if space else script()
        if space and request.get("promote") is not None:
            result = result.files
        if request.get("promote") is not None:
            promote(result, request["promote"])

    folder = re.sub(r"[^A-Za-z0-9_-]", "_", os.path.basename(os.getcwd()))[:50]
    name = request["name"] or (folder if folder[:1].isalpha() else f"project_{folder}")
    with at_line(Place(" on the command line")):
        return Workflow(command, {"name": name, **of_workflow}, {}).compile()


def _is_in_place(request: dict[str, Any]) -> bool:
    return bool(request["in_place"] or (not request["copy"] and in_place.folder_at(os.getcwd()).is_default))


def gets_folder(request: dict[str, Any]) -> bool:
    """Returns whether the first attempt runs in the real folder, although the step describes a copy."""
    options = _options(request)
    needs_copy = request["copy"] or request["search"] or any(map(options.get, (*NEED_COPY, "resume", "gang")))
    # Only the observer knows which files are those of the command.
    needs_copy = needs_copy or options.get("observe") is False
    is_free = in_place.folder_at(os.getcwd()).is_default is None and not request["in_place"]
    return bool(request["may_use_folder"] and is_free and not needs_copy)


def ticket(request: dict[str, Any]) -> dict[str, Any] | None:
    """See crates/protocol/src/real_folder.rs. In place, it only lets the executor list the written files."""
    if not (gets_folder(request) or (request["may_use_folder"] and _is_in_place(request))):
        return None
    path, inode, _ = in_place.folder_at(os.getcwd())
    os.umask(umask := os.umask(0o077))
    return {"folder": {"path": path, "inode": inode}, "outputs": outputs.list_of(path), "umask": umask}


def tags(request: dict[str, Any]) -> dict[str, str]:
    """Returns the command, the git commit, and whether the folder differs from that commit."""
    found = {"command": shlex.join(request["command"])}
    if len(encoded := found["command"].encode()) > _MAX_TAG_BYTES:
        found["command"] = encoded[: _MAX_TAG_BYTES - 3].decode(errors="ignore") + "..."
    if _is_in_place(request):
        found["code_digest"] = revision.code_digest(".", " ".join(request["command"]).split())
    return {**found, **revision.tags(".")}


def script_of(command: list[str]) -> str:
    """Returns the word that tells a command from others: its script, its module, its target, or its program."""
    words = " ".join(command).split()
    scripts = [os.path.basename(it) for it in words if re.fullmatch(r"[\w./-]+\.(py|sh|R|ipynb)", it)]
    modules = [name for flag, name in zip(words, words[1:]) if flag == "-m"]
    plain = [it for it in words[:2] if re.fullmatch(r"[\w/][\w./-]*", it)]
    return [*scripts, *modules, *plain[::-1], ""][0]


def _options(request: dict[str, Any]) -> dict[str, Any]:
    # As in a shell, the command starts a new process, and an error ends it.
    options: dict[str, Any] = {"retries": _RETRIES_FOR_RESUME if request["resume"] else 0, "cold": True}
    options.update({it: True for it in ("resume", "keep_code", "placeholders") if request[it]})
    options.update({name: _json(text) for name, text in _pairs(request, "option").items()})
    if "gang" in options:
        options["gang"] = gang(options["gang"])
    env: dict[str, object] = {name: literal(text) for name, text in _pairs(request, "env").items()}
    env.update({name: secret(text) for name, text in _pairs(request, "secret").items()})
    resources = {it: _json(str(request[it])) for it in ("cpus", "mem", "gpus", "disk") if request[it] is not None}
    flags = {it: request[it] for it in ("keep", "checkpoint", "data", "flag_format", "minimize", "maximize", "trials")}
    flags.update(env=env, resources=resources)
    return {**options, **{name: value for name, value in flags.items() if value not in (None, [], {})}}


def _pairs(request: dict[str, Any], flag: str) -> dict[str, str]:
    found: dict[str, str] = {}
    for pair in request[flag]:
        name, equals, value = pair.partition("=")
        if not name or not equals or name in found:
            raise MesonError(f"cannot use --{flag} {pair}: write NAME=VALUE, once for each name")
        found[name] = value
    return found


def _json(text: str) -> Any:
    """Returns the text itself if it is not JSON."""
    try:
        return json.loads(text)
    except ValueError:
        return text


def _values(name: str, text: str) -> Any:
    """Reads a range, a list in JSON, or values with commas between them."""
    if found := _RANGE.fullmatch(text):
        return getattr(sampling, found[1])(_json(found[2]), _json(found[3]))
    if isinstance(listed := _json(text), list):
        return listed
    if re.search(r"[(\[{]", text) or "" in text.split(","):
        raise MesonError(
            f"cannot read --search {name}={text}: write values like 2,4,8, a list in JSON, or one of "
            "uniform(0,1), log_uniform(1e-4,1) and integers(1,8)"
        )
    return [_exact(it) for it in text.split(",")]


def _exact(text: str) -> object:
    """Returns a number for a rate like `5e-4`, or if the command then gets the same text. `1.10` and `007` stay."""
    is_number = re.fullmatch(r"-?\d{1,15}(\.\d+)?", text) and str(_json(text)) == text
    return _json(text) if is_number or re.fullmatch(r"-?[1-9](\.\d{1,9})?e-\d\d?", text) else text
