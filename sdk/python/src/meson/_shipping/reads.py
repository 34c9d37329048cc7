"""Finds the environment variables and the parameters that a statement reads, as names or patterns like `APP_*`."""

from __future__ import annotations

import ast
import re

from .modules import Module
from .syntax import Statement, dotted

_REFERENCE = re.compile(r"\$\{?([A-Za-z_][\w*]*)")


class Reads:
    def __init__(self, module: Module, statement: Statement) -> None:
        self.variables: set[str] = set()
        self.parameters: set[str] = set()
        # Its names and attributes, and the names that they have where they are imported from.
        self.words: set[str] = set()
        self._module, self._statement = module, statement
        nodes = list(ast.walk(statement.node))
        self._parents = {child: node for node in nodes for child in ast.iter_child_nodes(node)}
        for node in nodes:
            if isinstance(node, (ast.Name, ast.Attribute)):
                self._add(node)

    def _add(self, node: ast.Name | ast.Attribute) -> None:
        first, *rest = dotted(node) or ("", getattr(node, "attr", ""))
        binding = [self._statement, *self._module.by_name.get(first, ())]
        imported = next((it for line in binding for it in line.imports if it.binds == first), None)
        names = [*filter(None, [*imported.module.split("."), imported.attribute] if imported else [first]), *rest]
        self.words.update(names)
        if names[-1] in ("environ", "environb"):
            self.variables.update(self._keys(node))
        elif names[-1] in ("getenv", "getenvb"):
            self.variables.add(self._argument(node))
        elif names[-1] == "expandvars":
            self.variables.update(_REFERENCE.findall(self._argument(node)))
        elif (names[0], names[-1]) == ("meson", "params"):
            self.parameters.update(key if re.fullmatch(r"[\w-]+", key) else "*" for key in self._keys(node))

    def _keys(self, mapping: ast.AST) -> list[str]:
        use = self._parents[mapping]
        if isinstance(use, ast.Subscript):
            is_read = isinstance(use.ctx, ast.Load) or isinstance(self._parents[use], ast.AugAssign)
            return [_pattern(use.slice)] if is_read else []
        if isinstance(use, ast.Compare) and isinstance(use.ops[0], (ast.In, ast.NotIn)):
            return [_pattern(use.left)]
        method = getattr(use, "attr", "")
        return [] if method == "update" else [self._argument(use) if method in ("get", "pop", "setdefault") else "*"]

    def _argument(self, function: ast.AST) -> str:
        call = self._parents[function]
        return _pattern(call.args[0]) if isinstance(call, ast.Call) and call.func is function and call.args else "*"


def _pattern(node: ast.AST) -> str:
    """Returns the text of an expression, with `*` for what it computes."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    if isinstance(node, ast.JoinedStr):
        return "".join(map(_pattern, node.values))
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add):
        return "".join(_pattern(part) or "*" for part in (node.left, node.right))
    # Only the record of an attempt has a name that another place has written, like the argument of a helper.
    return "" if isinstance(node, (ast.Name, ast.Attribute, ast.Subscript)) else "*"
