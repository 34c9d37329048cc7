"""Converts a recorded call to nodes of a definition, with the catalog that `_graph.catalog` has put into the bundle."""

from __future__ import annotations

import json
import os
import pickle
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from .. import MesonError, flow, lowering, pickles
from .._graph import catalog
from .._values.uploads import Uploads
from ..flow import Call
from ..options import IN_IMAGE
from ..placeholders import Placeholder, Source
from .fragments import ARGUMENTS, Fragment

if TYPE_CHECKING:
    from .._graph.compiler import Compiler


class Registered(NamedTuple):
    """A workflow like `train` or `train@3`, which crates/engine/src/service/named_calls.rs looks up."""

    name: str


class Callees:
    """Stands for the `Compiler` of a graph, which needs the machine of the user."""

    def __init__(self, params: list[str], uploads: Uploads) -> None:
        self._root = os.path.join(os.environ["MESON_SANDBOX"], "work")
        with open(os.path.join(self._root, os.environ[catalog.CATALOG]), encoding="utf-8") as file:
            self._catalog = json.load(file)
        self.defaults: dict[str, Any] = pickle.loads(pickles.from_text(self._catalog["defaults"]))
        self.folder: str = self._catalog["folder"]
        self.inherits: bool = self._catalog.get("inherits", False)
        self.uploads = uploads
        self._params = [flow.Parameter(name, "any", False) for name in params]

    def nodes(self, fragment: Fragment, taken: set[str]) -> list[dict[str, Any]]:
        """Returns the nodes of a call, whose steps and variables have none of the `taken` names."""
        for call in fragment.calls:
            if IN_IMAGE in call.fields.get("env", ()):
                continue
            if packages := self._packages(call):
                call.arguments[catalog.PACKAGES] = Placeholder(Source(packages[3:-2].strip(), "the packages"))
            elif IN_IMAGE in os.environ and call.fields.get("flavour") in ("batches", "concat"):
                call.fields["env"] = {**call.fields["env"], IN_IMAGE: os.environ[IN_IMAGE]}
        taken = {*taken, *self._catalog["names"], ARGUMENTS.name}
        later = {step["name"] for step in self._catalog["callees"].values()}
        return lowering.nodes(fragment.flow, self._params, cast("Compiler", self), taken, later)

    def _packages(self, call: Call) -> Any:
        if call.step.packages is None:
            return self._catalog["own_packages"] if call.fields.get("flavour") in ("batches", "concat") else None
        if catalog.packages_key(call) not in self._catalog["packages"]:
            raise MesonError(
                "its packages were unknown when the run was submitted; set them, with `where`, `pool` and `region`, "
                "in @step or in the `defaults` of the workflow"
            )
        return self._catalog["packages"][catalog.packages_key(call)]

    def find(self, callee: Any) -> dict[str, Any]:
        """Returns the step that the machine of the user has compiled for a function or a workflow."""
        found: dict[str, Any] | None = self._catalog["callees"].get(catalog.key_of(callee))
        if found is None:
            raise MesonError(
                f"{callee.__name__}() was not found when the run was submitted; define it at the top level of a file, "
                "write its name in the workflow function, and use functools.wraps in decorators above it"
            )
        return found

    def argv(self, call: Call) -> list[str]:
        argv = self.find(call.step)["kind"]["command"]["argv"]
        options = {**json.loads(argv[4] if argv[4:] else "{}"), "value": call.step.returns_value, **call.options}
        return [*argv[:4], json.dumps(options)]

    def files(self, call: Call) -> dict[str, str]:
        """Returns the files that decide the result of a step. For a program, these are all."""
        listed = {path: self._catalog["files"][path] for file in call.step.files for path in self._below(file)}
        return {**(self._catalog["files"] if call.is_program else self.find(call.step)["cache"]["files"]), **listed}

    def bundle_path(self, call: Call) -> Callable[[str], str]:
        return lambda file: self._below(file)[0]

    def _below(self, file: str) -> list[str]:
        path = os.path.relpath(os.path.join(self._root, file), self._root)
        found = [it for it in self._catalog["files"] if path in (".", it) or it.startswith(f"{path}/")]
        if not found:
            raise MesonError(
                f'the run does not have the file {file!r}; write @workflow(dynamic=True, files=["{path}"])'
            )
        return found

    def definition(self, recorded: flow.Recorded) -> Any:
        if isinstance(recorded.workflow, Registered):
            return {"format": 1, "name": recorded.workflow.name, "nodes": [], "root": 0}
        return self.find(recorded.workflow)["kind"]["workflow"]["definition"]
