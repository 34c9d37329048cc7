"""`@workflow`: a function that describes a workflow by calling steps.

It is called once, where the user submits the workflow, and never on a coordinator or agent.
"""

from __future__ import annotations

import os
import sys

from . import MesonError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, overload

    from typing_extensions import Unpack

    from . import options
    from ._graph.compiler import Compiled
    from .local import LocalRun
    from .runs import Run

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
        # An agent only imports the file of the function.
        self._fields = {} if "MESON_VALUES" in os.environ else self._read_options()

    def _read_options(self) -> dict[str, Any]:
        from .options import workflow_fields

        return workflow_fields({name: value for name, value in self._given.items() if name != "name"})

    def __repr__(self) -> str:
        return f"<workflow {self.name}>"

    def __call__(self, *arguments: object, **named: object) -> Any:
        """In another workflow, adds a step that runs this one. Returns what its function returns."""
        import inspect

        from . import flow
        from .placeholders import user_line

        if not flow.is_open():
            raise MesonError(
                f"cannot call the workflow {self.name}() like a function; write {self.name}.submit(...) to run it on the "
                f"cluster, or {self.name}.local(...) to run it here"
            )
        try:
            bound = inspect.signature(self.__wrapped__).bind(*arguments, **named)
        except TypeError as error:
            raise MesonError(f"cannot call {self.__name__}(){user_line()}: {error}") from None
        return run_workflow(self, dict(bound.arguments))

    def definition(self) -> dict[str, Any]:
        """Returns the definition that coordinators store. The workflow language compiles to the same format."""
        return self.compile().definition

    def compile(self, /, **params: object) -> Compiled:
        """Returns the definition with its files, for a run with these parameters."""
        from ._graph.compiler import compile

        return compile(self, params)

    def local(self, /, **params: object) -> LocalRun:
        """Runs all steps here, one after the other, for tests and debuggers. Returns their results."""
        from .local import run

        return run(self, params)

    def submit(self, /, **params: object) -> Run:
        """Starts a run on the cluster. `mesonctl` and this function use the same address and token."""
        from .client import Client
        from .runs import Run

        self._refuse_import_on_agent("submit")
        compiled = self.compile(**params)
        definition = compiled.definition
        client = Client()
        client.start_if_needed()
        # With a known id, the request can be repeated without a second run.
        query = {
            "workflow": self.name,
            "region": definition.get("region", ""),
            "replication": definition["replication"],
        }
        request = {"definition": definition, "params": {**compiled.nulls, **compiled.params}, **self._run}
        shell = compiled.upload(client, request)
        if "key" not in request:
            request["id"] = client.get("/v1/run-id", query)["id"]
            shell.give_to_run(request["id"])
        run = Run(client.post("/v1/runs", request)["id"], client)
        if "key" in request:
            shell.give_to_run(run.id)
        return run

    def deploy(self, note: str = "") -> str:
        """Registers the workflow, so that its schedule and its triggers can start it. Returns its version, like `train@3`."""
        import warnings

        from ._graph.checks.clocks import deploying
        from .client import Client, path

        self._refuse_import_on_agent("deploy")
        with deploying():
            compiled = self.compile()
        client = Client()
        request = {"definition": compiled.definition, "note": note}
        compiled.upload(client, request)
        deployed = client.put(path("workflows", self.name), request)
        for warning in deployed.get("warnings", []):
            warnings.warn(warning, stacklevel=2)
        return f"{deployed['workflow']}@{deployed['version']}"

    def with_options(
        self,
        *,
        force: bool = False,
        tags: dict[str, str] | None = None,
        key: str | None = None,
        **given: Unpack[options.WorkflowOptions],
    ) -> Workflow:
        """Returns the workflow with other options: `train.with_options(tags={"team": "ads"}).submit()`.

        Args:
            force: Run steps even if their artifacts exist.
            tags: For filters in lists of runs.
            key: All runs with the same key are one run.
        """
        run = {"force": force, "tags": tags, "key": key}
        chosen = {name: value for name, value in run.items() if value}
        return Workflow(self.__wrapped__, {**self._given, **given}, {**self._run, **chosen})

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
    workflow: Workflow, params: dict[str, object] | None = None, **given: Unpack[options.StepOptions]
) -> Any:
    """Adds a step that runs another workflow. A call of that workflow does the same, but has no arguments of `@step`."""
    from ._graph.recording import add_workflow

    return add_workflow(workflow, params or {}, dict(given))


@overload
def workflow(function: Callable[..., object], /) -> Workflow: ...
@overload
def workflow(**given: Unpack[options.WorkflowOptions]) -> Callable[[Callable[..., object]], Workflow]: ...
def workflow(function: Any = None, /, **given: Any) -> Any:
    """Makes a function a workflow. Its arguments are the parameters.

        @workflow(schedule=cron("0 6 * * 1", timezone="Europe/Berlin"))
        def train(month: str = "2026-12"):
            report(fit.map(split(month), depth=[2, 4, 8]))

    The arguments have the names and meanings of the workflow language: docs/reference/language.md#workflow-and-parameters
    """
    if function is None:
        return lambda function: workflow(function, **given)
    if not callable(function) or not hasattr(function, "__code__"):
        raise MesonError(f"cannot make a workflow of {function!r}: it is not a function; write @workflow above a `def`")
    return Workflow(function, given, {})
