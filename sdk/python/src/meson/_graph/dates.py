"""Lets a condition order two dates. An expression gets them as objects, with their ISO 8601 strings inside."""

from __future__ import annotations

from .._values.forms import OBJECT
from . import evidence
from .placeholders import SCHEDULED, Computed, Placeholder, expression, refusal, source_of, user_line

_LEFT, _RIGHT = (f'{{{number}}}["{OBJECT}"]' for number in (0, 1))
_ARE_DATES = f'type({{0}}) == map && {_LEFT}.type == {_RIGHT}.type && {_LEFT}.type in ["date", "datetime"]'
# See `check` in crates/core/src/expression/scan.rs: the limit, a pair of brackets, and the comparison of dates.
_MAX_DEPTH, _BRACKETS, _COMPARISON = 35, 7, 19
_REMEDY = "compare in a step that returns True or False"


def comparable(condition: object, depth: int = _BRACKETS) -> object:
    """Extends the comparisons that may have dates. The others stay short, because expressions have a limited depth."""
    source = source_of(condition) if isinstance(condition, Placeholder) else None
    if isinstance(source, Computed):
        for operand in source.operands:
            comparable(operand, depth + _BRACKETS)
        if source.sign.startswith(("<", ">")) and _ARE_DATES not in source.form:
            _extend(source, depth)
    return condition


def _extend(comparison: Computed, depth: int) -> None:
    operands = [it for it in comparison.operands if isinstance(it, Placeholder)]
    for operand in operands:
        if source_of(operand) is SCHEDULED:
            operand._refuse(f"use {comparison.sign} with", _REMEDY)
    if len(operands) < 2 or not all(map(evidence.may_be_date, operands)):
        return
    text = "".join(map(expression, operands))
    if depth + _COMPARISON + text.count(".") + _BRACKETS * text.count("[") > _MAX_DEPTH:
        if all(map(evidence.type_of, operands)):
            raise refusal(f"cannot compare dates{user_line()}: the condition is too deep; {_REMEDY}")
        # If they are dates, the condition fails the run.
        return
    # The depths of the operands of && do not add up, unlike those of ? and :.
    ordered = f"true && {_LEFT}.value {comparison.sign} {_RIGHT}.value && true"
    comparison.form = f"({_ARE_DATES} ? {ordered} : {comparison.form[1:]}"
