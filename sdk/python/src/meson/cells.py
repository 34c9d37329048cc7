"""Functions that a user has defined in a notebook, as the text of a Python file.

The file contains the functions of the steps and everything of the notebook that they use: imports, other functions and
constants. Agents run this text and no pickles, so another version of Python can run it too.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import symtable
import sys
import textwrap
from types import FunctionType, ModuleType

from . import MesonError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .steps import Step

_REMEDY = "write the functions into a file with `%%writefile steps.py`, and import them"


class Cells:
    def __init__(self) -> None:
        # Lines and functions, by the name that they define.
        self._parts: dict[str, str] = {}

    def __bool__(self) -> bool:
        return bool(self._parts)

    def source(self) -> str:
        return "from __future__ import annotations\n\n" + "\n".join(self._parts.values())

    def add(self, step: Step[Any, Any]) -> None:
        """Adds the function of a step."""
        function = step.__wrapped__
        if function.__name__ in self._parts:
            return
        source = textwrap.dedent(_source(function))
        definition = ast.parse(source).body[0]
        assert isinstance(definition, ast.FunctionDef)
        # The arguments of `@step` have no effect on an agent.
        text = "".join(source.splitlines(keepends=True)[definition.lineno - 1 :])
        decorator = "@__import__('meson').step\n" if step.returns_value else ""
        self._add_function(function, decorator + text)

    def _add_function(self, function: Any, text: str) -> None:
        name = function.__name__
        # Functions can call each other in a circle.
        self._parts[name] = ""
        for used in sorted(_global_names(symtable.symtable(text, name, "exec"))):
            if used in function.__globals__ and used not in self._parts:
                self._add_global(name, used, function.__globals__[used])
        for module in _submodules(text, function.__globals__):
            self._parts[f"import {module}"] = f"__import__({module!r})\n"
        # What a function uses comes before it, because decorators and defaults are evaluated at once.
        del self._parts[name]
        self._parts[name] = text

    def _add_global(self, user: str, name: str, value: Any) -> None:
        from .steps import Step

        module = getattr(value, "__module__", None)
        if isinstance(value, ModuleType):
            self._parts[name] = f"import {value.__name__} as {name}\n"
        elif isinstance(value, Step) and module == "__main__":
            self.add(value)
        elif isinstance(value, FunctionType) and module == "__main__":
            self._add_function(value, textwrap.dedent(_source(value)))
        elif module not in (None, "__main__") and getattr(value, "__name__", None):
            self._parts[name] = f"from {module} import {value.__name__} as {name}\n"
        elif _is_constant(value):
            self._parts[name] = f"{name} = {value!r}\n"
        # IPython has its own `exit` and `quit`.
        elif not (hasattr(builtins, name) and type(value).__module__.startswith("IPython.")):
            raise MesonError(
                f"cannot run {user}() as a step: it uses `{name}` of the notebook, a value of type {type(value).__name__}; pass "
                f"it as an argument, or {_REMEDY}"
            )


def _global_names(scope: symtable.SymbolTable) -> set[str]:
    """Returns the global names that a scope reads, also in its functions and classes."""
    own = {symbol.get_name() for symbol in scope.get_symbols() if symbol.is_global() and symbol.is_referenced()}
    return own.union(*map(_global_names, scope.get_children()))


def _submodules(text: str, known: dict[str, object]) -> list[str]:
    """Returns the modules in names like `xml.dom.minidom.parse`. The import of a package does not import them."""
    found = set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Attribute):
            first, _, rest = ast.unparse(node).partition(".")
            package = known.get(first)
            if isinstance(package, ModuleType) and f"{package.__name__}.{rest}" in sys.modules:
                found.add(f"{package.__name__}.{rest}")
    return sorted(found)


def _source(function: Any) -> str:
    try:
        return inspect.getsource(function)
    except (OSError, TypeError):
        raise MesonError(f"cannot run {function.__name__}() as a step: its source code is unknown; {_REMEDY}") from None


def _is_constant(value: object) -> bool:
    try:
        return bool(ast.literal_eval(repr(value)) == value)
    except (SyntaxError, ValueError, TypeError):
        return False
