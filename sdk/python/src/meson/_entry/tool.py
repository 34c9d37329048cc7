"""Compiles, submits and promotes for `mesonctl`, which runs this with the interpreter of the user.

crates/mesonctl/src/commands/workflows/compile/python.rs describes the requests and the replies.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
import warnings
from contextlib import suppress
from threading import Thread
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._agent.call import module_name
from .._client.terminal import plain
from .._runtime import PACKAGE
from .._shipping import frozen, local_packages, revision, syntax
from .._shipping.bundle import Bundle
from .._shipping.code import describe
from .._shipping.project import Project, steps_of
from .._shipping.worktree import paths_in

if TYPE_CHECKING:
    from .._client.client import Client
    from .._graph.compiler import Compiled


class _Channel:
    """The socket to `mesonctl`. It arrives as the standard input, and the code of the user must not get it."""

    def __init__(self) -> None:
        self._socket = os.dup(0)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.register_at_fork(after_in_child=lambda: os.dup2(0, self._socket))

    def read(self) -> Any:
        with open(self._socket, "rb", closefd=False) as file:
            return json.loads(file.readline() or "null")

    def reply(self, kind: str, value: object) -> None:
        with suppress(OSError, ValueError, AttributeError):
            sys.stdout.flush()
        with open(self._socket, "w", encoding="utf-8", closefd=False) as file:
            file.write(json.dumps({kind: value}) + "\n")

    def fail(self, kind: str, message: object) -> None:
        self.reply(kind, str(message).encode(errors="backslashreplace").decode())

    def end_with_mesonctl(self) -> None:
        """Prevents a submission after `mesonctl` was killed. Call it after the last request."""
        Thread(target=lambda: os.read(self._socket, 1) or os._exit(1), daemon=True).start()


def main() -> None:
    # This package is imported, and its folder must not hide modules of the user.
    del sys.path[0]
    warnings.showwarning = _show_warning
    channel = _Channel()
    request = channel.read()
    with suppress(KeyboardInterrupt, ConnectionError):
        try:
            if "paths_in" in request:
                channel.reply("answer", sorted(paths_in(request["paths_in"])))
            elif "promote" in request:
                channel.reply("answer", _promote(request))
            else:
                _compile(request, channel)
        except MesonError as error:
            channel.fail("input", error)
        except Exception as error:
            action = "promote the result" if "promote" in request else f"compile {request.get('file', 'the workflow')}"
            channel.fail("input", _traceback(error, action))


def _show_warning(
    message: Warning | str,
    category: type[Warning],
    filename: str,
    lineno: int,
    file: object = None,
    line: object = None,
) -> None:
    """Prints a warning in the form of mesonctl. A place in Meson itself would not help the user."""
    is_own = filename.startswith(("<", PACKAGE))
    place = "" if is_own else f"{filename.removeprefix(os.path.join(os.getcwd(), ''))}:{lineno}: "
    print(plain(f"warning: {place}{message}"), file=sys.stderr)


def _client(cluster: dict[str, Any]) -> Client:
    from .._client import patience
    from .._client.client import Client

    patience.TIMEOUT = cluster["timeout"]
    return Client(cluster)


def _promote(request: dict[str, Any]) -> tuple[str, bool]:
    from .._client.aliases import promote

    try:
        return promote(_client(request["cluster"]), request["run"], request["promote"], **request["selection"])
    except MesonError as error:
        raise MesonError(re.sub(f"`({'|'.join(request['selection'])})`", r"--\1", str(error))) from None


def _compile(request: dict[str, Any], channel: _Channel) -> None:
    """Returns the workflow to `mesonctl`, which checks it. Sends it if a second request follows."""
    if "script" in request:
        workflow, bundle = _command(request["script"])
    else:
        workflow, bundle = _python_file(request) if "file" in request else _language_file(request)
    shown = {it: workflow[it] for it in ("definition", "uploads", "places") if it in workflow}
    channel.reply("answer", [{**shown, "files": sorted(bundle.files)}, workflow.get("command")])
    if order := channel.read():
        channel.end_with_mesonctl()
        _send(order, workflow, bundle, request.get("file") or request.get("language_file"), channel)
    elif bundle.is_large:
        bundle.memo.save()


def _send(order: dict[str, Any], workflow: dict[str, Any], bundle: Bundle, file: str | None, channel: _Channel) -> None:
    from .._client.client import is_unavailable
    from .._client.submission import Submission

    action, request, variables = order["action"], order["request"], workflow.get("variables", order["variables"])
    request["code"] = workflow["code"]
    if file:
        revision.add_to(request, bundle, file)
    try:
        client = _client(order["cluster"])
        submission = Submission(
            client, bundle, variables=variables, on_progress=lambda *sizes: channel.reply("progress", sizes)
        )
        if action == "deploy":
            channel.reply("answer", [submission.deploy(request), workflow["frozen"]])
        else:
            channel.reply("answer", submission.preview(request) if action == "preview" else submission.submit(request))
    except MesonError as error:
        channel.fail("unreachable" if is_unavailable(error) else "input", error)


def _traceback(error: Exception, action: str) -> str:
    import traceback

    report = traceback.TracebackException.from_exception(error)
    own = [it for it in report.stack if not it.filename.startswith((PACKAGE, "<frozen "))]
    report.stack[:] = own or ([] if isinstance(error, SyntaxError) else report.stack)
    return f"cannot {action} with {sys.executable}:\n{''.join(report.format()).rstrip()}"


def _language_file(request: dict[str, Any]) -> tuple[dict[str, Any], Bundle]:
    """Adds what the compiler of the workflow language cannot know."""
    bundle, definition = Bundle(os.path.abspath(request["folder"])), request["definition"]
    for path in request["files"]:
        bundle.add(path, f"the file {path}")
    project, listed = Project(bundle, is_live=False), set(request["listed"])
    _add_imports(project, definition)
    project.complete(definition, listed)
    code = describe(project, definition, listed)
    local_packages.add(definition, bundle)
    bundle.warn_about_left_out()
    return {"definition": definition, "code": code, "frozen": frozen.warning(bundle, None)}, bundle


def _add_imports(project: Project, definition: dict[str, Any]) -> None:
    """Adds the modules of the scripts. A cached step that names one, as in `python3 helper.py`, depends on it."""
    bundle, named = project.bundle, set(project.bundle.files)
    for path in sorted(it for it in named if it.endswith(".py")):
        if not project.add_file(path)[0].statements and syntax.parse(bundle.files[path].content) is None:
            remedy = "correct it, use a newer python3, or name the modules that it imports in `files`"
            warnings.warn(
                f"cannot find the imports of {path}: {sys.executable} cannot parse it; {remedy}", stacklevel=1
            )
    for step in (it for it in steps_of(definition) if "cache" in it):
        text = json.dumps([step["kind"], step.get("env"), step.get("inputs")], ensure_ascii=False)
        step["cache"]["files"].update(
            {it: bundle.digest(it) for it in sorted(bundle.files.keys() - named) if it in text}
        )


def _python_file(request: dict[str, Any]) -> tuple[dict[str, Any], Bundle]:
    from .._client.shell import variables
    from .._graph.checks.clocks import deploying
    from .._graph.compiler import compile
    from .._values.pickles import scripts
    from .workflows import Workflow

    file, wanted = request["file"], request["workflow"]
    module = _import(file)
    scripts.add(module.__name__)
    found = {name: value for name, value in vars(module).items() if isinstance(value, Workflow)}
    own = {name: value for name, value in found.items() if value.__module__ == module.__name__} or found
    chosen = [it for name, it in found.items() if wanted in (name, it.name)][:1] if wanted else list({*own.values()})
    if len(chosen) != 1:
        names = " or ".join(f"{file}:{name}" for name in own)
        problem = f"has no workflow {wanted}" if wanted else "has several workflows" if own else "has no workflow"
        raise MesonError(f"{file} {problem}; write {names or f'@workflow above a function, or {_as_script(file)}'}")
    texts = None if request.get("params") is None else dict(request["params"])
    with deploying(texts is None):
        compiled = compile(chosen[0], {}, texts)
    # `submit()` sends the variables of this moment too, so both clients find the same cached results.
    return {**_fields(compiled), "variables": variables()}, compiled.bundle


def _command(request: dict[str, Any]) -> tuple[dict[str, Any], Bundle]:
    from . import command

    with warnings.catch_warnings():
        # The files of the project are only analyzed here. The command prints their warnings itself.
        # In the real folder, those about the copy do not matter either.
        warnings.simplefilter("ignore", Warning if command.gets_folder(request) else SyntaxWarning)
        compiled = command.compile(request)
    script = command.script_of(request["command"])
    facts = {"tags": command.tags(request), "ticket": command.ticket(request), "script": script}
    return {**_fields(compiled), "command": facts}, compiled.bundle


def _fields(compiled: Compiled) -> dict[str, Any]:
    uploads = [os.path.abspath(it) for it in compiled.uploads.used_by(compiled.definition).values()]
    fields = {"definition": compiled.definition, "uploads": uploads, "code": compiled.code, "places": compiled.places}
    # The temporary files among the uploads exist as long as their owner.
    return {**fields, "owner": compiled.uploads, "frozen": frozen.warning(compiled.bundle, compiled.uploads)}


def _import(file: str) -> Any:
    """Imports a file as an agent does. So the code below `if __name__ == "__main__":` does not run."""
    from .._agent.call import load

    if not os.path.isfile(file):
        raise MesonError(f"cannot read {file}: there is no such file; check the path")
    sys.argv = [file]
    sys.path.insert(0, "")
    # `submit()` at the top level of the file is then refused.
    os.environ["MESON_TASK"] = "mesonctl"
    path = os.path.abspath(file)
    with open(path, "rb") as opened:
        source = opened.read()
    # Such a file can still import a workflow, so it is not refused.
    if b"workflow" not in source and _has_work_at_top_level(source):
        risk = "its top-level code now runs here, in case it imports one"
        warnings.warn(
            f"{file} has no @workflow, and {risk}; otherwise press Ctrl-C, and {_as_script(file)}", stacklevel=1
        )
    try:
        return load(path, module_name(path))
    except (Exception, SystemExit) as error:
        if isinstance(error, NameError) and re.search(rb"(?m)^(\w+ *= *)?workflow\(", source) and not _imports(source):
            remedy = f"rename it to {file.removesuffix('.py')}.star"
            raise MesonError(f"cannot import {file}: it is in the workflow language, not in Python; {remedy}") from None
        if problem := _acts_as_script(error):
            remedy = f'{_as_script(file)}, or move that code below `if __name__ == "__main__":`'
            raise MesonError(f"cannot import {file} as a workflow: {problem}; {remedy}") from None
        if isinstance(error, (MesonError, SystemExit)) or b"workflow" in source:
            raise
        report = _traceback(error, f"compile {file}")
        raise MesonError(f"{report}\nhelp: if {file} has no workflow, {_as_script(file)}") from None


def _imports(source: bytes) -> bool:
    return any(it.imports for it in syntax.statements(syntax.parse(source) or [], "", False))


def _has_work_at_top_level(source: bytes) -> bool:
    import ast

    try:
        statements = ast.parse(source).body
    except (SyntaxError, ValueError):
        return False
    loops = (ast.For, ast.While, ast.With)
    return any(isinstance(it, loops) or isinstance(getattr(it, "value", None), ast.Call) for it in statements)


def _acts_as_script(error: BaseException) -> str | None:
    """Returns what an imported file has done that only a running script can do."""
    import traceback

    if isinstance(error, SystemExit):
        return f"it exits with {error.code or 0!r}"
    *_, (frame, _) = traceback.walk_tb(error.__traceback__)
    return "it uses metrics or checkpoints" if frame.f_globals.get("__name__") == "meson._runtime.training" else None


def _as_script(file: str) -> str:
    return f"run it as a script with `mesonctl run -- python3 {shlex.quote(file)}`"
