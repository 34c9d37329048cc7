"""What a user has defined in a notebook, as the text of a Python file.

The file contains the functions of the steps and everything of the notebook that they use. Functions and classes are
source code, so another version of Python can run them too. Other values are what they are at the time of the submission.
"""

from __future__ import annotations

import ast
import builtins
import copy
import io
import linecache
import sys
from collections.abc import Iterator
from functools import partial
from types import CodeType, FunctionType, ModuleType
from typing import Any

from .. import MesonError
from . import syntax
from .._runtime.functions import is_step, unwrapped
from .._values.pickles import NOTEBOOK, Pickler, main_name, to_text
from .targets import is_cell

_REMEDY = "write the code into a file with `%%writefile steps.py`, and import it"
_MAX_VALUE_BYTES = 4 << 20


class Cells:
    """Collects the code for some of the global `names` of a notebook."""

    def __init__(self, names: dict[str, Any], keeps_options: bool = False) -> None:
        self.names = names
        # A dynamic workflow reads the options of its steps on an agent.
        self._keeps_options = keeps_options
        # The statements, by the name that they define.
        self._parts: dict[str, str] = {}
        self._user = ""
        # The statements of all cells, the newest first, each with the name of its cell.
        self._statements = list(_statements(names))[::-1]

    def source(self) -> str:
        parts = dict.fromkeys(filter(None, self._parts.values()))
        return "from __future__ import annotations\n\nimport meson as _meson\n" + "\n".join(parts) + "\n"

    def statements(self) -> list[ast.stmt]:
        """Returns the statements of all cells, the newest first."""
        return [node for _, node in self._statements]

    def add(self, name: str) -> None:
        """Adds the function of a step, or the class of an argument."""
        self._user = name
        self._add(name)

    def has(self, name: str) -> bool:
        return name in self._parts

    def add_statement(self, node: ast.stmt) -> None:
        """Adds a call for its effect, after everything that it uses."""
        text = self._statement(node, None)
        self._parts[text] = text

    def _refuse(self, name: str, problem: str, remedy: str = _REMEDY) -> MesonError:
        return MesonError(f"cannot run {self._user}() as a step: it uses `{name}` of the notebook, {problem}; {remedy}")

    def _add(self, name: str) -> None:
        if name in self._parts or name not in self.names or name.startswith("__"):
            return
        value = self.names[name]
        # IPython wraps `open`, so only the globals of that function show its origin.
        origin = value.__globals__.get("__name__") if isinstance(value, FunctionType) else type(value).__module__
        if str(origin).startswith("IPython.") or name == "get_ipython":
            if hasattr(builtins, name) and name not in ("display", "get_ipython"):
                return
            if name == "get_ipython":
                raise self._refuse(name, "for a line with % or !", "call subprocess.run() or a function instead")
        # Functions can call each other in a circle.
        self._parts[name] = ""
        text = self._import(name, value) or self._code(name, value) or self._value(name, value)
        # What a statement uses comes before it.
        del self._parts[name]
        self._parts[name] = text

    def _bindings(self, name: str) -> list[tuple[str, ast.stmt]]:
        return [(cell, node) for cell, node in self._statements if name in syntax.bound_names(node) and type(node) is not ast.Expr]

    def _import(self, name: str, value: Any) -> str:
        if isinstance(value, ModuleType):
            return f"import {value.__name__} as {name}"
        # The line of the user comes first, because `__module__` is often private.
        places = [
            (node.module, alias.name)
            for _, node in self._bindings(name)[:1]
            if isinstance(node, ast.ImportFrom) and not isinstance(value, (int, float, str))
            for alias in node.names
        ]
        own = getattr(value, "__name__", "") if callable(value) else ""
        module = getattr(value, "__module__", None)
        # Agents of other releases have only the public names of Meson in common.
        if str(module).startswith("meson."):
            places.append(("meson", own))
        places.append((module, own))
        for module, attribute in places:
            source = sys.modules.get(module or "")
            if source and vars(source) is not self.names and getattr(source, attribute, self) is value:
                return f"from {module} import {attribute} as {name}"
        return ""

    def _code(self, name: str, value: Any) -> str:
        """Returns the statements that have made a function or class."""
        bindings = [it for it in self._bindings(name) if not isinstance(it[1], (ast.Import, ast.ImportFrom))]
        codes = [it.__code__ for it in self._functions(value)]
        made = [it for it in bindings if any(_contains(*it, code) for code in codes)]
        is_own_class = isinstance(value, type) and value.__module__ == self.names.get("__name__")
        is_function = isinstance(value, FunctionType) or is_step(value) or "__wrapped__" in getattr(value, "__dict__", ())
        if not (is_function or is_own_class or type(value).__module__ == "typing"):
            return ""
        if not bindings:
            raise self._refuse(name, "whose source code is unknown")
        # `fit = timed(fit)` needs the earlier statement too.
        first = made[0] if made else bindings[0]
        later = [it for it in bindings[: bindings.index(first)] if name in syntax.global_names(it[1])]
        is_wrapped = len(unwrapped(value)) > 1 or getattr(value, "__closure__", None)
        nodes = [first[1], *(node for _, node in reversed(later) if is_wrapped and isinstance(node, ast.Assign))]
        if isinstance(value, FunctionType) and self.names.get(value.__name__, value) is not value and not is_wrapped:
            if isinstance(first[1], ast.Assign) and isinstance(first[1].value, ast.Name):
                raise self._refuse(name, f"an earlier version of {value.__name__}()", "run the cell that sets it again")
        return "\n".join([*(self._statement(node, value) for node in nodes), *self._attributes(name, value)])

    def _functions(self, value: Any, depth: int = 0) -> Iterator[FunctionType]:
        """Returns the functions of the notebook in a function with its decorators, or in a class."""
        inside = list(vars(value).values()) if isinstance(value, type) and not depth else []
        for wrapper in unwrapped(value) if callable(value) else [getattr(value, "__func__", None)]:
            if isinstance(wrapper, FunctionType):
                inside += [cell.cell_contents for cell in wrapper.__closure__ or () if _is_filled(cell)]
                if wrapper.__globals__ is self.names:
                    yield wrapper
        for inner in inside if depth < 4 else []:
            yield from self._functions(inner, depth + 1)

    def _statement(self, node: ast.stmt, value: Any) -> str:
        node = copy.deepcopy(node)
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            self._simplify(node, value)
        used = copy.deepcopy(node)
        for inner in ast.walk(used):
            # Only the annotations of classes, and those for tables, have an effect.
            if isinstance(inner, (ast.FunctionDef, ast.AsyncFunctionDef)):
                inner.returns = None
            elif isinstance(inner, ast.arg) and inner.annotation and not self._is_table(inner.annotation):
                inner.annotation = None
        for name in sorted(syntax.global_names(used)):
            self._add(name)
        for module in _submodules(node, self.names):
            self._parts[f"import {module}"] = f"import {module} as _{module.replace('.', '_')}"
        return ast.unparse(node)

    def _is_table(self, annotation: ast.expr) -> bool:
        values = [self.names.get(it.id) for it in ast.walk(annotation) if isinstance(it, ast.Name)]
        modules = [it.__name__ if isinstance(it, ModuleType) else getattr(it, "__module__", None) for it in values]
        return any(str(module).partition(".")[0] in ("pandas", "polars", "pyarrow") for module in modules)

    def _simplify(self, node: ast.FunctionDef | ast.AsyncFunctionDef, value: Any) -> None:
        """Removes the options of `@step`, which have no effect on an agent. Sets the defaults that the function has."""
        for position, decorator in enumerate(node.decorator_list):
            first, *attributes = syntax.dotted(decorator) or [""]
            found = self.names.get(first)
            if isinstance(found, ModuleType) and attributes:
                found = getattr(found, attributes[0], None)
            if found is sys.modules["meson._graph.steps"].step and not self._keeps_options:
                node.decorator_list[position] = ast.parse("_meson.step", mode="eval").body
        function = next((it for it in self._functions(value) if it.__code__.co_name == node.name), None)
        if function is None:
            return
        arguments = node.args
        current = partial(self._default, node.name)
        if len(arguments.defaults) == len(function.__defaults__ or ()):
            arguments.defaults = list(map(current, arguments.defaults, function.__defaults__ or ()))
        arguments.kw_defaults = [
            default and current(default, (function.__kwdefaults__ or {})[argument.arg])
            for argument, default in zip(arguments.kwonlyargs, arguments.kw_defaults)
        ]

    def _default(self, function: str, written: ast.expr, value: object) -> ast.expr:
        """Returns the expression for a default. The names in it may have other values by now."""
        if _is_literal(value):
            return ast.parse(repr(value), mode="eval").body
        if isinstance(written, ast.Name) and self.names.get(written.id) is not value:
            return ast.parse(self._expression(f"{written.id} in {function}()", value), mode="eval").body
        return written

    def _attributes(self, name: str, value: Any) -> list[str]:
        """Returns the attributes of a class that may have other values than its statement gives."""
        if not isinstance(value, type) or isinstance(value, sys.modules["enum"].EnumMeta):
            return []
        public = {key: item for key, item in vars(value).items() if not key.startswith("_")}
        lines = [f"{name}.{key} = {item!r}" for key, item in public.items() if _is_literal(item)]
        for key, item in vars(value).items():
            # A later cell has added this method.
            if isinstance(item, FunctionType) and item is self.names.get(item.__qualname__, self):
                self._add(item.__qualname__)
                lines.append(f"{name}.{key} = {item.__qualname__}")
        return lines

    def _value(self, name: str, value: object) -> str:
        return f"{name} = {self._expression(name, value)}"

    def _expression(self, name: str, value: object) -> str:
        if _is_literal(value):
            return repr(value)
        data = _Limited()
        pickler = Pickler(data)
        kind = f"a value of type {type(value).__name__}"
        try:
            pickler.dump(value)
        except _TooLarge:
            raise self._refuse(name, f"{kind} with more than 4 MB", "pass it as an argument") from None
        except Exception as error:
            remedy = "create it in the step; if you have changed its class, create it again"
            raise self._refuse(name, f"{kind} that cannot leave its process ({error})", remedy) from None
        # As texts, the names tell the cache which code the value needs.
        needs = []
        for module, inner in sorted(pickler.code):
            is_own = module in (main_name(), NOTEBOOK)
            if is_own:
                self._add(inner.partition(".")[0])
            needs.append(inner if is_own else f"{module}.{inner}")
        return f"_meson._restore({to_text(data.getvalue())!r}, {main_name()!r}, {needs!r})"


class _TooLarge(Exception):
    pass


class _Limited(io.BytesIO):
    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > _MAX_VALUE_BYTES:
            raise _TooLarge
        return super().write(data.raw() if hasattr(data, "raw") else data)


def _statements(names: dict[str, Any]) -> Iterator[tuple[str, ast.stmt]]:
    """Returns the statements of all cells in the order of their runs, also those in blocks like `if`."""
    cached: list[tuple[str, Any]] = list(linecache.cache.items())
    cells = {file: "".join(it[2]) for file, it in cached if len(it) == 4 and it[1] is None and is_cell(file)}
    # IPython keeps one entry for equal cells, but its history has each run.
    runs = {text.strip(): number for number, text in enumerate(names.get("_ih", ()))}
    for file in sorted(cells, key=lambda file: runs.get(cells[file].strip(), -1)):
        for top in syntax.parse(cells[file]) or ():
            for node in syntax.walk_scope(top):
                if isinstance(node, (*syntax.Definition, ast.Assign, ast.AnnAssign, ast.Import, ast.ImportFrom)):
                    yield file, node
            # A call in a block may not have run.
            if isinstance(top, ast.Expr):
                yield file, top


def _contains(cell: str, node: ast.stmt, code: CodeType) -> bool:
    first = min([node.lineno, *(decorator.lineno for decorator in getattr(node, "decorator_list", ()))])
    return code.co_filename == cell and first <= code.co_firstlineno <= (node.end_lineno or first)


def _is_filled(cell: Any) -> bool:
    try:
        return callable(cell.cell_contents) and not isinstance(cell.cell_contents, type)
    except ValueError:
        return False


def _submodules(node: ast.AST, known: dict[str, object]) -> list[str]:
    """Returns the modules in names like `xml.dom.minidom.parse`. The import of a package does not import them."""
    found = set()
    for inner in ast.walk(node):
        first, *rest = syntax.dotted(inner) or [""]
        package = known.get(first)
        if rest and isinstance(package, ModuleType):
            name = ".".join([package.__name__, *rest])
            found.update([name] if getattr(sys.modules.get(name), "__name__", None) == name else [])
    return sorted(found)


def _is_literal(value: Any) -> bool:
    """Returns whether `repr` gives a short source for exactly this value."""
    if type(value) in (list, tuple, dict):
        items = [*value, *value.values()] if type(value) is dict else value
        try:
            return len(items) <= 1_000 and all(map(_is_literal, items))
        except RecursionError:
            return False
    if type(value) in (str, bytes):
        return len(value) <= 1 << 16
    return value is None or type(value) is bool or (type(value) in (int, float) and abs(value) < 1e300)
