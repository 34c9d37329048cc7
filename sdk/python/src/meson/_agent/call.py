"""Calls a function as a step: `python3 -m meson.call steps.py:fit`.

The arguments come from the inputs, loop variables and parameters with the same names. The result becomes the outputs.
A second argument has options as JSON: `module`, if `module_name` does not give its name, and those of `Function`.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import atexit
import json
import os
import sys
import time

from .. import MesonError
from .._runtime import PACKAGE
from .._runtime.functions import USED_AGAIN, Function
from .._runtime.left_behind import LeftBehind
from .._runtime.observer import read_parameter
from .._runtime.sitecustomize import write_reason
from .._values.values import Values, of_step, writer

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, NoReturn

    from .._runtime.seeds import Generators

# The exit code for errors that another attempt would repeat: EX_CONFIG in sysexits.h. See crates/executor/src/failure.rs.
NOT_RETRIED = 78


def is_final(error: BaseException) -> bool:
    """Returns whether another attempt would repeat an error. A `SyntaxError` without a file is about data, like XML."""
    return bool(error.filename) if isinstance(error, SyntaxError) else isinstance(error, (ImportError, MesonError))


def _wrong(function: Function, problem: str) -> MesonError:
    """Returns an error that begins with the line of the definition."""
    code = function.code
    place = _place(code.co_filename, code.co_firstlineno) if code else ""
    return MesonError(f"{place}{function.name}() {problem}")


def _arguments(function: Function, values: Values) -> dict[str, Any]:
    """Finds a value for each argument."""
    own = _with_identifiers({**values.items, **values.inputs})
    params = {name.replace("-", "_"): name for name in values.params}
    known = {**params, **own}
    missing = [name for name in function.arguments if name not in known and name not in function.optional]
    if missing:
        raise _wrong(function, _missing_value(missing, list(known)))
    found = {name: known[name] for name in function.arguments if name in known}
    for argument, name in params.items():
        if argument in found and argument not in own:
            read_parameter(name)
            found[argument] = values.params[name]
    if function.is_packed:
        found.update({name: values.inputs[name] for name in function.stars if name in values.inputs})
    elif function.stars[1]:
        # This input has the packages in `requirements`, and only the executor needs it.
        others = {name: value for name, value in own.items() if name not in found and name != "python_environment"}
        found[function.stars[1]] = others
    return found


def _run(function: Function, values: Values, before_call: Callable[[], None] | None) -> None:
    """Calls the function, and writes its result as the outputs and artifacts of the step."""
    arguments = _arguments(function, values)
    try:
        positional, named = function.read(arguments)
    except MesonError as error:
        raise _wrong(function, str(error)) from None
    if before_call:
        before_call()
    used_again = os.environ.get(USED_AGAIN, "")
    # The iterations of a loop in a graph get the same hints, so the first one is enough for these.
    is_first = function.is_exact or not os.environ.get("MESON_ITERATION", "").strip("0-")
    if not is_first and not any(name and kind != "streams" for name, _, kind, _ in json.loads(used_again or "[]")):
        # Only a pickle can have a generator or an iterator.
        used_again = used_again if "meson._values.pickles" in sys.modules else ""
    lost_changes = function.watch(arguments, positional, named, used_again)
    left_behind = LeftBehind(_START)
    result = function.call(positional, named, os.environ.get("MESON_START") == "warm")
    try:
        if (warning := lost_changes(result)) and is_first:
            _warn(warning)
    except MesonError as error:
        from .rescue import rescue

        raise MesonError(f"{error}{rescue(vars(error)['work'])}") from None
    # A file can also be an output that the step declares.
    if is_first and not warning and not values.artifacts and (hint := left_behind.hint(result)):
        _warn(f"{function.name}() {hint}")
    # Only the first task of a gang has outputs.
    declared = [*values.outputs, *values.artifacts] if os.environ.get("MESON_GANG_RANK", "0") == "0" else []
    try:
        outputs = function.outputs(result, declared, lambda name: _is_written(name, values))
    except MesonError as error:
        raise _wrong(function, str(error)) from None
    try:
        for name, value in outputs.items():
            if name in values.artifacts:
                writer.artifact(name, value, values.artifacts[name], function.is_exact, values.keeps_types)
            else:
                writer.output(name, value, function.is_exact, values.keeps_types)
    except MesonError as error:
        raise _wrong(function, f"returned a wrong value: {error}") from None


def _warn(message: str) -> None:
    """Writes a warning to the log, and for the executor, which adds it to the run."""
    from contextlib import suppress

    print(f"meson: warning: {message}", file=sys.stderr)
    with suppress(OSError, KeyError), open(f"{os.environ['MESON_SANDBOX']}/warning", "w", encoding="utf-8") as file:
        file.write(message)


def _report_time(seconds: float) -> None:
    """Lets the executor see how much a new process adds. The file takes time too, so only each fifth iteration has it."""
    if os.environ.get("MESON_ITERATION", "").endswith(("3", "8")) and os.environ.get("MESON_START") != "warm":
        try:
            with open(f"{os.environ['MESON_SANDBOX']}/function-time", "wb", buffering=0) as file:
                file.write(b"%d" % round(seconds * 1000))
        except (OSError, KeyError):
            return


def module_name(file: str, exists: Any = os.path.isfile) -> str:
    """Returns the name of the module in a file of the bundle. It begins with the packages around the file."""
    *folders, last = file.split("/")
    name = [] if last == "__init__.py" and folders else [last.partition(".")[0]]
    while folders and exists("/".join([*folders, "__init__.py"])):
        name.insert(0, folders.pop())
    return ".".join(name)


def load(file: str, name: str) -> Any:
    """Imports a file as the module `name`. `file` can also be the name of an installed module."""
    from importlib import import_module
    from importlib.machinery import SourceFileLoader
    from types import ModuleType

    if not file.lower().endswith(".py") and not os.path.isfile(file):
        return import_module(file)
    path = os.path.abspath(file)
    top = folder = os.path.dirname(path)
    levels = name.count(".") + (os.path.basename(file) == "__init__.py" and name != "__init__")
    for _ in range(levels):
        top = os.path.dirname(top)
    sys.path[:1] = dict.fromkeys([top, _START])
    if levels:
        # The neighbors in a package can also be imported by their short names, but they hide no other module.
        sys.path.append(folder)
        return import_module(name)
    with open(path, "rb", buffering=0) as source:
        code = SourceFileLoader(name, path).source_to_code(source.read(), path)
    module = ModuleType(f"{name}_" if name in sys.modules else name)
    module.__file__ = path
    module.__package__ = "" if file == path else os.path.dirname(file).replace("/", ".").lstrip(".")
    # Pickles and dataclasses search for the module by its name.
    sys.modules[module.__name__] = module
    exec(code, module.__dict__)
    return module


def _with_identifiers(values: dict[str, object]) -> dict[str, object]:
    """Replaces `-` in names, because arguments of Python cannot contain it."""
    return {name.replace("-", "_"): value for name, value in values.items()}


def _missing_value(missing: list[str], known: list[str]) -> str:
    from difflib import get_close_matches

    name = missing[0]
    similar = get_close_matches(name, known, n=1)
    if similar:
        return f"needs the argument `{name}`, but the step has no value with this name; did you mean `{similar[0]}`?"
    return (
        f'needs the argument `{name}`; add inputs = {{"{name}": …}} to the step, or give the argument a default. '
        f"The step has values for: {', '.join(known) or 'nothing'}"
    )


def _is_written(name: str, values: Values) -> bool:
    """Returns whether the function has written the output itself."""
    if name in values.artifacts:
        return os.path.exists(values.artifacts[name])
    with open(os.environ["MESON_OUTPUT"], encoding="utf-8", errors="replace") as file:
        return any(line.partition("=")[0].strip() == name for line in file)


def _short(path: str) -> str:
    """Returns a path relative to the working directory, if it is inside."""
    inside = os.path.relpath(path, _START)
    return path if inside.startswith("..") else inside


# The function may change the working directory.
_START = os.getcwd()


def _place(file: str, line: int | None) -> str:
    if os.path.basename(file) != "__notebook__.py":
        return f"{_short(file)}:{line}: "
    import linecache

    # The user does not know the numbers of these lines.
    text = linecache.getline(file, line or 0).strip()
    return "in the notebook: " if text.startswith("@") else f"`{text[:80]}` in the notebook: "


# The reason why the step failed.
_reason: list[str] = []


def _set_reason(text: str) -> None:
    _reason.append(text)
    write_reason(text)


def _print_reason() -> None:
    """Prints the last line of the log, after everything that libraries print at the exit."""
    for line in _reason:
        print(line, file=sys.stderr)


def _fail(error: BaseException, would_recur: bool = False) -> NoReturn:
    """Prints an error without the calls of this package."""
    import traceback

    from .._runtime.failures import with_call

    report = traceback.TracebackException.from_exception(error)
    # The first calls belong to this file, and the last ones to a function like `meson.output`.
    report.stack[:] = [frame for frame in report.stack if not frame.filename.startswith((PACKAGE, "<frozen "))]
    sys.stdout.flush()
    if report.stack or not isinstance(error, MesonError):
        print("".join(report.format()).replace(f'File "{_START}/', 'File "'), end="", file=sys.stderr)
    if isinstance(error, SyntaxError) and error.filename:
        place = _place(error.filename, error.lineno)
    else:
        # The last line in a file of the workflow, and not in a library that it uses.
        frames = [frame for frame in report.stack if not os.path.isabs(_short(frame.filename))] or report.stack
        place = _place(frames[-1].filename, frames[-1].lineno) if frames else ""
    # A syntax error begins with its place, and notes follow the exception.
    lines = [line for line in report.format_exception_only() if not line.startswith(" ")]
    reason = str(error) if isinstance(error, MesonError) else " ".join("".join(lines[:1]).split())
    if len(reason) > 700:
        # The executor keeps only the end of the log.
        reason = f"{reason[:400]}…{reason[-200:]}"
    _set_reason(with_call(f"{place}{reason}{_remedy(error)}"))
    sys.exit(NOT_RETRIED if would_recur or is_final(error) else 1)


def _remedy(error: BaseException) -> str:
    if not isinstance(error, ModuleNotFoundError) or not error.name:
        return ""
    package = error.name.partition(".")[0]
    if image := os.environ.get("MESON_RUNTIME_IMAGE"):
        return f"; install {package} in the image {image}, or add its file to `files` if it is your own module"
    return f"; add the package of {package} to the `requirements` of the step, or your own module to `files`"


def _stop(signal: int, frame: object) -> None:
    """Ends the function at a timeout or cancellation, so that its `finally` blocks run."""
    if os.path.exists(os.environ.get("MESON_NOTICE", "") + ".follows"):
        return
    _signal.signal(signal, _signal.SIG_IGN)
    raise SystemExit(128 + signal)


def _forget_stop() -> None:
    """Lets a process pool end its workers at once."""
    if _signal.getsignal(_signal.SIGTERM) is _stop:
        _signal.signal(_signal.SIGTERM, _signal.SIG_DFL)


def handle_signals() -> None:
    """Must be called before libraries are imported, which may add their own handlers."""
    atexit.register(_print_reason)
    _signal.signal(_signal.SIGTERM, _stop)
    os.register_at_fork(after_in_child=_forget_stop)


class Call:
    """The function in the arguments of this program. Its file is imported at the first call."""

    def __init__(self, arguments: list[str]) -> None:
        if len(arguments) not in (1, 2) or ":" not in arguments[0]:
            sys.exit("usage: python3 -m meson.call FILE:FUNCTION [OPTIONS]")
        self._file, _, self._name = arguments[0].rpartition(":")
        self._options = json.loads(arguments[1]) if arguments[1:] else {}
        self._function: Function | None = None
        self._generators: Generators | None = None
        sys.argv[:] = [self._file]

    def _load(self) -> Function:
        is_warm = os.environ.get("MESON_START") == "warm"
        if not is_warm and not os.environ.get("MESON_ITERATION"):
            return self._import()
        from .._runtime.seeds import Generators

        self._generators = Generators(is_warm)
        with self._generators:
            return self._import()

    def _import(self) -> Function:
        file, name = self._file, self._name
        if self._options.get("dynamic"):
            from .._runtime import clocks

            clocks.install()
        found = getattr(load(file, self._options.get("module") or module_name(file)), name, None)
        if found is None:
            raise MesonError(f"{file} has no function `{name}`; correct `call` in the workflow file")
        if not callable(found):
            raise MesonError(f"{file}: `{name}` must be a function, but its type is {type(found).__name__}")
        return Function(name, found, self._options)

    def run(self, before_call: Callable[[], None] | None = None) -> None:
        """Runs an attempt. Raises `SystemExit` if it fails. `before_call` runs when the arguments have been read."""
        try:
            values = of_step()
            self._function = self._function or self._load()
            if self._generators:
                self._generators.advance(self._name, values.items)
            start = time.monotonic()
            _run(self._function, values, before_call)
            if not self._file.startswith("meson."):
                _report_time(time.monotonic() - start)
        except Exception as error:
            if self._options.get("raises"):
                from .._runtime import exceptions

                exceptions.write(error)
            _fail(error, self._options.get("dynamic", False))
        except SystemExit as exit:
            if exit.code is not None and not isinstance(exit.code, int):
                _set_reason(str(exit.code))
                sys.exit(1)
            raise


def main() -> None:
    handle_signals()
    Call(sys.argv[1:]).run()
