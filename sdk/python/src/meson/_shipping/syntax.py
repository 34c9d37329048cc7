"""Splits the source of a module into its top-level statements, with the names that each one binds and uses."""

from __future__ import annotations

import ast
import copy
import gc
import re
import symtable
import warnings
from collections.abc import Iterator
from functools import cached_property
from typing import Any, NamedTuple

Definition = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)

# Decorators that only change the function or class below them. Others may register it somewhere.
_PURE = {"cache", "contextmanager", "dataclass", "inference_mode", "jit", "lru_cache", "njit", "no_grad", "retry"}
_CHANGING = {"add", "append", "clear", "extend", "insert", "pop", "remove", "setdefault", "sort", "update"}


class Import(NamedTuple):
    """`from a.b import c as d` binds `d` to the attribute `c` of the module `a.b`."""

    binds: str
    module: str
    attribute: str | None
    # The module that the statement runs. `import a.b` binds `a`, but runs `a.b`.
    loads: str


class Use(NamedTuple):
    """A name with its attributes, like `np.linalg.norm`."""

    names: tuple[str, ...]
    is_called: bool


def parse(source: bytes | str) -> list[ast.stmt] | None:
    """Returns `None` if the source is not valid. Its import then fails on the agent, if anything imports it."""
    # In Python 3.11, the parser fails if a finalizer uses it too, as the traceback of a dropped task does.
    collects = gc.isenabled()
    gc.disable()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        try:
            return ast.parse(source).body
        except (SyntaxError, ValueError, RecursionError):
            return None
        finally:
            if collects:
                gc.enable()


def dotted(node: ast.AST) -> tuple[str, ...]:
    """Returns the names in `a.b.c`, or in a call of it. Empty: the expression has another form."""
    if isinstance(node, ast.Call):
        return dotted(node.func)
    if isinstance(node, ast.Attribute):
        start = dotted(node.value)
        return (*start, node.attr) if start else ()
    return (node.id,) if isinstance(node, ast.Name) else ()


def is_main_guard(node: ast.AST) -> bool:
    tests = ("__name__ == '__main__'", "'__main__' == __name__")
    return isinstance(node, ast.If) and ast.unparse(node.test) in tests


def walk_scope(node: ast.AST) -> Iterator[ast.AST]:
    """Returns a node and those in it, without the content of functions, classes and comprehensions."""
    yield node
    if not isinstance(node, (*Definition, ast.Lambda, ast.comprehension)):
        for child in ast.iter_child_nodes(node):
            yield from walk_scope(child)


def bound_names(node: ast.AST) -> set[str]:
    """Returns the names that a statement binds in its own scope."""
    names = set()
    for inner in walk_scope(node):
        if isinstance(inner, Definition):
            names.add(inner.name)
        elif isinstance(inner, ast.Name) and not isinstance(inner.ctx, ast.Load):
            names.add(inner.id)
        elif isinstance(inner, ast.alias):
            names.add(inner.asname or inner.name.partition(".")[0])
    return names


def changed_target(node: ast.AST) -> Any:
    """Returns the node if it is assigned or deleted, or the method of a call like `a.append(1)`."""
    if isinstance(node, ast.Call):
        return node.func if isinstance(node.func, ast.Attribute) and node.func.attr in _CHANGING else None
    return (
        node
        if isinstance(node, (ast.Name, ast.Attribute, ast.Subscript)) and not isinstance(node.ctx, ast.Load)
        else None
    )


def changed_names(node: ast.AST) -> set[str]:
    """Returns the names whose objects a statement visibly changes, like `a` in `a[0] = 1` and `a.append(1)`."""
    names = set()
    for inner in ast.walk(node):
        target = None if isinstance(inner, ast.Name) else changed_target(inner)
        if isinstance(inner, ast.Global):
            names.update(inner.names)
        while isinstance(target, (ast.Attribute, ast.Subscript)):
            target = target.value
        names.update(dotted(target)[:1] if target else ())
    return names


def global_names(node: ast.stmt) -> set[str]:
    """Returns the global names that a statement reads, also in its functions and classes."""
    # For `symtable`, `a += 1` does not read `a`.
    increased = {dotted(it.target) for it in ast.walk(node) if isinstance(it, ast.AugAssign)}

    def read(scope: symtable.SymbolTable) -> set[str]:
        # In a class, a name is global until the class binds it.
        symbols = [it for it in scope.get_symbols() if it.is_global() or scope.get_type() in ("module", "class")]
        names = {it.get_name() for it in symbols if it.is_referenced() or (it.get_name(),) in increased}
        return names.union(*map(read, scope.get_children()))

    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return read(symtable.symtable(ast.unparse(node), "", "exec"))
    except SyntaxError:
        return {it.id for it in ast.walk(node) if isinstance(it, ast.Name)}


class Statement:
    """A statement at the top level of a module in `package`. `own` has the names for the package `meson`."""

    def __init__(self, node: ast.stmt, package: str, own: set[str]) -> None:
        self._package = package
        self._own = own
        self.is_step = any(map(self._is_own, getattr(node, "decorator_list", ())))
        if self.is_step and isinstance(node, Definition):
            # The definition of the workflow contains the options that change a result.
            node = copy.copy(node)
            node.decorator_list = [it for it in node.decorator_list if not self._is_own(it)]
        self.node = node
        self.binds = bound_names(node)
        self.is_import = isinstance(node, (ast.Import, ast.ImportFrom))

    def _is_own(self, node: ast.AST) -> bool:
        names = dotted(node)
        return bool(names) and (names[0] in self._own or names[-1] == "with_options")

    @cached_property
    def dump(self) -> str:
        """Its syntax tree as text, without comments and positions."""
        return ast.dump(self.node)

    @cached_property
    def names(self) -> set[str]:
        return {node.id for node in ast.walk(self.node) if isinstance(node, ast.Name)}

    @cached_property
    def is_literal(self) -> bool:
        """Whether it only names plain data, which an argument has as a value."""
        return not any(isinstance(it, (ast.Call, ast.Lambda, *Definition)) for it in ast.walk(self.node))

    @cached_property
    def always_counts(self) -> bool:
        """Whether it can have another effect than binding its names."""
        node = self.node
        if isinstance(node, ast.ClassDef) and _registers_subclasses(node):
            return True
        if isinstance(node, Definition):
            return not self.is_step and not all({*dotted(it)[-1:]} & _PURE for it in node.decorator_list)
        if isinstance(node, (ast.Assign, ast.AnnAssign)):
            calls = [it for it in ast.walk(node) if isinstance(it, ast.Call)]
            return not all(map(self._is_own, calls)) or bool(changed_names(node))
        return not self.is_import

    @cached_property
    def imports(self) -> list[Import]:
        """All imports in it, also those in functions."""
        found = []
        for node in ast.walk(self.node):
            if isinstance(node, ast.Import):
                for alias in node.names:
                    module = alias.name if alias.asname else alias.name.partition(".")[0]
                    found.append(Import(alias.asname or module, module, None, alias.name))
            elif isinstance(node, ast.ImportFrom):
                start = self._package.rsplit(".", node.level - 1)[:1] if node.level else []
                module = ".".join(filter(None, [*start, node.module]))
                for alias in node.names:
                    loads = f"{module}.{alias.name}".lstrip(".")
                    found.append(Import(alias.asname or alias.name, module, alias.name, loads))
        return found

    @cached_property
    def uses(self) -> set[Use]:
        """The global names and the imports that it reads."""
        outer = global_names(self.node) | {it.binds for it in self.imports}
        called = {id(it.func) for it in ast.walk(self.node) if isinstance(it, ast.Call)}
        inner = {id(it.value) for it in ast.walk(self.node) if isinstance(it, ast.Attribute)}
        found = set()
        for node in ast.walk(self.node):
            if isinstance(node, (ast.Name, ast.Attribute)) and id(node) not in inner:
                names = _chain(node)
                if names and names[0] in outer:
                    found.add(Use(names, id(node) in called))
        return found

    @cached_property
    def texts(self) -> list[str]:
        """Its texts, without doc strings. They can name code, as in `getattr(models, "Net")` or `query("a < @N")`."""
        alone = {id(it.value) for it in ast.walk(self.node) if isinstance(it, ast.Expr)}
        constants = [it for it in ast.walk(self.node) if isinstance(it, ast.Constant) and id(it) not in alone]
        return [it.value for it in constants if isinstance(it.value, str)]

    @cached_property
    def computed_imports(self) -> list[str]:
        """The known beginnings of the names in calls like `import_module(f"models.{name}")`."""
        found = []
        for node in ast.walk(self.node):
            if isinstance(node, ast.Call) and {*dotted(node)[-1:]} & {"import_module", "__import__", "run_module"}:
                start: ast.AST | None = node.args[0] if node.args else None
                while isinstance(start, (ast.BinOp, ast.JoinedStr)):
                    start = next(ast.iter_child_nodes(start), None)
                text = start.value if isinstance(start, ast.Constant) and isinstance(start.value, str) else ""
                name = text if node.args[:1] == [start] else re.split(r"[%{]", text)[0].rpartition(".")[0]
                found.append(self._package if text.startswith(".") else name)
        return found


def _registers_subclasses(node: ast.ClassDef) -> bool:
    """Returns whether code of a class runs for each of its subclasses."""
    metaclasses = [dotted(it.value)[-1:] for it in node.keywords if it.arg == "metaclass"]
    has_hook = any(getattr(it, "name", "") == "__init_subclass__" for it in node.body)
    return has_hook or any(it != ("ABCMeta",) for it in metaclasses)


def _chain(node: ast.AST) -> tuple[str, ...]:
    if isinstance(node, ast.Attribute):
        start = _chain(node.value)
        return (*start, node.attr) if start else ()
    return (node.id,) if isinstance(node, ast.Name) else ()


def statements(body: list[ast.stmt], package: str, is_script: bool) -> list[Statement]:
    """Returns the statements that run when Python imports a module, or runs it as a script."""
    nodes: list[ast.stmt] = []
    left = body[::-1]
    while left:
        node = left.pop()
        if isinstance(node, ast.If) and (
            dotted(node.test)[-1:] == ("TYPE_CHECKING",) or (is_main_guard(node) and not is_script)
        ):
            left += node.orelse[::-1]
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            for alias in node.names:
                single = copy.copy(node)
                single.names = [alias]
                nodes.append(single)
        elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
            nodes.append(node)
    imports = [it for node in nodes if isinstance(node, (ast.Import, ast.ImportFrom)) for it in _imports(node)]
    own = {it.binds for it in imports if it.module == "meson"}
    own |= {"step", "workflow"} if "*" in own else set()
    for node in nodes:
        # A shared decorator, like `on_gpu = step(resources=...)`.
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.Call) and not node.value.args:
            names = dotted(node.value)
            own |= bound_names(node) if names[-1:] == ("step",) and names[0] in own else set()
    return [Statement(node, package, own) for node in nodes]


def _imports(node: ast.stmt) -> list[Import]:
    return Statement(node, "", set()).imports
