"""Completes a definition with the Python code of its steps. Both front ends use this.

It adds the modules that the steps import to the bundle, and gives cached steps the digests of the code that they reach.
A module keeps its path if it is in the root of the bundle. Others go to `.meson-modules`.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import sys
from collections.abc import Iterator
from functools import cache
from typing import Any

from .. import _stored
from .._agent.call import module_name
from . import modules, worktree
from .bundle import Bundle
from .keys import Key, arguments_of
from .modules import Finder, Module
from .reach import Reach
from .reads import Reads

# The file with the folders that the executor adds to PYTHONPATH. See crates/executor/src/setup/python.rs.
_IMPORT_PATH = ".meson-path"
_OUTSIDE = ".meson-modules"
# Files in which a project may name its code, like `_target_: models.Net`.
_CONFIGURATIONS = (".yaml", ".yml", ".toml", ".json", ".cfg", ".gin")
_MAX_TEXT_BYTES = 1 << 18
# An input that marks a step in the catalog of a dynamic workflow: it has a key, but no `cache=True`.
UNCACHED = "meson_uncached"

Definition = dict[str, Any]


def steps_of(definition: Definition) -> Iterator[dict[str, Any]]:
    """Returns the steps in order, with those of inner workflows."""
    return (step for _, step in with_workflows(definition))


def command_of(step: dict[str, Any]) -> dict[str, Any]:
    """Returns the variant of a step's `Command`, like `{"shell": "true"}`. Empty: it is another kind of step."""
    command: dict[str, Any] = _kind(step).get("command", {})
    return command


def is_script(step: dict[str, Any]) -> bool:
    return "kind" in step and "script" in command_of(step)


def texts_of(step: dict[str, Any]) -> list[object]:
    """Returns the fields beside its command that can name code, files and parameters."""
    return [step.get(name) for name in ("inputs", "env", "workdir", "image", "used_again")]


def _kind(step: dict[str, Any]) -> dict[str, Any]:
    return step["kind"] if isinstance(step["kind"], dict) else {}


class Project:
    """The code of one workflow. With `is_live`, this process has imported it."""

    def __init__(self, bundle: Bundle, is_live: bool) -> None:
        self.bundle = bundle
        self._is_live = is_live
        self._finders: dict[tuple[str, ...], Finder] = {}
        # The modules in the bundle, by path, each with the finder for its imports.
        self._modules: dict[str, tuple[Module, Finder]] = {}
        self._paths: dict[Module, str] = {}
        # The other files of each package in the bundle, by its folder.
        self._data: dict[str, list[str]] = {}
        # Digests of the packages that cannot travel, by name.
        self._installed: dict[str, str] = {}
        self._import_path: dict[str, None] = {}
        # The classes and functions in the values that the user passes, by the step that gets them first.
        self._passed: dict[str, set[tuple[Module, str]]] = {}
        # The paths in the copy of the project that a `Script` gets.
        self.copied: set[str] = set()
        # The commands of all steps, as one text.
        self._commands = ""
        # The listed files that may name code.
        self._configurations: list[str] = []
        self._own_imports = Finder([], is_live)
        self._reads = cache(Reads)
        self._is_library_folder = cache(modules.is_library_folder)
        # For each step, by its id: the code in values from the user, a dynamic function or the cache, and whether
        # it may get an alias. A change of any other earlier step repeats it anyway.
        self._received: dict[int, tuple[set[tuple[Module, str]], bool]] = {}

    def finder(self, *first: str) -> Finder:
        first = (self.bundle.root,) if self._is_live else (*first, self.bundle.root)
        if first not in self._finders:
            self._finders[first] = Finder(list(first), self._is_live)
        return self._finders[first]

    def add_module(self, module: Module, finder: Finder) -> str:
        """Adds a module with everything that it may import. Returns its path, or its name if it stays where it is."""
        left = [module]
        while left:
            found = left.pop()
            if found not in self._paths:
                self._paths[found] = ""
                left += self._add(found, finder)
        return self._paths[module] or module.name

    def imports(self) -> set[str]:
        """Returns the modules that the code in the bundle may import."""
        return {it for path, (module, _) in self._modules.items() for it in self._needs(module, path)["loads"]}

    def sends(self, name: str) -> bool:
        """Returns whether the bundle has a module."""
        return any(module.name == name for module, _ in self._modules.values())

    def add_passed(self, module: Module, name: str, step: str) -> None:
        """Adds the class or function of a value that a step of the outer workflow gets. Empty: any step may get it."""
        self.add_module(module, self.finder())
        self._passed.setdefault(step, set()).add((module, name.partition(".")[0]))

    def add_file(self, path: str) -> tuple[Module, Finder]:
        """Adds what a file of the bundle imports, as a script or for a call."""
        if path not in self._modules:
            file = os.path.join(self.bundle.root, path)
            name = module_name(path, lambda it: os.path.isfile(os.path.join(self.bundle.root, it)))
            folders = [os.path.dirname(file)] if path.endswith("/__init__.py") else []
            module = Module(name, os.path.abspath(file), [os.path.abspath(it) for it in folders])
            finder = self.finder(module.import_folder or self.bundle.root, os.path.dirname(module.file))
            module = finder.add(module)
            self.add_module(module, finder)
            self._modules[path] = module, finder
        return self._modules[path]

    def _add(self, module: Module, finder: Finder) -> list[Module]:
        """Adds one module. Returns the others that it needs."""
        needed = finder.around(module.name.rpartition(".")[0])
        if not module.file:
            return needed
        top = next((it for it in needed if it.file), module)
        if not self._travels(top):
            return []
        path = self._paths[module] = self._place(module)
        if os.path.isfile(module.file):
            self.bundle.add_as(module.file, path, f"the module {module.name}")
        else:
            self.bundle.put(path, module.source, "the code of the notebook")
        self._modules.setdefault(path, (module, finder))
        if module is top and module.folders:
            self._add_package(module, path)
            needed += finder.below(f"{module.name}.", module.folders)
        needs = self._needs(module, path)
        # A copy of the project also has files that no step runs.
        is_used = path not in self.copied or path in self._commands
        if is_used and any(".".join(name.split(".")[:2]) in _stored.MODULES for name in needs["loads"]):
            _stored.refuse_old_imports(path, [it.node for it in module.statements])
        needed += [found for name in needs["loads"] for found in finder.around(name)]
        needed += finder.computed(module, needs["computed"])
        needed += [found for text in needs["texts"] for found, _ in finder.named(text)]
        return needed

    def _needs(self, module: Module, path: str) -> dict[str, list[str]]:
        """Returns the names by which a module in the bundle refers to others. An unchanged one is not parsed again."""

        def find(source: bytes) -> dict[str, list[str]]:
            # The result is kept under the digest of this content.
            lines = module.statements if source == module.source else module.parse(source)
            return {
                "loads": [it.loads for line in lines for it in line.imports],
                "computed": [it for line in lines for it in line.computed_imports],
                "texts": [modules.dotted_names(" ".join(it for line in lines for it in line.texts))],
            }

        return self.bundle.fact(path, f"{path} {module.name} {module.is_script}", find)

    def _inside(self, module: Module) -> str | None:
        """Returns the folder of the bundle in which Python finds a module. `None`: it comes from outside."""
        folder = module.import_folder
        is_installed = folder != self.bundle.root and self._is_library_folder(folder)
        return self.bundle.path_of(folder) if folder and not is_installed else None

    def _travels(self, top: Module) -> bool:
        if top.name not in self._installed and self._inside(top) is None:
            files = modules.package_files(top.folders[0]) if top.folders else [(top.file, os.stat(top.file))]
            times = [(file, status.st_size, status.st_mtime_ns) for file, status in files]
            self._installed[top.name] = "" if modules.can_travel(files) else _digest(times)
        return not self._installed.get(top.name)

    def _place(self, module: Module) -> str:
        folder = self._inside(module)
        if folder is None:
            folder, file = _OUTSIDE, module.name.replace(".", "/")
            file += "/__init__.py" if module.folders else "." + os.path.basename(module.file).partition(".")[2]
        else:
            file = module.file[len(module.import_folder) :].lstrip(os.sep).replace(os.sep, "/")
        path = file if folder == "." else f"{folder}/{file}"
        if path in self.copied:
            # Only a folder that Python searches here, as for an editable install. Any other could hide modules.
            found = None if folder in self._import_path else self._own_imports.find(module.name)
            if found and found.file == module.file:
                self._import_path[folder] = None
            return path
        if folder == ".":
            return path
        # A script, and the file of a call, find their neighbors without it.
        if (
            self._is_live
            or module.folders
            or folder == _OUTSIDE
            or module.import_folder in map(os.path.abspath, sys.path)
        ):
            self._import_path[folder] = None
        return path

    def _add_package(self, package: Module, path: str) -> None:
        """Adds all code and the small data of a package, because a package can load any of it."""
        folder, place = os.path.dirname(package.file), os.path.dirname(path)
        files = modules.package_files(folder)
        data = modules.small_data(files)
        if self.bundle.path_of(package.file) in self.copied and package.name not in sys.modules:
            data = [file for file in data if self.bundle.path_of(file) in self.copied]
        if not modules.is_library_folder(package.import_folder) or self._inside(package):
            data = worktree.package_data(self.bundle, folder, data)
        paths = {file: f"{place}/{os.path.relpath(file, folder).replace(os.sep, '/')}" for file, _ in files}
        for file in [*data, *filter(modules.is_code, paths)]:
            self.bundle.add_as(file, paths[file], f"the package {package.name}")
        self._data[f"{place}/"] = [paths[file] for file in data]

    def complete(self, definition: Definition, listed: set[str]) -> list[Reach]:
        """Adds the modules, and sets the files of cached steps. `listed` has the paths in the arguments `files`.

        Returns what the functions of the steps reach.
        """
        steps = list(steps_of(definition))
        calls = [self.call_of(step) for step in steps]
        called = {call[0] for call in calls if call}
        self._commands = json.dumps([step["kind"] for step in steps], ensure_ascii=False)
        for path in sorted(self.bundle.files):
            if path.endswith(".py") and (path in listed or not self._is_live):
                self.add_file(path)
        self._configurations = [path for path in sorted(listed) if path.endswith(_CONFIGURATIONS)]
        for path in self._configurations:
            file = self.bundle.files.get(path)
            if file and file.size < _MAX_TEXT_BYTES:
                names = self.bundle.fact(path, "names", lambda it: modules.dotted_names(_decoded(it)))
                for module, _ in self.finder().named(names):
                    self.add_module(module, self.finder())
        if self._import_path:
            lines = "".join(f"{folder}\n" for folder in self._import_path)
            self.bundle.put(_IMPORT_PATH, lines.encode(), "the search path")
        reaches = [self._reach(step, call, listed) for step, call in zip(steps, calls)]
        # A step can get objects of earlier steps, and in a loop that carries values also those of later ones.
        text = json.dumps(definition)
        is_circle, has_loop, has_alias = (f'"{word}"' in text for word in ("carry", "for_each", "alias"))
        values = [_code_in(reach) for reach in reaches]
        all_passed = {it for of_step in self._passed.values() for it in of_step}
        # An argument cannot reach earlier steps, unless the definition has renamed its step.
        in_order = set() if is_circle else {step["name"] for it, step in with_workflows(definition) if it is definition}
        passed = {it for name, of_step in self._passed.items() if name not in in_order for it in of_step}
        earlier = passed.union(*values * is_circle)
        cached = all_passed.union(*(of for step, it, of in zip(steps, reaches, values) if _may_be_cached(step, it)))
        made = {it for step, call in zip(steps, calls) if call and "dynamic" in step for it in self._made_by(*call)}
        literals: dict[int, list[tuple[str, str]]] = {}
        for number, ((workflow, step), reach) in enumerate(zip(with_workflows(definition), reaches)):
            takes_values = "inputs" in step or "packages" in step or has_loop
            if own := self._passed.get(step["name"]):
                passed, earlier = passed | own, earlier | own
            received = earlier if takes_values else passed
            self._received[id(step)] = received & (cached | made), has_alias and takes_values
            earlier = earlier if values[number] <= earlier else earlier | values[number]
            if "cache" in step:
                reach.add_all((module, (name,)) for module, name in received)
                if id(workflow) not in literals:
                    literals[id(workflow)] = _literals(workflow)
                # The checks of the caller must not refuse code that the step only may use.
                wide = reach.copy()
                key = self._widen(workflow, step, wide, literals[id(workflow)], has_alias and takes_values)
                step["cache"]["files"], installed = self._digests(step, wide, listed - called)
                if installed:
                    step["cache"]["packages"] = installed
                if calls[number] and wide.counted:
                    step["cache"]["parameters"] = sorted(key.parameters())
        return reaches

    def _made_by(self, file: str, function: str) -> set[tuple[Module, str]]:
        """Returns the classes and functions that a dynamic function can pass on without the help of a step."""
        module, finder = self.add_file(file)
        reach = Reach(finder, only_step=function)
        reach.add(module, (function,))
        return _code_in(reach)

    def reached_code(
        self, workflow: Definition, step: dict[str, Any], place: dict[str, Any]
    ) -> tuple[dict[str, str], Key]:
        """Returns the digests of the code that a function reaches, as its key in the cache would have them.

        It gets the values of `place`, a step that `complete` has seen.
        """
        step = {**step, "cache": {"files": {}}}
        reach = self._reach(step, self.call_of(step), set())
        received, has_alias = self._received[id(place)]
        reach.add_all((module, (name,)) for module, name in received)
        # Any configuration may name code.
        for path in self._configurations:
            reach.add_text(self._text(path))
        key = self._widen(workflow, step, reach, _literals(workflow), has_alias)
        files, installed = self._digests(step, reach, set())
        code = {path: it for path, it in files.items() if path.endswith(".py")}
        return {**code, **{f"{name} (installed)": it for name, it in installed.items()}}, key

    def _widen(
        self, workflow: Definition, step: dict[str, Any], reach: Reach, literals: list[tuple[str, str]], has_alias: bool
    ) -> Key:
        """Adds the code that a step may find by a name."""
        call = self.call_of(step)
        arguments = arguments_of(self.add_file(call[0])[0], call[1], reach) if call else set()
        given = json.dumps([*texts_of(step), None if call else step["kind"]])
        names = {*re.findall(r"[\w-]+", given), *arguments}
        given += "".join(text for name, text in literals if name in names)
        if reach.counted:
            reach.add_text(re.sub(r"\$\{\{ [\w.]+ \}\}", "", given))
        # Any other file may be a program or a template that names parameters.
        files = [self._text(path, ("",)) for path in step["cache"]["files"] if not path.endswith(".py")]
        key = Key(workflow, step, reach, " ".join([given, *files]), arguments, self._reads)
        key.widen([module for module, _ in self._modules.values()], has_alias)
        return key

    def call_of(self, step: dict[str, Any]) -> tuple[str, str] | None:
        """Returns the file and the name of a step's function."""
        file, _, name = command_of(step).get("function", {}).get("target", "").rpartition(":")
        return (file, name) if file in self.bundle.files else None

    def _text(self, path: str, endings: tuple[str, ...] = _CONFIGURATIONS) -> str:
        file = self.bundle.files.get(path) if path.endswith(endings) else None
        return _decoded(file.content) if file and file.size < _MAX_TEXT_BYTES else ""

    def _reach(self, step: dict[str, Any], call: tuple[str, str] | None, listed: set[str]) -> Reach:
        command = json.dumps(step["kind"], ensure_ascii=False) if "workflow" not in _kind(step) else ""
        named = step.get("cache", {}).get("files", self.bundle.files)
        scripts = [path for path in named if path.endswith(".py") and path in command and not call]
        own = [path for path in step.get("cache", {}).get("files", ()) if path in listed]
        code = [path for path in [*(call or ())[:1], *scripts, *own] if path.endswith(".py")]
        reach = Reach(self.add_file(code[0])[1] if code else self.finder())
        if call:
            reach.add(self.add_file(call[0])[0], (call[1],))
        for path in dict.fromkeys([*scripts, *own]):
            if path.endswith(".py") and not (call and path == call[0]):
                reach.add(self._as_script(path))
            reach.add_text(self._text(path))
        return reach

    def _as_script(self, path: str) -> Module:
        """Returns a module with the code below `if __name__ == "__main__":`."""
        module, finder = self.add_file(path)
        script = Module(module.name, module.file, module.folders)
        script.is_script = True
        self.add_module(script, finder)
        return script

    def _digests(self, step: dict[str, Any], reach: Reach, listed: set[str]) -> tuple[dict[str, str], dict[str, str]]:
        """Returns the digests of the files of a step, and those of the installed packages that cannot travel."""
        installed: dict[str, str] = {}
        named = step["cache"]["files"]
        found = {path: digest for path, digest in named.items() if path in listed or not path.endswith(".py")}
        code: dict[str, list[str]] = {}
        for module in reach.counted:
            top = module.name.partition(".")[0]
            if self._installed.get(top):
                installed[top] = self._installed[top]
            elif self._paths.get(module):
                code.setdefault(self._paths[module], []).append(reach.digest(module))
        for folder, data in self._data.items():
            if any(path.startswith(folder) for path in code):
                found.update({path: self.bundle.digest(path) for path in data})
        return {**{path: _digest(sorted(digests)) for path, digests in code.items()}, **found}, installed


def with_workflows(definition: Definition) -> Iterator[tuple[Definition, dict[str, Any]]]:
    for node in definition["nodes"]:
        step = node["kind"].get("step")
        if step and "workflow" in _kind(step):
            yield from with_workflows(step["kind"]["workflow"]["definition"])
        if step:
            yield definition, step


def _code_in(reach: Reach) -> set[tuple[Module, str]]:
    """Returns the classes and functions to which a result can refer."""
    return {(it, name) for it, name in reach.values if not all(of.is_literal for of in it.by_name.get(name, ()))}


def _may_be_cached(step: dict[str, Any], reach: Reach) -> bool:
    if "dynamic" in step:
        # It can set these options for any call.
        dumps = [it.dump for counted in reach.counted.values() for it in counted]
        return any("'cache'" in it or "'produces'" in it for it in dumps)
    return "produces" in step or ("cache" in step and UNCACHED not in step.get("inputs", ()))


def _literals(workflow: Definition) -> list[tuple[str, str]]:
    """Returns the names of parameters and loop variables, with the JSON of their defaults and items."""
    loops = [it for node in workflow["nodes"] for it in node["kind"].get("for_each", {}).get("over", ())]
    defaults = [(it["name"], it.get("default")) for it in workflow.get("params", ())]
    return [(name, json.dumps(value)) for name, value in [*defaults, *loops]]


def _decoded(content: bytes) -> str:
    return content.decode(errors="replace")


def _digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()
