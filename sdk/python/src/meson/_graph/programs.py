"""Steps that call no function of Python. They have the names and arguments of the workflow language.

See docs/reference/language.md#steps. Each function also takes the arguments of `@step`, and `inputs`. It returns the
outputs of the step, for later steps. Texts can contain `${{ … }}`, and `meson.text` joins them with values.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any, Union

from .. import MesonError
from .._runtime.context import adds_steps
from .._shipping.returned import NAME
from . import flow, workdir
from .options import duration, word
from .placeholders import Placeholder, Text, text, user_line
from .steps import Step
from .templates import ProjectFile

Words = Sequence[object]
Settings = Mapping[str, object]
File = Union[str, "os.PathLike[str]"]

# As `_CALL_R` in crates/dsl/src/prelude/steps.star.
_CALL_R = 'source(file.path(Sys.getenv("MESON_LIB"), "meson.R")); meson_call(commandArgs(TRUE))'


def program() -> None:
    """Stands for the program of a step."""


def add_step(function: str, kind: Any, options: dict[str, Any], name: str = "") -> flow.Call:
    """Adds a step to the flow. `function` is the name for the graph, if it is not that of `kind`."""
    call = _call(function, kind, options, name)
    flow.add(call)
    return call


def passing_step(name: str, inputs: dict[str, object], purpose: str = "choice") -> flow.Call:
    """Returns a step whose output is one of its inputs. It is not in the flow yet."""
    purpose = "return" if name == NAME else purpose
    call = _call(purpose, {"command": {"passing": purpose}}, {"outputs": [NAME], "inputs": inputs}, name)
    call.is_passing = True
    return call


def _call(function: str, kind: Any, options: dict[str, Any], name: str) -> flow.Call:
    if options.get("warm"):
        raise MesonError(f"this step{user_line()} cannot be warm: only a function with @step can; remove `warm`")
    is_command = isinstance(kind, dict) and not {"argv", "script", "hive"}.isdisjoint(kind.get("command", ()))
    if options.get("image") is not None and not is_command:
        raise MesonError(
            f"this step{user_line()} cannot have an `image`: only functions, scripts and command(argv=[...]) can; "
            "remove it, or use docker()"
        )
    options, folder = workdir.lower(options)
    inputs = options.pop("inputs", None) or {}
    step = Step(program, {**options, "name": options.get("name") or name or function}, {})
    step.__name__ = step.name
    step.fields = {"flavour": function, **step.fields, "kind": kind, **({} if folder is None else {"workdir": folder})}
    return flow.Call(step, dict(inputs))


def _words(name: str, values: Words) -> list[object]:
    if not isinstance(values, (list, tuple)):
        raise MesonError(f'cannot use {name} = {values!r}{user_line()}: it must be a list, like {name}=["..."]')
    return [word(name, value) for value in values]


def _settings(name: str, values: Settings | None) -> dict[str, object]:
    return {key: word(f"{name}[{key!r}]", value) for key, value in (values or {}).items()}


def _run(function: str, argv: list[object], options: dict[str, Any], file: File = "") -> Any:
    return Placeholder(add_step(function, {"command": {"argv": argv}}, options, name_of(file)))


def name_of(file: File) -> str:
    """Returns the name of a file, if a step can have it."""
    stem = os.path.basename(file).partition(".")[0].replace("-", "_")
    return stem if stem.isascii() and stem[:1].isalpha() and stem.isidentifier() else ""


def _program(name: str) -> str:
    with open(os.path.join(os.path.dirname(__file__), os.pardir, f"{name}.sh"), encoding="utf-8") as file:
        return file.read()


@adds_steps
def command(run: object = None, *, argv: Words | None = None, **options: Any) -> Any:
    """Runs a shell command, or a program with its arguments."""
    if (run is None) == (argv is None):
        raise MesonError(f'command(){user_line()} needs either a shell command or argv=["program", ...]')
    kind = {"shell": word("run", run)} if argv is None else {"argv": _words("argv", argv)}
    call = add_step("", {"command": kind}, options, "command")
    if argv is None:
        call.fields["options"] = {**call.fields.get("options", {}), "stops_at_failure": True}
    return Placeholder(call)


@adds_steps
def python(script: File, args: Words = (), **options: Any) -> Any:
    """Runs a script with `python3`."""
    return _run("python", ["python3", ProjectFile(os.fspath(script)), *_words("args", args)], options, script)


@adds_steps
def r(script: File | None = None, args: Words = (), *, call: str | None = None, **options: Any) -> Any:
    """Runs a script with `Rscript`, or calls a function like `fit.R:fit`."""
    file, _, function = (call or "").rpartition(":")
    if script is not None and call is None:
        return _run(
            "r", ["Rscript", "--vanilla", ProjectFile(os.fspath(script)), *_words("args", args)], options, script
        )
    if script is not None or args or not file:
        raise MesonError(f'r(){user_line()} needs either a script with its args, or call="fit.R:fit" with its inputs')
    return _run("r", ["Rscript", "--vanilla", "-e", _CALL_R, ProjectFile(file, f":{function}")], options, function)


@adds_steps
def scala(script: File, args: Words = (), **options: Any) -> Any:
    """Runs a script with `scala`, or a `.jar` with `spark-submit`."""
    if os.fspath(script).endswith(".jar"):
        return spark(script, args, **{"kind": "scala", **options})
    argv = ["sh", "-c", _program("scala"), "scala", ProjectFile(os.fspath(script)), *_words("args", args)]
    return _run("scala", argv, options, script)


@adds_steps
def external(
    url: object, *, download: bool = True, wait: str | None = None, marker: str | None = None, **options: Any
) -> Any:
    """Reads the version of data in a bucket or on shared storage. Steps that get the result get its path.

    With `download=False`, they get the URL of a bucket instead, and read it themselves.

    Args:
        url: It can have values of the run: `meson.text("/events/day=", meson.scheduled_at().date())`.
        wait: How long to wait for data that is not there, like "6h".
        marker: The data is complete when it has this file, like "_SUCCESS".
    """
    for name in options.keys() & {"cache", "inputs", "outputs", "produces"}:
        raise MesonError(f"external(){user_line()} reads the version in each run; remove `{name}`")
    given = text(word("url", url)).parts
    parts: list[object] = [it if isinstance(it, Placeholder) else str(it) for it in given]
    if isinstance(start := parts[0] if parts else "", str):
        if "://" in start and not start.startswith(("s3://", "s3a://", "gs://", "az://")):
            raise MesonError(f"external(){user_line()} cannot read {start}; use a path, or s3://, gs:// or az://")
        if "://" not in start and not start.startswith("${{"):
            whole = os.path.join(flow.recording().folder, start)
            parts[:1] = [os.path.abspath(whole) if len(parts) == 1 else whole]
    settings = {"wait": None if wait is None else duration("wait", wait), "marker": marker}
    kind = {"download": bool(download), **{name: it for name, it in settings.items() if it is not None}}
    url = "".join(map(str, parts)) if all(isinstance(it, str) for it in parts) else Text(parts)
    is_template = not flow.recording().is_dynamic and (isinstance(url, Text) or "${{" in str(url))
    inputs = {} if is_template else {"url": parts[0] if len(parts) == 1 else url}
    call = _call("external", {"command": {"external": kind}}, {**options, "inputs": inputs, "outputs": ["data"]}, "")
    if is_template:
        call.fields["inputs"] = {"url": url}
    flow.add(call)
    call.is_external = True
    return Placeholder(call)["data"]


@adds_steps
def hive(
    query: object,
    *,
    vars: Settings | None = None,
    conf: Settings | None = None,
    database: str | None = None,
    **options: Any,
) -> Any:
    """Runs a query, or a `.sql` file, with `spark-sql`. Its only output is a file with the rows."""
    outputs = options.get("outputs") or [""]
    if len(outputs) > 1:
        raise MesonError(f'hive(){user_line()} can have only one output, like outputs=["rows"]')
    query = word("query", query)
    file = query if isinstance(query, str) and query.endswith(".sql") else ""
    argv = ["sh", "-c", _program("hive"), "hive", outputs[0], *(["-f", ProjectFile(file)] if file else ["-e", query])]
    for option, values in [("--hivevar", _settings("vars", vars)), ("--conf", _settings("conf", conf))]:
        argv += [part for name, value in values.items() for part in (option, text(f"{name}=", value))]
    argv += ["--database", database] if database else []
    return Placeholder(add_step("hive", {"command": {"hive": argv}}, options, name_of(file)))


@adds_steps
def spark(
    app: File,
    args: Words = (),
    *,
    main_class: str | None = None,
    version: str | None = None,
    master: object = None,
    conf: Settings | None = None,
    **options: Any,
) -> Any:
    """Runs `spark-submit`."""
    path = os.fspath(app)
    is_remote = isinstance(app, str) and ("://" in path or "${{" in path or path.startswith(("local:", "/")))
    fields = {
        "app": path if is_remote else ProjectFile(path),
        "args": _words("args", args),
        "main_class": main_class,
        "version": version,
        "master": None if master is None else word("master", master),
        "conf": _settings("conf", conf),
    }
    return Placeholder(add_step("", {"spark": fields}, options, name_of(path) or "spark"))


@adds_steps
def docker(
    image: object, args: Words = (), *, entrypoint: Words | None = None, mounts: Words = (), **options: Any
) -> Any:
    """Runs a container."""
    if options.get("requirements") or options.get("lock"):
        raise MesonError(f"docker(){user_line()} has the packages of its image; install them there")
    fields = {
        "image": word("image", image),
        "args": _words("args", args),
        "entrypoint": None if entrypoint is None else _words("entrypoint", entrypoint),
        "mounts": _words("mounts", mounts),
    }
    return Placeholder(add_step("", {"docker": fields}, options, "docker"))


@adds_steps
def noop(**options: Any) -> None:
    """Does nothing."""
    add_step("", "noop", options, "noop")


@adds_steps
def wait_for(
    signal: object,
    *,
    where: str | None = None,
    outputs: Sequence[str] = (),
    timeout: str | None = None,
    name: str | None = None,
    title: str | None = None,
) -> Any:
    """Waits for a signal. `where` is an expression like `signal.date == params.date`."""
    kind = {"signal": {"name": word("signal", signal), **({"where": where} if where else {})}}
    options = {"outputs": outputs, "timeout": timeout, "name": name, "title": title, "retries": 0}
    return Placeholder(add_step("", kind, options, "wait_for"))


@adds_steps
def approval(
    message: object,
    *,
    choices: Sequence[str] = ("approve",),
    timeout: str | None = None,
    name: str | None = None,
    title: str | None = None,
) -> Any:
    """Waits for the decision of a person. The outputs are `choice`, `by`, `note` and `at`."""
    kind = {"approval": {"message": word("message", message), "choices": _words("choices", choices)}}
    options = {
        "outputs": ["choice", "by", "note", "at"],
        "timeout": timeout,
        "name": name,
        "title": title,
        "retries": 0,
    }
    return Placeholder(add_step("", kind, options, "approval"))
