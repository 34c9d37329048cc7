"""Converts a recorded call to nodes of a definition, with the catalog that `_graph.catalog` has put into the bundle."""

from __future__ import annotations

import os
import pickle
from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from .. import MesonError
from .._graph import catalog, flow, lowering
from .._graph.flow import Call
from .._values import pickles
from .._values.uploads import Uploads
from . import fingerprints
from .fragments import ARGUMENTS, Fragment
from .inheritance import Inheritance

if TYPE_CHECKING:
    from .._graph.compiler import Compiler
    from .._schema import Cache, Function, PackageFormat, Packages


class Registered(NamedTuple):
    """A workflow like `train` or `train@3`, which crates/engine/src/service/named_calls.rs looks up."""

    name: str


class Callees:
    """Stands for the `Compiler` of a graph, which needs the machine of the user."""

    def __init__(self, root: str, found: dict[str, Any], params: list[str], uploads: Uploads) -> None:
        self._root, self._catalog = root, found
        self.defaults: dict[str, Any] = pickle.loads(pickles.from_text(self._catalog["defaults"]))
        self.folder: str = self._catalog["folder"]
        self.uploads = uploads
        self._params = [flow.Parameter(name, "any", False) for name in params]

    def inheritance(self) -> Inheritance | None:
        return Inheritance()

    def nodes(self, fragment: Fragment, taken: set[str]) -> list[dict[str, Any]]:
        """Returns the nodes of a call, whose steps and variables have none of the `taken` names."""
        taken = {*taken, *self._catalog["names"], ARGUMENTS.name}
        later = {step["name"] for step in self._catalog["callees"].values()}
        return lowering.nodes(fragment.flow, self._params, cast("Compiler", self), taken, later)

    def key(self, nodes: list[dict[str, Any]], known: Container[str]) -> str:
        """Returns the text by which a function that runs again recognizes these nodes. Its run has the `known` ones."""
        return fingerprints.of_json(nodes)

    def sent(self, nodes: list[dict[str, Any]]) -> dict[str, object]:
        """Returns the field of a `Callee` with these nodes."""
        return {"flow": nodes}

    def packages(self, call: Call, format: PackageFormat, file: str) -> Packages | None:
        return {"format": format, "file": self._relative(file)}

    def find(self, callee: Any) -> dict[str, Any]:
        """Returns the step that the machine of the user has compiled for a function or a workflow."""
        found: dict[str, Any] | None = self._catalog["callees"].get(catalog.key_of(callee))
        if found is None:
            raise MesonError(
                f"{callee.__name__}() was not found when the run was submitted; define it at the top level of a file, "
                "write its name in the workflow function, and use functools.wraps in decorators above it"
            )
        return found

    def function(self, call: Call) -> Function:
        target, options = self._compiled(self.find(call.step)["kind"]["command"])
        return lowering.function(target, {**options, "value": call.step.returns_value, **call.options})

    def _compiled(self, command: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        """Returns the target and the options of a function in the catalog."""
        options = command["function"].get("options", ())
        return command["function"]["target"], {name: value for it in options for name, value in it.items()}

    def cache(self, call: Call) -> Cache:
        """Returns what decides the result of a step. For a program, these are all files."""
        listed = {path: self._catalog["files"][path] for file in call.step.files for path in self._below(file)}
        known: Cache = {"files": self._catalog["files"]} if call.is_program else self.find(call.step)["cache"]
        return {**known, "files": {**known["files"], **listed}}

    def bundle_path(self, call: Call) -> Callable[[str], str]:
        return lambda file: self._below(file)[0]

    def _relative(self, file: str) -> str:
        return os.path.relpath(os.path.join(self._root, file), self._root)

    def _below(self, file: str) -> list[str]:
        path = self._relative(file)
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
