"""Finds the imports with which a step certainly begins, without running its code. A template runs them in advance.

The search follows the code in its order: the file, the modules of the user that it imports, and the function. It ends
at the first thing that could change how a library loads, like `os.environ["OMP_NUM_THREADS"] = "1"` or
`matplotlib.use("Agg")`, and at the first library that is imported only under a condition. Each attempt runs the
remaining imports itself. So an unknown construct costs time, but does not change a result.
"""

from __future__ import annotations

import ast
import json
import os
import re
import sys
from collections.abc import Iterable
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec, resolve_name

from .._agent.call import module_name
from .._values.forms import ARRAY, FILE, TABLE, content, is_file
from .channel import is_installed, is_standard

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# What code can use without an effect on later imports.
_HARMLESS = re.compile(
    r"""(abc|bisect|collections|copy|dataclasses|datetime|enum|fractions|functools|hashlib|heapq|itertools|json|math
        |operator|pathlib|re|statistics|string|textwrap|typing|typing_extensions|__future__|os\.path|argparse)(\..+)?
    |time\.(time|perf_counter|monotonic|process_time|sleep|strftime)(_ns)?
    |os\.(getenv|getpid|getcwd|cpu_count|listdir|sep|environ\.get)|sys\.(argv|stdout|stderr|exit|platform|version_info)
    |logging\.getLogger|contextlib\.contextmanager
    |meson\.(?!_|inputs|items|params).+
    |numpy\.(?!set|random|errstate|printoptions|test|lib|save|_)\w+|numpy\.random\.(default_rng|RandomState)
    |pandas\.(DataFrame|Series|Timestamp|Timedelta|concat|read_csv|read_parquet|to_datetime)""",
    re.VERBOSE,
)
_BUILTINS_WITH_EFFECTS = {"open", "exec", "eval", "setattr", "delattr", "globals", "vars", "__import__", "__builtins__"}
_METHODS_WITH_EFFECTS = re.compile(
    r"write_\w+|open|touch|mkdir|unlink|rename|\w+link_to|tofile|to_(csv|parquet|json|pickle)|setLevel|addHandler|__\w+"
)
# Libraries read such files of the working directory when they are imported.
_SETTINGS = re.compile(r"\.env|.*rc|\..*\.(ya?ml|toml|json|ini|cfg)")
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_CONDITIONAL = (ast.IfExp, ast.BoolOp, ast.Lambda, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_MAX_DEPTH = 20


class _End(Exception):
    """Later imports may depend on this code."""


class _Scope:
    """A module, class or function. A name has a dotted name of a library, a module, a definition, or `None`."""

    def __init__(self, module: str, package: str, outer: _Scope | None = None) -> None:
        self.module, self.package, self._outer = module, package, outer
        self.names: dict[str, str | _Scope | _Definition | None] = {}
        # The folders of a package.
        self.folders: list[str] = []

    def find(self, name: str) -> str | _Scope | _Definition | None:
        if name in self.names:
            return self.names[name]
        if self._outer:
            return self._outer.find(name)
        return f"builtins.{name}" if name in _BUILTINS_WITH_EFFECTS else None

    def inner(self) -> _Scope:
        return _Scope(self.module, self.package, self)


class _Definition:
    """A function or class of the user."""

    def __init__(self, node: Any, scope: _Scope) -> None:
        self.node, self.scope = node, scope


class _Search:
    """`is_certain` is false for code that may not run. Such code must be harmless, and adds no imports."""

    def __init__(self, path: list[str]) -> None:
        # Each has a module, and the names to import from it.
        self.imports: list[list[str]] = []
        self.uses_hash = self.has_library = False
        self._path = path
        self._root = os.path.join(os.getcwd(), "")
        self._modules: dict[str, _Scope] = {}
        # The definitions that may have run, and the names of all attributes that the code has used.
        self._mentioned: list[_Definition] = []
        self._attributes: set[str] = set()
        self._methods: list[_Definition] = []
        self._depth = 0

    def run_file(self, file: str, name: str, is_package: bool = False) -> _Scope:
        scope = self._modules[name] = _Scope(name, name if is_package else name.rpartition(".")[0])
        scope.folders = [os.path.dirname(file)] if is_package else []
        with open(file, "rb") as source:
            tree = ast.parse(source.read())
        self.uses_hash |= _uses_hash(tree)
        self._block(tree.body, scope, True)
        return scope

    def call(self, function: _Definition, is_certain: bool) -> None:
        node, scope = function.node, function.scope.inner()
        scope.names.update({it.arg: None for it in ast.walk(node.args) if isinstance(it, ast.arg)})
        self._depth += 1
        if self._depth > _MAX_DEPTH:
            raise _End
        self._block(node.body, scope, is_certain)
        self._depth -= 1

    def add(self, module: str, *names: str) -> None:
        if [module, *names] in self.imports:
            return
        # The names in a function get their meaning when it runs, so this is repeated for each import.
        checked: set[ast.AST] = set()
        while pending := [it for it in self._may_have_run() if it.node not in checked]:
            for definition in pending:
                checked.add(definition.node)
                self._check(definition)
        self.imports.append([module, *names])

    def _may_have_run(self) -> Iterable[_Definition]:
        return [*self._mentioned, *(it for it in self._methods if it.node.name in self._attributes)]

    def _check(self, definition: _Definition) -> None:
        node = definition.node
        if isinstance(node, _FUNCTIONS):
            self.call(definition, False)
            return
        self._expressions(node.bases, definition.scope, False)
        self._mentioned += [_Definition(it, definition.scope) for it in node.body if isinstance(it, _FUNCTIONS)]

    def _block(self, statements: list[ast.stmt], scope: _Scope, is_certain: bool) -> None:
        for node in statements:
            self._statement(node, scope, is_certain)
            if is_certain and isinstance(node, ast.Return):
                return
            # If a helper returns early, its caller continues without the later imports.
            is_certain = is_certain and not (self._depth > 1 and _has(node, ast.Return))

    def _statement(self, node: ast.stmt, scope: _Scope, is_certain: bool) -> None:
        if isinstance(node, ast.Import):
            for alias in node.names:
                found, top = self.module(alias.name, is_certain), alias.name.partition(".")[0]
                scope.names[alias.asname or top] = found if alias.asname else self._modules.get(top, top)
        elif isinstance(node, ast.ImportFrom):
            self._import_from(node, scope, is_certain)
        elif isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
            self._define(node, scope, is_certain)
        elif isinstance(node, ast.If) and (value := _constant(node.test, scope)) is not None:
            self._block(node.body if value else node.orelse, scope, is_certain)
        elif isinstance(node, ast.Try):
            self._block(node.body, scope, is_certain)
            for handler in node.handlers:
                self._block(handler.body, scope, False)
            self._block([*node.orelse, *node.finalbody], scope, is_certain)
        elif isinstance(node, ast.With):
            self._expressions(node.items, scope, is_certain)
            self._block(node.body, scope, is_certain)
        elif isinstance(node, ast.AugAssign) and isinstance(self._resolve(node.target, scope), str):
            # `environ |= …` changes the object of another module.
            raise _End
        elif isinstance(node, ast.AnnAssign):
            self._expressions([node.value, node.target], scope, is_certain)
        else:
            is_simple = isinstance(node, (ast.Expr, ast.Assign, ast.Return))
            self._expressions(ast.iter_child_nodes(node), scope, is_certain and is_simple)

    def _define(self, node: Any, scope: _Scope, is_certain: bool) -> None:
        definition = _Definition(node, scope)
        if isinstance(node, ast.ClassDef):
            # A base class of the user may have `__init_subclass__`.
            own = [it for it in node.bases if not isinstance(self._resolve(it, scope), str)]
            self._expressions([*own, *node.keywords], scope, False)
            self._block(node.body, scope.inner(), is_certain)
            self._methods += [_Definition(it, scope) for it in node.body if isinstance(it, _FUNCTIONS)]
        else:
            self._expressions([*node.args.defaults, *node.args.kw_defaults], scope, False)
        self._expressions(node.decorator_list, scope, False)
        decorators = [self._resolve(it.func if isinstance(it, ast.Call) else it, scope) for it in node.decorator_list]
        # A decorator of the user may call the function. Another definition with the same name may apply.
        if any(isinstance(it, _Definition) for it in decorators) or not is_certain:
            self._mentioned.append(definition)
        if is_certain or node.name not in scope.names:
            scope.names[node.name] = definition

    def _expressions(self, nodes: Iterable[ast.AST | None], scope: _Scope, is_certain: bool) -> None:
        for node in nodes:
            if isinstance(node, ast.stmt):
                self._statement(node, scope, is_certain)
            elif node is not None:
                self._expression(node, scope, is_certain and not isinstance(node, _CONDITIONAL))

    def _expression(self, node: ast.AST, scope: _Scope, is_certain: bool) -> None:
        is_changed = isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del))
        if isinstance(node, ast.Name) and is_changed:
            if isinstance(replaced := scope.names.get(node.id), _Definition):
                self._mentioned.append(replaced)
                scope.names[node.id] = None
            return
        if isinstance(node, (ast.Attribute, ast.Subscript)):
            owner = self._resolve(node.value, scope)
            if is_changed and isinstance(owner, (str, _Scope)):
                raise _End
            if isinstance(node, ast.Subscript) and owner == "os.environ":
                self._expressions([node.slice], scope, is_certain)
                return
        if isinstance(node, ast.Attribute):
            self._attributes.add(node.attr)
            if _METHODS_WITH_EFFECTS.fullmatch(node.attr) and node.attr not in ("__name__", "__init__"):
                raise _End
        if isinstance(node, ast.Call) and is_certain:
            called = self._resolve(node.func, scope)
            if isinstance(called, _Definition) and _runs_when_called(called.node):
                self._expressions([*node.args, *node.keywords], scope, True)
                self.call(called, True)
                return
        found = self._resolve(node, scope)
        if isinstance(found, _Definition):
            self._mentioned.append(found)
        elif found is None:
            self._expressions(ast.iter_child_nodes(node), scope, is_certain)
        elif isinstance(found, _Scope) or not _HARMLESS.fullmatch(found):
            raise _End
        elif found.startswith("meson.") and ["meson", found.split(".")[1]] not in self.imports:
            # The package loads each name at its first use.
            self.imports.append(["meson", found.split(".")[1]])

    def _resolve(self, node: ast.AST, scope: _Scope) -> str | _Scope | _Definition | None:
        if isinstance(node, ast.Name):
            return scope.find(node.id)
        owner = self._resolve(node.value, scope) if isinstance(node, ast.Attribute) else None
        if isinstance(node, ast.Attribute) and isinstance(owner, _Scope):
            return owner.names.get(node.attr)
        return f"{owner}.{node.attr}" if isinstance(node, ast.Attribute) and isinstance(owner, str) else None

    def _import_from(self, node: ast.ImportFrom, scope: _Scope, is_certain: bool) -> None:
        name = resolve_name("." * node.level + (node.module or ""), scope.package)
        module = self.module(name, is_certain, *(alias.name for alias in node.names))
        for alias in node.names:
            if isinstance(module, str):
                if alias.name == "*" and module != "meson":
                    raise _End
                scope.names[alias.asname or alias.name] = f"{module}.{alias.name}"
            elif alias.name == "*":
                scope.names.update(module.names)
            else:
                if alias.name not in module.names and PathFinder.find_spec(alias.name, module.folders):
                    self.module(f"{name}.{alias.name}", is_certain)
                scope.names[alias.asname or alias.name] = module.names.get(alias.name)

    def module(self, name: str, is_certain: bool, *names: str) -> str | _Scope:
        """Follows an import. Returns a module of the user, or the name of another module."""
        if name in self._modules:
            return self._modules[name]
        top, (parent, _, last) = name.partition(".")[0], name.rpartition(".")
        spec = None if top in sys.builtin_module_names else PathFinder.find_spec(top, self._path)
        places = _places(spec or find_spec(top))
        if places and all(place.startswith(self._root) for place in places):
            if not is_certain:
                raise _End
            package = self.module(parent, True) if parent else None
            if isinstance(package, _Scope):
                package.names[last] = module = self._run(name, PathFinder.find_spec(last, package.folders))
                return module
            return self._run(name, spec)
        is_own = top == "meson" or all(place in ("built-in", "frozen") or is_standard(place) for place in places)
        # An editable package is code of the user that can change at any time.
        if not places or top == "__main__" or not (is_own or all(map(is_installed, places))):
            raise _End
        if is_certain:
            self.has_library |= not is_own
            self.add(name, *names)
        elif (not is_own or name.startswith("meson.callbacks")) and [name, *names] not in self.imports:
            raise _End
        return name

    def _run(self, name: str, spec: ModuleSpec | None) -> _Scope:
        if name in self._modules:
            return self._modules[name]
        if spec is None or not (spec.origin or ".py").endswith(".py"):
            raise _End
        if spec.origin:
            return self.run_file(spec.origin, name, spec.submodule_search_locations is not None)
        self._modules[name] = _Scope(name, name)
        self._modules[name].folders = _places(spec)
        return self._modules[name]


def _places(spec: ModuleSpec | None) -> list[str]:
    if spec is None or spec.origin:
        return [spec.origin] if spec and spec.origin else []
    # Iterating over the folders of a namespace package would search `sys.path` again.
    return list(getattr(spec.submodule_search_locations, "_path", spec.submodule_search_locations) or ())


def _has(node: ast.AST, *kinds: type) -> bool:
    return any(isinstance(inner, kinds) for inner in ast.walk(node))


def _runs_when_called(node: ast.AST) -> bool:
    return isinstance(node, ast.FunctionDef) and not _has(node, ast.Yield, ast.YieldFrom)


def _uses_hash(node: ast.AST) -> bool:
    if isinstance(node, ast.FunctionDef) and node.name == "__hash__":
        return False
    if isinstance(node, ast.Name):
        return node.id == "hash"
    return any(map(_uses_hash, ast.iter_child_nodes(node)))


def _constant(test: ast.expr, scope: _Scope) -> bool | None:
    """Returns the value of a condition that is the same in each attempt."""
    text = ast.unparse(test)
    if text == "__name__ == '__main__'":
        return scope.module == "__main__"
    return False if text in ("TYPE_CHECKING", "typing.TYPE_CHECKING") else None


def _for_arguments(values: str) -> list[str]:
    """Returns the libraries that read the arrays and tables among the values of an attempt."""
    with open(values, encoding="utf-8") as file:
        groups = json.load(file)
    modules = []
    for value in [*groups["inputs"].values(), *groups["items"].values()]:
        path = content(value[FILE]) if is_file(value) else ""
        if path.endswith(ARRAY):
            modules.append("numpy")
        elif path.endswith(TABLE):
            from .._values.tables import read_note

            writer = read_note(path)[0].get("library", "")
            modules += {"pandas": ["pandas", "pyarrow.parquet"], "pyarrow": ["pyarrow.parquet"]}.get(writer, [writer])
    return [*filter(None, modules), *(["meson._values.tables"] if modules else [])]


def _module_names(folder: str) -> list[str]:
    names = os.listdir(folder) if os.path.isdir(folder) else []
    packages = [name for name in names if os.path.isfile(os.path.join(folder, name, "__init__.py"))]
    return [*packages, *(name.partition(".")[0] for name in names if name.endswith((".py", ".pyc", ".so")))]


def plan(argv: list[str], path: list[str], values: str) -> dict[str, Any] | None:
    """Returns the plan for a command in the working directory. `None`: the step needs a cold start.

    imports:     lists with a module, and the names to import from it
    before_call: the number of imports that come before the arguments of the function are read
    modules:     the top-level modules of the user, which must not replace those of the template
    """
    is_function = argv[1] == "-m"
    file, _, function = argv[3].rpartition(":") if is_function else (argv[1], "", "")
    if not os.path.isfile(file) or getattr(sys.flags, "safe_path", False):
        return None
    options = json.loads(argv[4]) if is_function and argv[4:] else {}
    name = (options.get("module") or module_name(file)) if is_function else "__main__"
    # As in `call.load`.
    top = folder = os.path.dirname(os.path.realpath(file))
    levels = name.count(".") + (is_function and os.path.basename(file) == "__init__.py" and name != "__init__")
    for _ in range(levels):
        top = os.path.dirname(top)
    path = [top, *path[not is_function :], *([folder] if levels else [])]
    search, before_call = _Search(path), None
    with suppress(_End, ImportError, RecursionError):
        module = search.module(name, True) if levels else search.run_file(os.path.abspath(file), name)
        found = module.names.get(function) if isinstance(module, _Scope) else None
        if isinstance(found, _Definition) and isinstance(found.node, _FUNCTIONS):
            before_call = len(search.imports)
            for library in _for_arguments(values):
                search.module(library, True)
            search.call(found, True)
    # All forks of a template have the same seed for `hash`.
    if search.uses_hash and not os.environ.get("PYTHONHASHSEED", "").isdigit():
        return None
    if any(map(_SETTINGS.fullmatch, filter(os.path.isfile, os.listdir()))):
        return None
    # The folder of a module in a package comes last in the path, so it replaces nothing.
    own = {entry for entry in path[: len(path) - bool(levels)] if entry.startswith(os.getcwd())}
    # With libraries, it is faster to share the template of the steps.
    first = [["meson._dynamic.remote"]] if options.get("dynamic") and not search.has_library else []
    return {
        "imports": first + search.imports,
        "before_call": len(first) + (len(search.imports) if before_call is None else before_call),
        "modules": sorted({module for entry in own for module in _module_names(entry)}),
    }
