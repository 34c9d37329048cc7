"""Refuses the questions that Python answers without asking the placeholder: `is`, `isinstance`, `type` and `match`."""

from __future__ import annotations

import ast
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from typing import Any

from .. import evidence, flow, source
from ..frames import Scope, is_of_meson
from ..placeholders import Place, Placeholder, refusal
from ..state import nested

Test = Callable[[Any], object]

_FUNCTIONS = ("isinstance", "type", "callable", "hasattr")
# Python 3.9 does not have these classes.
_PATTERNS = {"MatchSingleton", "MatchClass", "MatchSequence", "MatchMapping"}
_EXAMPLES: dict[type | None, list[object]] = {bool: [False, True], int: [0], float: [0.0], str: [""], list: [[]]}


def is_question(node: ast.AST) -> bool:
    if isinstance(node, ast.Compare):
        return isinstance(node.ops[0], (ast.Is, ast.IsNot))
    return type(node).__name__ == "Match" or (source.called(node) in _FUNCTIONS and not source.is_printed(node))


def check(node: Any, scope: Scope, place: Place) -> Placeholder | None:
    """Refuses a question about a placeholder. For `when(model is None)`, it returns the condition instead."""
    if isinstance(node, ast.Compare):
        return _identity(node, scope, place)
    if isinstance(node, ast.Call):
        _call(node, scope, place)
        return None
    patterns: list[Any] = [it for case in node.cases for it in ast.walk(case.pattern)]
    constants = [it.value for it in patterns if type(it).__name__ == "MatchSingleton"]
    kinds = _PATTERNS.intersection(type(it).__name__ for it in patterns)
    test = (lambda value: any(value is it for it in constants)) if kinds == {"MatchSingleton"} else None
    for value in nested(scope.peek(node.subject)) if kinds else ():
        if isinstance(value, Placeholder):
            _require_right("match", value, test, place)
    return None


def _identity(node: ast.Compare, scope: Scope, place: Place) -> Placeholder | None:
    for left, right in [(node.left, node.comparators[0]), (node.comparators[0], node.left)]:
        value, other = scope.peek(left), scope.peek(right)
        if not isinstance(value, Placeholder) or not (other is None or isinstance(other, (bool, Enum))):
            continue
        call = source.parent(node)
        function = scope.peek(call.func) if isinstance(call, ast.Call) and len(node.ops) == 1 else None
        is_condition = function is flow.when or getattr(function, "__func__", None) is flow.Repeat.until
        if is_condition and not isinstance(other, Enum):
            # In expressions, None, True and False only equal themselves.
            condition: Placeholder = value == other if isinstance(node.ops[0], ast.Is) else value != other
            return condition
        if other is not None or evidence.type_of(value) is None or any(it is None for it in evidence.values_of(value)):
            remedy = "" if isinstance(other, Enum) else f"write `with when({ast.unparse(left)} == {other}):`, or "
            _require_right(ast.unparse(node), value, _is(other), place, remedy)
    return None


def _is(other: object) -> Test:
    return lambda value: value is other


def _call(node: ast.Call, scope: Scope, place: Place) -> None:
    function, arguments = scope.peek(node.func), [scope.peek(it) for it in node.args]
    if not arguments or not isinstance(arguments[0], Placeholder):
        return
    value, others, outer = arguments[0], arguments[1:], source.parent(node)
    if function is type:
        kind = scope.peek(outer.comparators[0]) if isinstance(outer, ast.Compare) else None
        _require_right(
            ast.unparse(node), value, (lambda it: type(it) is kind) if isinstance(kind, type) else None, place
        )
    elif function in (isinstance, callable, hasattr) and not any(map(is_of_meson, others)):
        _require_right(ast.unparse(node), value, lambda it: function(it, *others), place)


def _require_right(question: str, value: Placeholder, test: Test | None, place: Place, remedy: str = "") -> None:
    """Refuses the question, unless its answer is right for each value that a run can have."""
    is_complete = evidence.is_complete(value)
    values = evidence.values_of(value) if is_complete else _EXAMPLES.get(evidence.type_of(value), [])
    # The test fails if `Scope` has not found its class.
    with suppress(TypeError):
        if test and {test(it) for it in values} == {test(value)}:
            return
    problem = f"{value._describe()} is only known while the workflow runs; {remedy}decide in a step"
    raise refusal(f"cannot use `{question}`{place}: {problem}")
