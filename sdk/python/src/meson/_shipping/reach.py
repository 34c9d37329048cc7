"""Finds the statements of a project that a step can reach. Their digests are the key of a cached step.

A step reaches its function, what that names, and every statement with a possible effect in the modules that it imports.
If in doubt, a statement counts. Comments and the positions of lines do not.
"""

from __future__ import annotations

import ast
import hashlib
import re
from collections.abc import Callable, Iterable
from functools import partial

from .modules import Finder, Module
from .syntax import Import, Statement, dotted, parse

# With these, a statement can use any name of its module.
_ANY_NAME = {"globals", "eval", "exec", "__import__"}


class Reach:
    def __init__(self, finder: Finder, only_step: str = "") -> None:
        """With `only_step`, the code of all other steps is left out, because it runs in other processes."""
        self._finder, self._only_step = finder, only_step
        # The modules that the step imports, with the statements that count.
        self.counted: dict[Module, set[Statement]] = {}
        # The names that it reads.
        self.names: set[tuple[Module, str]] = set()
        # The classes, and the functions that it does not only call. Its result can refer to them.
        self.values: set[tuple[Module, str]] = set()
        self._seen: set[object] = set()
        # A queue, because chains of calls can be longer than the stack.
        self._left: list[Callable[[], None]] = []

    def copy(self) -> Reach:
        other = Reach(self._finder)
        other.counted = {module: set(statements) for module, statements in self.counted.items()}
        other.names, other.values, other._seen = set(self.names), set(self.values), set(self._seen)
        return other

    def add(self, module: Module, names: tuple[str, ...] = ()) -> None:
        """Adds a name in a module, or all of the module."""
        self.add_all([(module, names)])

    def add_all(self, used: Iterable[tuple[Module, tuple[str, ...]]]) -> None:
        """Does the same for several names, with one search for subclasses."""
        for module, names in used:
            self._use(module, names, True)
        while self._left:
            while self._left:
                self._left.pop()()
            self._count_subclasses()

    def add_text(self, text: str) -> None:
        """Adds the code that a file with a configuration names."""
        for module, names in self._finder.named(text):
            self.add(module, names)

    def is_own(self, module: str) -> bool:
        """Returns whether a module is a part of the project."""
        return self._finder.find(module) is not None

    def digest(self, module: Module) -> str:
        counted = [it.dump for it in module.statements if it in self.counted[module]]
        if (module, "__doc__") in self.names and module.statements:
            counted += [ast.dump(it) for it in (parse(module.source) or ())[:1]]
        content = "\n".join(counted).encode(errors="backslashreplace") if module.statements else module.source
        return hashlib.sha256(content).hexdigest()

    def _use(self, module: Module, names: tuple[str, ...], is_called: bool) -> None:
        if (module, names, is_called) not in self._seen:
            self._seen.add((module, names, is_called))
            self._left.append(partial(self._follow, module, names, is_called))

    def _follow(self, module: Module, names: tuple[str, ...], is_called: bool) -> None:
        self._load(module)
        if not names or names[0] == "__dict__":
            for statement in module.statements:
                self._count(module, statement)
            for name in module.by_name:
                self._use(module, (name,), False)
            for inner in self._finder.below(f"{module.name}.", module.folders):
                self._use(inner, (), False)
            return
        name = names[0]
        self.names.add((module, name))
        for statement in module.by_name.get(name, ()):
            if statement.is_step and self._only_step not in ("", name) and names[1:2] != ("__wrapped__",):
                continue
            self._count(module, statement)
            if not statement.is_import and not statement.is_step and not is_called:
                self.values.add((module, name))
            for imported in statement.imports:
                if imported.binds == name:
                    self._use_import(imported, names[1:], is_called)
        for statement in module.by_name.get("*", ()):
            self._count(module, statement)
            for source in filter(None, [self._finder.find(it.module) for it in statement.imports]):
                self._use(source, names, is_called)
        submodule = self._finder.find(f"{module.name}.{name}") if module.folders else None
        if submodule is not None:
            self._use(submodule, names[1:], is_called)
        elif name not in module.by_name and "__getattr__" in module.by_name:
            self._use(module, ("__getattr__",), True)

    def _use_import(self, imported: Import, names: tuple[str, ...], is_called: bool) -> None:
        source = self._finder.find(imported.module or imported.loads)
        attribute = [imported.attribute] if imported.attribute and imported.module else []
        # The limit ends imports that refer to each other in a circle.
        if source is not None and imported.attribute != "*":
            self._use(source, (*attribute, *names)[:16], is_called)

    def _load(self, module: Module) -> None:
        """Adds what the import of a module does."""
        if module in self.counted:
            return
        self.counted[module] = set()
        self._import(module.name.rpartition(".")[0])
        used = {name for it in module.statements for name in it.names}
        for statement in module.statements:
            # An import that nothing uses is there for its effect.
            if statement.always_counts or (statement.is_import and not statement.binds & used):
                self._count(module, statement)
            elif statement.is_import:
                self._import(statement.imports[0].loads)

    def _import(self, name: str) -> None:
        self._left += [partial(self._load, module) for module in self._finder.around(name)]

    def _count(self, module: Module, statement: Statement) -> None:
        if statement in self.counted[module]:
            return
        self.counted[module].add(statement)
        if isinstance(statement.node, ast.ClassDef):
            self.values.add((module, statement.node.name))
        for imported in statement.imports:
            self._import(imported.loads)
        for names, is_called in statement.uses:
            self._use(module, () if names[0] in _ANY_NAME or names[:2] == ("sys", "modules") else names, is_called)
            for imported in statement.imports:
                if imported.binds == names[0]:
                    self._use_import(imported, names[1:], is_called)
        for found in self._finder.computed(module, statement.computed_imports):
            self._use(found, (), False)
        for text in statement.texts:
            for found, names in self._finder.named(text):
                self._use(found, names, False)
            for word in module.by_name.keys() & re.findall(r"\w+", text):
                if not any(it.is_step or it.is_import for it in module.by_name[word]):
                    self._use(module, (word,), False)

    def _count_subclasses(self) -> None:
        """Adds the subclasses of reached classes, because a base class can find them."""
        reached = {name for _, name in self.values}
        for module in list(self.counted):
            for statement in module.statements:
                node = statement.node
                if isinstance(node, ast.ClassDef):
                    bases = [*node.bases, *(keyword.value for keyword in node.keywords)]
                    if any(reached.intersection(dotted(base)[-1:]) for base in bases):
                        self._count(module, statement)
