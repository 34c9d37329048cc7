"""Compiles a workflow to its definition and its files."""

from __future__ import annotations

import inspect
import os
import sys
from collections import Counter
from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING, Any, NamedTuple

from .. import MesonError
from .._agent.call import module_name
from .._runtime.functions import is_step, unwrapped
from .._shipping import installed, left_behind, local_packages, private, targets, worktree
from .._shipping.bundle import SAME_PACKAGES, Bundle
from .._shipping.cells import Cells
from .._shipping.code import describe
from .._shipping.modules import Module, is_code
from .._shipping.project import Project, is_script, steps_of
from .._shipping.reach import Reach
from .._shipping.unsent import Unsent
from .._values.long import depth, to_text
from .._values.pickles import NOTEBOOK, main_name
from .._values.uploads import Uploads
from . import catalog, flow, limits, lowering, packages, parameters
from .checks.clocks import is_deploying
from .checks.settings import Settings
from .flow import Call, Recorded
from .in_place import folder_at
from .options import names_packages
from .recording import add_workflow, record
from .templates import ProjectFile

if TYPE_CHECKING:
    from .._entry.workflows import Workflow
    from .._schema import Cache, Function, PackageFormat, Packages

# See `FORMAT` in crates/core/src/definition/mod.rs.
_FORMAT = 2
# A longer item of a loop is a file.
_MAX_ITEM_BYTES = 256 << 10


class Compiled(NamedTuple):
    definition: dict[str, Any]
    bundle: Bundle
    uploads: Uploads
    # The given values of parameters.
    params: dict[str, Any]
    # The digests that a later run with `from_run` compares.
    code: dict[str, Any]
    # The steps that rely on the packages of the agents, with their code.
    bare: list[tuple[dict[str, Any], Reach]]
    # The file and the line of each call, by the name of its step.
    places: dict[str, tuple[str, int]]


def compile(
    workflow: Workflow,
    given: dict[str, object],
    texts: dict[str, str] | None = None,
    defaults: dict[str, object] | None = None,
) -> Compiled:
    """Compiles for a run with the `given` values, or with the `texts` of a command line.

    `defaults` replace those of the function.
    """
    uploads = Uploads()
    uploads.select = lambda folder, named: worktree.entries(targets.home_of(workflow.__wrapped__), folder, named)
    declared, values = parameters.of(workflow, given, uploads, defaults)
    parameters.mark_optional(workflow, declared)
    if (is_deploying() or texts is not None) and not workflow.is_dynamic:
        parameters.expect(workflow, declared, texts)
    params = parameters.shortened(declared, values, uploads)
    recorded = record(workflow, declared, uploads)
    parameters.declare(workflow, recorded.parameters, uploads)
    parameters.convert_defaults(recorded.parameters, defaults or {})
    for graph in [recorded, *(it.workflow for it in _all_calls(recorded) if it.workflow)]:
        if not graph.workflow.is_dynamic:
            function = unwrapped(graph.workflow.__wrapped__)[-1]
            Settings(_all_calls(graph), function.__globals__).refuse_in_graph(function.__code__)
    catalog.add_callees(recorded, uploads, add_workflow)
    compiler = Compiler(recorded, uploads)
    definition = compiler.definition(recorded)
    # The search for code takes most of the time. It adds digests to cached steps, so the size is checked again.
    limits.check_bytes(definition)
    compiler.complete(definition)
    code = compiler.describe(definition)
    catalog.take_out(recorded, definition, compiler.project.bundle)
    limits.check_bytes(definition)
    if copies := compiler.copies:
        filled = {path for it in copies for path in it.without}
        unsent = Unsent(compiler.project.bundle, filled, {it.step for it in copies})
        unsent.send(all(it.is_declared for it in copies), copies[0].is_command)
    elif compiler.sends_root:
        for path in Unsent(compiler.project.bundle, (), ()).likely_inputs():
            compiler.project.bundle.left_out.setdefault(path, private.IS_IGNORED)
    compiler.project.bundle.warn_about_left_out()
    places = {it.name: (os.path.basename(it.place.file), it.place.line) for it in flow.calls(recorded.flow)}
    if workflow.is_dynamic:
        own = unwrapped(workflow.__wrapped__)[-1].__code__
        places = {catalog.FUNCTION: (os.path.basename(own.co_filename), own.co_firstlineno)}
    return Compiled(definition, compiler.project.bundle, uploads, params, code, compiler.bare, places)


def _all_calls(recorded: Recorded) -> list[Call]:
    own = flow.calls(recorded.flow)
    return own + [inner for call in own if call.workflow for inner in _all_calls(call.workflow)]


def _named_files(fields: object) -> list[str]:
    if isinstance(fields, ProjectFile):
        return [fields.path]
    items = fields.values() if isinstance(fields, dict) else fields if isinstance(fields, list) else []
    return [file for item in items for file in _named_files(item)]


def _root(recorded: Recorded) -> str:
    """Returns the folder in which steps start: that in which Python has found the workflow.

    If it lacks files that the steps name, a folder around it is used that has them, such as the project around `src`.
    """
    first = targets.home_of(recorded.workflow.__wrapped__)
    calls = _all_calls(recorded)
    files = [file for it in calls for file in [*it.step.files, *(it.step.packages or ())[1:], *_named_files(it.fields)]]
    files = [file for file in files if file != SAME_PACKAGES]
    around = [folder for folder in (os.getcwd(), os.path.dirname(first)) if first.startswith(os.path.join(folder, ""))]
    for folder in [first, *around]:
        bundle = Bundle(folder)
        if all(bundle.path_of(file) and os.path.exists(os.path.join(folder, file)) for file in files):
            return folder
    return first


class Compiler:
    """Collects the files of a workflow while `lowering` builds its definition."""

    def __init__(self, recorded: Recorded, uploads: Uploads) -> None:
        self.uploads = uploads
        self.project = Project(Bundle(_root(recorded)), is_live=True)
        self._all_calls = _all_calls(recorded)
        self._is_dynamic = any(call.options.get("dynamic") for call in self._all_calls)
        self._calls = flow.calls(recorded.flow)
        self._listed: set[str] = set()
        # The same without the copies of the project that scripts get.
        self._chosen: set[str] = set()
        # The keys of functions, with the data that their workflow lists for all steps.
        self._shared: list[tuple[Cache, set[str]]] = []
        self._add_worktree = cache(partial(worktree.add, self.project.bundle))
        self._named: dict[str, list[str]] = {}
        # Whether the `files` of a step name the whole project.
        self.sends_root = False
        # Those of the scripts that run in a copy.
        self.copies: list[worktree.Worktree] = []
        self._cells: Cells | None = None
        self._bare_names: set[str] = set()
        self.bare: list[tuple[dict[str, Any], Reach]] = []

    def definition(self, recorded: Recorded) -> dict[str, Any]:
        workflow = recorded.workflow
        doc = inspect.getdoc(workflow.__wrapped__)
        declared = [self.uploads.refer(fields) for _, fields in recorded.parameters]
        return {
            "format": _FORMAT,
            "name": workflow.name,
            **({"doc": doc} if doc else {}),
            **({"params": declared} if declared else {}),
            **workflow.fields(),
            "nodes": lowering.nodes(recorded.flow, [parameter for parameter, _ in recorded.parameters], self),
            "root": 0,
        }

    def literal_items(self, name: str, values: list[object]) -> list[object]:
        def is_long(item: object) -> bool:
            return isinstance(item, (list, dict, str)) and (len(to_text(item)) > _MAX_ITEM_BYTES or depth(item) > 100)

        return [self.uploads.refer(self.uploads.store(name, item) if is_long(item) else item) for item in values]

    def bundle_path(self, call: Call) -> Callable[[str], str]:
        """Returns a function that adds a file of a step's command to the bundle, and returns its path there."""

        def add(file: str) -> str:
            self._add(call, file)
            return self.project.bundle.path_of(file) or file

        return add

    def _add(self, call: Call, file: str) -> list[str]:
        if isinstance(file, worktree.Worktree):
            is_in_place = folder_at(self.project.bundle.root).is_default if file.in_place is None else file.in_place
            is_sent = file.is_kept or not is_in_place
            paths = self._add_worktree(tuple(file.without), file.step * file.is_for_retry) if is_sent else []
            self.project.copied.update(paths)
            self.copies += [] if is_in_place else [file]
        else:
            paths = self._add_named(file, f"the file {file!r} of step {call.step.name}{call.place}")
            self._chosen.update(paths if file in call.step.files else ())
        for added in paths:
            if added.endswith(".py"):
                self.project.add_file(added)
        return paths

    def _add_named(self, file: str, what: str) -> list[str]:
        if file not in self._named:
            bundle = self.project.bundle
            is_root = worktree.is_root(bundle, file)
            self.sends_root |= is_root
            self._named[file] = worktree.add_root(bundle, file) if is_root else bundle.add(file, what)
        return self._named[file]

    def cache(self, call: Call) -> Cache:
        """Adds the files that a step names. Returns their digests."""
        if not names_packages(call.step._given):
            self._bare_names.add(call.name)
        listed = [added for file in call.step.files for added in self._add(call, file)]
        self._listed.update(listed)
        named = [added for file in _named_files(call.fields) for added in self._add(call, file)]
        found: Cache = {"files": {added: self.project.bundle.digest(added) for added in [*listed, *named]}}
        if call.has_shared_files and not call.is_program and call.step._given.get("observe", True):
            self._shared.append((found, {it for it in listed if not is_code(it)}))
        return found

    def packages(self, call: Call, format: PackageFormat, file: str) -> Packages | None:
        return packages.add(self.project.bundle, format, file, f"{call.step.name}{call.place}")

    def function(self, call: Call) -> Function:
        """Adds the function of a step. Returns its call."""
        step, options = call.step, dict(call.options)
        target = targets.locate(step)
        if target is None:
            raise MesonError(
                f"cannot run {step.__name__}() as a step{call.place}: it is defined inside of something else, so "
                "agents cannot import it; move it to the top level of the file, or assign the step to a global name"
            )
        if targets.is_notebook(target):
            self._cells = self._cells or Cells(target.names, self._is_dynamic)
            self._cells.add(target.name)
            file = f"{NOTEBOOK}.py"
        else:
            file = self._add_module(targets.module_of(target.names), options)
        found = next(filter(is_step, unwrapped(target.value)), None)
        # The text of a notebook has no options of steps.
        if found is None or found.returns_value != step.returns_value or file == f"{NOTEBOOK}.py":
            options["value"] = step.returns_value
        return lowering.function(f"{file}:{target.name}", options)

    def _add_module(self, module: Module, options: dict[str, Any]) -> str:
        """Returns the path of a module, or its name if agents have it installed."""
        finder, files = self.project.finder(), self.project.bundle.files
        is_loaded = module.name in sys.modules and module.import_folder and module.name != main_name()
        if is_loaded and finder.find(module.name) is None:
            return module.name
        file = self.project.add_module(finder.add(module), finder)
        if file in files and module_name(file, files.__contains__) != module.name:
            options["module"] = module.name
        return file

    def describe(self, definition: dict[str, Any]) -> dict[str, Any]:
        """Returns the digests of the code of all steps, after `complete`."""
        return describe(self.project, definition, self._chosen)

    def complete(self, definition: dict[str, Any]) -> None:
        """Adds the code that the steps need."""
        project, finder = self.project, self.project.finder()
        main = vars(sys.modules["__main__"])
        if self._cells:
            Settings(self._all_calls, self._cells.names).send(self._cells)
        own = [name.partition(".")[0] for module, name in self.uploads.code if module == NOTEBOOK]
        for name in sorted(own):
            self._cells = self._cells or Cells(main)
            self._cells.add(name)
        if self._cells:
            file = os.path.join(project.bundle.root, f"{NOTEBOOK}.py")
            project.add_module(finder.add(Module(NOTEBOOK, file, [], self._cells.source().encode())), finder)
        of_calls = [(it, call.name) for call in self._calls if not call.workflow for it in call.code]
        of_all = Counter(self.uploads.code) - Counter(it for it, _ in of_calls)
        for (module, name), receiver in sorted({*of_calls, *((it, "") for it in of_all)}):
            is_main = module == main_name() != NOTEBOOK
            found = finder.add(targets.module_of(main)) if is_main else finder.find(module)
            if found is not None:
                project.add_passed(found, name, receiver)
        reaches = project.complete(definition, self._listed)
        for key, data in self._shared:
            # The record of the attempt shows which of these files it has read.
            key["files"] = {path: digest for path, digest in key["files"].items() if path not in data}
        for reach in reaches:
            targets.refuse_changed_globals(reach)
        local_packages.add(definition, project.bundle)
        installed.add(definition, project, [module for module, _ in self.uploads.code])
        for step, reach in zip(steps_of(definition), reaches):
            has_own = "packages" in step or "image" in step
            if step["name"] in self._bare_names and "command" in step["kind"] and not has_own:
                self.bare.append((step, reach))
        # A script behaves as in a shell, and keeps what it writes.
        reaches = [Reach(finder) if is_script(step) else reach for step, reach in zip(steps_of(definition), reaches)]
        left_behind.mark_files(reaches, project.bundle)
        if not self._cells and os.path.isfile(main.get("__file__") or ""):
            Settings(self._all_calls, main).refuse_below_guard()
