"""Converts the strings that a coordinator has left, as for a workflow that release 0.4 to 0.6 has deployed."""

from __future__ import annotations

import ast
import enum
import inspect
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._graph import forms, parameters
from .._values.forms import OBJECT

if TYPE_CHECKING:
    from .._entry.workflows import Workflow


def converted(workflow: Workflow, named: dict[str, Any]) -> dict[str, Any]:
    """Returns the arguments of a workflow function."""
    function = workflow.__wrapped__
    texts = {name: value for name, value in named.items() if type(value) is str}
    hints, signature = parameters.hints_of(function) if texts else {}, inspect.signature(function).parameters
    for name, text in texts.items():
        if workflow._given.get("parameters") == "text" and forms.has_objects(forms.of(hints.get(name, str), _tag)):
            continue
        if parameters.is_parsed_on_agent(hint := hints.get(name, type(signature[name].default))):
            texts[name] = _parse(name, text, parameters.classes_of(hint))
    return {**named, **texts}


def _tag(choice: object) -> object:
    return {OBJECT: {}} if isinstance(choice, enum.Enum) else None


def _parse(name: str, text: str, kinds: list[Any]) -> Any:
    for kind in kinds:
        with suppress(ValueError, SyntaxError, KeyError, TypeError):
            if issubclass(kind, enum.Enum):
                return {**kind.__members__, **{str(it.value): it for it in kind}}[text]
            if kind not in parameters.LITERALS:
                return kind.fromisoformat(text)
            if kind in (int, float):
                return kind(text)
            if kind is bool:
                return {"true": True, "false": False}[text.lower()]
            value = ast.literal_eval(text) if text.startswith("(") else parameters.converted("list", text)
            if isinstance(value, dict if kind is dict else (list, tuple)):
                return kind(value)
    wanted = " or ".join(it.__name__ for it in kinds)
    raise MesonError(f"cannot use {text!r} as the parameter `{name}`; pass a value of type {wanted}")
