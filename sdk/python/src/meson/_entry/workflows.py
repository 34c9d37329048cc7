"""`@workflow`: a function that describes a workflow by calling steps.

That of a graph is called once, where the user submits the workflow. That of a dynamic workflow runs on an agent.
"""

from __future__ import annotations

import os
import sys

from .. import MesonError
from .._runtime.context import caller

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from datetime import date
    from typing import Any, overload

    from typing_extensions import Unpack

    from .._graph import options
    from .._dynamic.caller import Caller
    from .._dynamic.futures import Future
    from .._graph.compiler import Compiled
    from .._local.local import LocalRun
    from .._local.world import World
    from .._client.runs import Run

else:

    def overload(function):
        return function


class Workflow:
    """A function with `@workflow`."""

    def __init__(self, function: Callable[..., object], given: dict[str, Any], run: dict[str, Any]) -> None:
        self.__wrapped__ = function
        self.__name__ = function.__name__
        self.__doc__ = function.__doc__
        self.__module__ = function.__module__
        self._given = given
        # The fields of requests that start a run.
        self._run = run
        self.name: str = given.get("name", function.__name__)
        self.defaults: dict[str, Any] = given.get("defaults") or {}
        self.is_dynamic = bool(given.get("dynamic"))
        # The object that its module has, before `with_options`.
        self.decorated = self
        # An agent only imports the file of the function.
        self._fields = {} if "MESON_VALUES" in os.environ else self._read_options()

    def _read_options(self) -> dict[str, Any]:
        from .._graph.options import workflow_fields

        return workflow_fields({name: value for name, value in self._given.items() if name != "name"})

    def of_function(self) -> dict[str, Any]:
        """Returns the arguments for the step that runs a dynamic function."""
        return {name: self._given[name] for name in ("resources", "files") if self._given.get(name)}

    def __repr__(self) -> str:
        return f"<workflow {self.name}>"

    def __call__(self, *arguments: object, **named: object) -> Any:
        """In another workflow, adds a step that runs this one. Returns what its function returns."""
        from .._graph import flow

        if self.is_dynamic and os.environ.pop("MESON_RUNTIME_DYNAMIC", ""):
            from .._dynamic import remote

            remote.run(self, arguments, named)
        if running := caller():
            return running.call_inline(self, arguments, named) if self.is_dynamic else self.start(*arguments, **named).result()
        if not flow.is_open():
            raise MesonError(
                f"cannot call the workflow {self.name}() like a function; write {self.name}.submit(...) to run it on the "
                f"cluster, or {self.name}.local(...) to run it here"
            )
        return run_workflow(self, self._bind(arguments, named))

    def _bind(self, arguments: tuple[object, ...], named: dict[str, object]) -> dict[str, object]:
        import inspect

        from .._graph.placeholders import user_line

        try:
            return dict(inspect.signature(self.__wrapped__).bind(*arguments, **named).arguments)
        except TypeError as error:
            raise MesonError(f"cannot call {self.__name__}(){user_line()}: {error}") from None

    def start(self, /, *arguments: object, **named: object) -> Future[Any]:
        """In a dynamic workflow, starts this one as a run of its own. Returns a future."""
        running = caller()
        if running is None:
            raise MesonError(f"cannot call {self.__name__}.start() outside of a dynamic workflow; use submit()")
        return running.start_workflow(self, self._bind(arguments, named), {})

    def call_locally(self, values: dict[str, Any], is_exact: bool, world: World) -> Any:
        """Runs a dynamic workflow for the `local()` of its caller. The parameters and the result are JSON."""
        from .._dynamic.here import Here

        return Here(self, world).result(values, is_exact)

    def definition(self) -> dict[str, Any]:
        """Returns the definition that coordinators store. The workflow language compiles to the same format."""
        return self.compile().definition

    def compile(self, /, **params: object) -> Compiled:
        """Returns the definition with its files, for a run with these parameters."""
        from .._graph.compiler import compile

        return compile(self, params)

    def local(self, /, **params: object) -> LocalRun:
        """Runs all steps here, one after the other, for tests and debuggers. Returns their results."""
        from .._local import local
        from .._local.world import World
        from .._dynamic import here

        if "from" in self._run:
            raise MesonError("cannot use from_run with local(): only the cluster has the earlier work; use submit()")
        world = World(self.fields(), self._run)
        return (here if self.is_dynamic else local).run(self, params, world)  # type: ignore[no-any-return]

    def submit(self, /, **params: object) -> Run:
        """Starts a run on the cluster. `mesonctl` and this function use the same address and token."""
        from .._client import run_names, takeover
        from .._runtime.functions import unwrapped
        from .._shipping import revision
        from .._client.client import Client
        from .._client.runs import Run
        from .._client.submission import Submission

        self._refuse_import_on_agent("submit")
        for name in self._run.keys() & {"decisions", "signals", "aliases"}:
            raise MesonError(f"cannot submit with `{name}`: it is for local(); remove it")
        compiled = self.compile(**params)
        client = Client()
        client.start_if_needed()
        request = {"definition": compiled.definition, "params": compiled.params, **self._run}
        request["code"] = compiled.code
        revision.add_to(request, compiled.bundle, unwrapped(self.__wrapped__)[-1].__code__.co_filename)
        if "from" in request:
            request["from"] = run_names.resolve(client, request["from"], self.name)
        run = Run(Submission(client, compiled.bundle, compiled.uploads, compiled.bare).submit(request), client)
        if "from" in request and "force" not in request:
            takeover.show_start(client, run.id)
        return run

    def deploy(self, note: str = "", *, params: dict[str, object] | None = None) -> str:
        """Registers the workflow, so that its schedule and its triggers can start it. Returns its version, like `train@3`.

        Args:
            params: Other defaults for its parameters. So each name of a workflow can have its own schedule and values.
        """
        import warnings

        from .._graph.checks.clocks import deploying
        from .._graph.compiler import compile
        from .._runtime.functions import unwrapped
        from .._shipping import frozen, revision
        from .._client.client import Client
        from .._client.submission import Submission

        self._refuse_import_on_agent("deploy")
        with deploying():
            compiled = compile(self, {}, defaults=params)
        submission = Submission(Client(), compiled.bundle, compiled.uploads, compiled.bare)
        request = {"definition": compiled.definition, "note": note, "code": compiled.code}
        revision.add_to(request, compiled.bundle, unwrapped(self.__wrapped__)[-1].__code__.co_filename)
        deployed = submission.deploy(request)
        for warning in filter(None, [*deployed.get("warnings", []), frozen.warning(compiled.bundle, compiled.uploads)]):
            warnings.warn(warning, stacklevel=2)
        return f"{deployed['workflow']}@{deployed['version']}"

    def with_options(
        self,
        *,
        force: bool = False,
        tags: dict[str, str] | None = None,
        key: str | None = None,
        from_run: Run | str | None = None,
        keep_checkpoints: bool = False,
        repeat: str | Sequence[str] = (),
        reuse: str | Sequence[str] = (),
        at: date | str | None = None,
        decisions: Mapping[str, str] | None = None,
        signals: Mapping[str, Mapping[str, object]] | None = None,
        aliases: Mapping[str, object] | None = None,
        **given: Unpack[options.WorkflowOptions],
    ) -> Workflow:
        """Returns the workflow with other options: `train.with_options(tags={"team": "ads"}).submit()`.

        Args:
            force: Run all steps, and reuse nothing.
            tags: For filters in lists of runs.
            key: All runs with the same key are one run.
            from_run: Repeat this run with its time and its given parameters, and take over its unchanged work.
            keep_checkpoints: With `from_run`: take a checkpoint even if the inputs of its step have changed.
            repeat: With `from_run`: the names of steps that run again in any case, with the steps after them.
            reuse: With `from_run`: the names of steps whose results or checkpoints are taken in spite of changes.
            at: The time of the run: a day in the zone of the schedule, or a `datetime` with a zone.
            decisions: For `local()`: the choice or "reject" for each approval, by the name of its step.
            signals: For `local()`: the values of each signal, by its name.
            aliases: For `local()`: the value of each alias at the start.
        """
        earlier = from_run._certain_id() if hasattr(from_run, "_certain_id") else getattr(from_run, "id", from_run)
        if earlier is not None and not (earlier and isinstance(earlier, str)):
            raise MesonError(f"cannot continue {from_run!r}; pass a run from submit(), or its id, as from_run")
        if keep_checkpoints and not (earlier or "from" in self._run):
            raise MesonError("cannot keep checkpoints without an earlier run; name it with from_run")
        run: dict[str, object] = {"force": force, "tags": tags, "key": key, "from": earlier, "keep_checkpoints": keep_checkpoints}
        for option, value in {"repeat": repeat, "reuse": reuse}.items():
            names = [value] if isinstance(value, str) else value
            if not isinstance(names, (list, tuple)) or not all(isinstance(it, str) for it in names):
                raise MesonError(f'cannot use {option} = {value!r}: it must have names of steps, like ["train"]')
            if names and not (earlier or "from" in self._run):
                raise MesonError(f"cannot {option} steps without an earlier run; name it with from_run")
            run[option] = list(names)
        run.update(at=None if at is None else str(at).replace(" ", "T"), decisions=decisions, signals=signals, aliases=aliases)
        chosen = {name: value for name, value in run.items() if value}
        if bool(given.get("dynamic", self.is_dynamic)) != self.is_dynamic:
            raise MesonError("cannot change `dynamic` in with_options(): agents read it in the file; set it in @workflow")
        changed = Workflow(self.__wrapped__, {**self._given, **given}, {**self._run, **chosen})
        changed.decorated = self.decorated
        return changed

    def fields(self) -> dict[str, Any]:
        """Returns the fields of a definition that the arguments of `@workflow` set."""
        return self._fields or self._read_options()

    def _refuse_import_on_agent(self, action: str) -> None:
        """Prevents that each step starts the workflow again, when it imports the file with the function."""
        frame = sys._getframe(1)
        while "MESON_TASK" in os.environ and frame.f_back:
            frame = frame.f_back
            if frame.f_code.co_name == "<module>" and frame.f_globals.get("__name__") != "__main__":
                raise MesonError(
                    f"cannot {action} the workflow {self.name} while Meson imports {os.path.basename(frame.f_code.co_filename)}; "
                    f'write it below `if __name__ == "__main__":`'
                )


def run_workflow(
    workflow: Workflow | str, params: dict[str, object] | None = None, **given: Unpack[options.StepOptions]
) -> Any:
    """Adds a step that runs another workflow. A call of that workflow does the same, but has no arguments of `@step`.

    A dynamic workflow can also pass the name of a registered workflow, like `"train"` or `"train@3"`.
    """
    from .._graph.recording import add_workflow

    if running := caller():
        return _start_run(running, workflow, params, **given).result()
    return add_workflow(workflow, params or {}, dict(given))


def _start_run(running: Caller, workflow: Workflow | str, params: dict[str, object] | None = None, **given: Any) -> Future[Any]:
    return running.start_workflow(workflow, params or {}, given)


def start(function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Future[Any]:
    """Starts any call of a dynamic workflow, and returns a future: `start(fit.map, parts)`, `start(meson.python, "a.py")`."""
    from .._graph.scripts import Script
    from .._graph.placeholders import user_line
    from .._graph.steps import Step

    running, step = caller(), getattr(function, "__self__", None)
    if isinstance(function, (Step, Workflow)):
        return function.start(*arguments, **named)
    if running and function is run_workflow:
        return _start_run(running, *arguments, **named)
    is_loop = isinstance(step, (Step, Script)) and function in (step.map, step.search)
    if running and (is_loop or isinstance(function, Script) or hasattr(function, "adds_steps")):
        return running.start(function, arguments, named)
    remedy = "pass a step, its map or search, a workflow, or a program" if running else "use @workflow(dynamic=True)"
    raise MesonError(f"cannot start {function!r}{user_line()}; {remedy}")


@overload
def workflow(function: Callable[..., object], /) -> Workflow: ...
@overload
def workflow(**given: Unpack[options.WorkflowOptions]) -> Callable[[Callable[..., object]], Workflow]: ...
def workflow(function: Any = None, /, **given: Any) -> Any:
    """Makes a function a workflow. Its arguments are the parameters.

        @workflow(schedule=cron("0 6 * * 1", timezone="Europe/Berlin"))
        def train(month: str = "2026-12"):
            report(fit.map(split(month), depth=[2, 4, 8]))

    With `dynamic=True`, the function runs on the cluster with real values: docs/guides/dynamic.md
    The other arguments have the names and meanings of the workflow language: docs/reference/language.md#workflow-and-parameters
    """
    if function is None:
        return lambda function: workflow(function, **given)
    if not callable(function) or not hasattr(function, "__code__"):
        raise MesonError(f"cannot make a workflow of {function!r}: it is not a function; write @workflow above a `def`")
    return Workflow(function, given, {})
