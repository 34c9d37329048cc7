"""Evaluates expressions and templates as a coordinator does. tests/rules/expressions.json has the examples of both."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any

from .._values.forms import FILE, FLOAT, is_file
from .._values.long import to_text
from .cel_functions import TYPES, Failed, binary, call, part, plain, typed
from .cel_syntax import Node, Unsupported, parse

# A value can be a function that returns it. Then it is only read if the expression needs it.
Variables = dict[str, Any]

_MACROS = (".all", ".exists", ".exists_one", ".filter", ".map")


def evaluate(source: str, variables: Variables) -> Any:
    """Returns the value of an expression as JSON. Raises `Failed` or `Unsupported`."""
    node = parse(source)
    if node.kind == "call" and node.value == "raw" and len(node.operands) == 1:
        node = node.operands[0]
    evaluation = _Evaluation(keeps_order=_only_selects(node))
    return evaluation.to_json(evaluation.value(node, variables))


def printed(value: Any) -> str:
    """Returns the text of a value in a template."""
    value = value[FILE] if is_file(value) else value
    return value if isinstance(value, str) else "" if value is None else _json(value)


def _json(value: object) -> str:
    """Returns compact JSON. Rust writes `0.00001` and `1e-6`, where Python writes `1e-05` and `1e-06`."""
    if isinstance(value, list):
        return f"[{','.join(map(_json, value))}]"
    if isinstance(value, dict):
        return "{" + ",".join(f"{to_text(key)}:{_json(it)}" for key, it in value.items()) + "}"
    text = to_text(value)
    if isinstance(value, float):
        return f"{Decimal(text):f}" if text.endswith("e-05") else text.replace("e-0", "e-")
    return text


def _only_selects(node: Node) -> bool:
    return node.kind in ("literal", "name", "field", "index", "list", "map") and all(map(_only_selects, node.operands))


class _Evaluation:
    def __init__(self, keeps_order: bool) -> None:
        # False: the keys of a map in the expression are sorted.
        self._keeps_order = keeps_order
        # A result can only be NaN or infinite if a variable is.
        self._has_special_floats = False

    def to_json(self, value: Any) -> Any:
        if isinstance(value, type):
            raise Failed("the result is not a JSON value")
        if isinstance(value, float) and not math.isfinite(value):
            if not self._has_special_floats:
                raise Failed("the result is not a finite number")
            return {FLOAT: str(value)}
        if isinstance(value, dict):
            return {key: self.to_json(it) for key, it in value.items()}
        return list(map(self.to_json, value)) if isinstance(value, list) else value

    def value(self, node: Node, variables: Variables) -> Any:
        found = self._compute(node, variables)
        value = plain(found)
        self._has_special_floats |= value is not found
        return value

    def _compute(self, node: Node, variables: Variables) -> Any:
        kind, operands, name = node

        def of(operand: Node) -> Any:
            return self.value(operand, variables)

        if kind == "name":
            return _variable(name, variables)
        if kind in ("&&", "||"):
            return _decide(kind, of, operands)
        if kind == "?":
            return of(operands[1] if typed(kind, of(operands[0]), bool) else operands[2])
        if kind == "call" and name == "has" and [it.kind for it in operands] == ["field"]:
            return operands[0].value in typed(name, of(operands[0].operands[0]), dict)
        if kind == "call" and name in _MACROS and len(operands) == 3 and operands[1].kind == "name":
            whole, variable, body = operands
            return _macro(name, of(whole), lambda item: self.value(body, {**variables, variable.value: item}))
        return self._apply(node, list(map(of, operands)))

    def _apply(self, node: Node, values: list[Any]) -> Any:
        if node.kind == "literal":
            return node.value
        if node.kind == "list":
            return values
        if node.kind == "map":
            keys = values[::2]
            if len({it for it in keys if isinstance(it, str)}) < len(keys):
                raise Unsupported("keys that repeat or are not strings")
            pairs = zip(keys, values[1::2])
            return dict(pairs if self._keeps_order else sorted(pairs))
        if node.kind in ("field", "index"):
            return part(values[0], node.value or values[1])
        if node.kind == "!":
            return not typed("!", values[0], bool)
        if node.kind == "negate":
            return binary("*", typed("-", values[0], int, float), -1)
        return call(node.value, values) if node.kind == "call" else binary(node.kind, *values)


def _variable(name: str, variables: Variables) -> Any:
    if name not in variables and name not in TYPES:
        raise Unsupported(f"the name `{name}`")
    value = variables.get(name, TYPES.get(name))
    return value() if callable(value) and not isinstance(value, type) else value


def _decide(sign: str, compute: Callable[[Any], Any], operands: Iterable[Any]) -> bool:
    """Computes `&&` or `||`. An operand that decides the result hides the errors of the others, also earlier ones."""
    deciding, errors = sign == "||", []
    for operand in operands:
        try:
            if bool(typed(sign, compute(operand), bool)) == deciding:
                return deciding
        except Failed as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return not deciding


def _macro(name: str, whole: Any, compute: Callable[[Any], Any]) -> Any:
    items = sorted(whole) if isinstance(typed(name, whole, list, dict), dict) else whole
    if name == ".map":
        return list(map(compute, items))
    if name in (".all", ".exists"):
        return _decide("&&" if name == ".all" else "||", compute, items)
    chosen = [it for it in items if typed(name, compute(it), bool)]
    return chosen if name == ".filter" else len(chosen) == 1
