"""Adds the declared types of parameters to a definition, unless the program uses a parameter as a string.

Release 0.4 passed most annotated parameters as strings, and a program that parses them itself must keep working.
The option `parameters` of a workflow replaces that guess. Do not extend the guess.
"""

from __future__ import annotations

import ast
import enum
import inspect
from collections.abc import Collection, Iterator
from typing import Any, Literal, get_args, get_origin

from .. import flow
from .._runtime.functions import unwrapped
from .._runtime.warning import warn_user
from .._shipping.mentions import Mentions, codes
from .._values.uploads import Uploads
from ..placeholders import Computed, Place, Placeholder, Source, placeholders_in, source_of
from . import forms, frames, parameters, returns, source

_PARSING = {"fromisoformat", "strptime", "loads", "literal_eval", "eval", "parse", "isoparse", "safe_load", "strtobool"}
_PARSING |= {"match", "fullmatch", "sub", "findall", "parse_raw", "model_validate_json"}
# These read the parameters of a run from variables, where a date would be JSON.
_PROGRAMS = {"Script", "command", "python", "r", "scala", "hive", "spark", "docker"}


def add(recorded: flow.Recorded, uploads: Uploads, texts: Collection[str] | None) -> None:
    """`texts` names the parameters that get a string. `None`: any may."""
    function, is_dynamic = recorded.workflow.__wrapped__, recorded.workflow.is_dynamic
    hints, choice = parameters.hints_of(function), recorded.workflow.parameters
    for parameter, fields in recorded.parameters:
        name, hint = parameter.name, hints.get(parameter.name, Any)
        form = forms.of(hint, lambda it: uploads.encode("choice", it, "", exact=True))
        is_object = forms.has_objects(form)
        if form in ("any", "string", fields["type"], {"list": "any"}) or (is_object and choice == "text"):
            continue
        options = [it for it in forms.options_of(hint) if it is not type(None)] or [hint]
        kind = parameters.kind_of(options[0] if parameter.is_null and not options[1:] else hint)
        items = [it for argument in get_args(options[0]) for it in forms.options_of(argument)]
        reader = _Reader(items if kind == "list" else options, is_object)
        place, gets_text = "", texts is None or name in texts
        if choice != "objects" and (
            kind == "any" or (kind == "list" and not all(it in (str, int, float) for it in items))
        ):
            place = next(reader.in_workflow(recorded, parameter, kind == "list"), "")
        if not place:
            fields["declared"] = {"name": forms.name_of(hint), "form": form}
            if gets_text and not choice and not is_dynamic and forms.has_date_or_enum(hint):
                warn_user(
                    f"a string for the parameter `{name}` becomes {forms.name_of(hint)}, which does not equal the "
                    'string, and may print differently; write @workflow(parameters="objects") to confirm this, or '
                    'parameters="text" to keep the string'
                )
        elif gets_text and not (is_dynamic and kind == "any" and parameters.is_parsed_on_agent(hint)):
            warn_user(
                f"a string for the parameter `{name}` is not converted to {forms.name_of(hint)}, because the workflow "
                f'may use it as a string{place}; write @workflow(parameters="text") to confirm this, or '
                'change that line and write parameters="objects"'
            )


class _Reader:
    """Finds the lines that need a string in place of these types. `in_items`: the value is a list of them."""

    def __init__(self, hints: list[Any], is_object: bool) -> None:
        kinds = [[*map(type, get_args(it))] if get_origin(it) is Literal else [get_origin(it) or it] for it in hints]
        self._kinds = [it for some in kinds for it in some if isinstance(it, type)]
        self._is_text = any(issubclass(it, str) for it in self._kinds)
        self._is_object = is_object
        self._seen: set[object] = set()

    def in_workflow(self, recorded: flow.Recorded, value: Source, in_items: bool) -> Iterator[str]:
        if recorded.workflow.is_dynamic:
            function = recorded.workflow.__wrapped__
            yield from self._in_function(function, value.name, in_items)
            if self._is_object and _may_call_programs(function):
                yield " in a program"
            return
        for part in flow.parts_in(recorded.flow):
            if isinstance(part, flow.Call):
                yield from self._in_call(part, value, in_items)
            elif isinstance(part, flow.ForEach):
                for variable, _ in filter(lambda it: in_items and _has(it[1], value), part.over):
                    yield from self.in_workflow(recorded, variable, False)
            for condition in map(source_of, placeholders_in(getattr(part, "condition", None), True)):
                operands = condition.operands if isinstance(condition, Computed) else []
                if (
                    _has(operands, value)
                    and any(type(it) is str for it in operands)
                    and (self._is_object or not self._is_text)
                ):
                    yield part.place

    def _in_call(self, call: flow.Call, value: Source, in_items: bool) -> Iterator[str]:
        is_program = call.is_program and not (call.is_passing or call.workflow or call.run_locally or call.best_of)
        is_named = _has(call.fields, value) or f"params.{value.name}" in repr(call.fields.get("env"))
        if self._is_object and (is_named or (is_program and {"command", "docker", "spark"} & {*call.fields["kind"]})):
            yield call.place
        for name, argument in call.arguments.items():
            if isinstance(argument, Placeholder) and source_of(argument) is value and not argument._keys:
                for inner, _ in call.workflow.parameters if call.workflow else ():
                    if call.workflow and inner.name == name:
                        yield from self.in_workflow(call.workflow, inner, in_items)
                yield from () if call.is_program else self._in_function(call.step, name, in_items)

    def _in_function(self, outer: Any, name: str, in_items: bool) -> Iterator[str]:
        function = unwrapped(outer)[-1]
        if (
            not inspect.isfunction(function)
            or not frames.is_of_user(function.__globals__)
            or (function, name) in self._seen
        ):
            return
        self._seen.add((function, name))
        code, scope = function.__code__, frames.Scope(function.__globals__)
        if returns.annotated(function, name) is str and not self._is_text:
            yield Place.of(code.co_filename, code.co_firstlineno)
        uses = [it for it in source.nodes_of(function) if isinstance(it, ast.Name) and it.id == name]
        # After `day = str(day)`, the name has another value.
        is_argument = name in inspect.signature(function).parameters
        last = min((it.lineno for it in uses if is_argument and isinstance(it.ctx, ast.Store)), default=1 << 30)
        if any(source.called(source.parent(it)) == "isinstance" for it in uses):
            return
        for use in (it for it in uses if it.lineno <= last and isinstance(it.ctx, ast.Load)):
            around: Any = source.parent(use)
            if not in_items and self._needs_text(use, around, scope):
                yield Place.of(code.co_filename, use.lineno)
            elif in_items and getattr(around, "iter", None) is use:
                yield from self._in_function(function, getattr(around.target, "id", ""), False)
            elif isinstance(around, ast.Assign):
                yield from self._in_function(function, getattr(around.targets[0], "id", ""), in_items)
            elif isinstance(around, (ast.Call, ast.keyword)):
                yield from self._in_callee(use, around, scope, in_items)

    def _in_callee(self, use: ast.Name, around: Any, scope: frames.Scope, in_items: bool) -> Iterator[str]:
        call: Any = around if isinstance(around, ast.Call) else source.parent(around)
        found = scope.peek(getattr(call, "func", None))
        is_of_step = source.called(call) in ("start", "map") and hasattr(found, "__self__")
        callee = unwrapped(found.__self__ if is_of_step else found)[-1]
        if inspect.isfunction(callee):
            names = dict(zip(call.args, callee.__code__.co_varnames[: callee.__code__.co_argcount]))
            name = names.get(use) or getattr(around, "arg", None) or ""
            yield from self._in_function(callee, name, in_items and source.called(call) != "map")

    def _needs_text(self, use: ast.Name, around: ast.AST, scope: frames.Scope) -> bool:
        def lacks(attribute: str) -> bool:
            return not any(hasattr(it, attribute) for it in self._kinds)

        if self._is_text:
            return False
        if isinstance(around, ast.Attribute):
            arguments = getattr(source.parent(around), "args", [])
            is_of_text = around.attr == "replace" and len(arguments) == 2
            return hasattr(str, around.attr) and (lacks(around.attr) or is_of_text)
        if isinstance(around, ast.Subscript):
            return lacks("__getitem__") if around.value is use else isinstance(scope.peek(around.value), enum.EnumMeta)
        if isinstance(around, ast.Compare):
            is_search = around.left is not use and isinstance(around.ops[0], (ast.In, ast.NotIn))
            return any(map(_is_string, [around.left, *around.comparators])) and (not is_search or lacks("__contains__"))
        if isinstance(around, ast.BinOp) and isinstance(around.op, ast.Add):
            return lacks("__add__") or any(
                _is_string(it) and not hasattr(it, "elts") for it in (around.left, around.right)
            )
        callee = unwrapped(scope.peek(getattr(around, "func", None)))[-1]
        return source.called(around) in _PARSING and not (
            inspect.isfunction(callee) and frames.is_of_user(callee.__globals__)
        )


def _may_call_programs(function: Any) -> bool:
    mentions = Mentions(function, imports=False)
    return bool(mentions.files) or any(
        _PROGRAMS.intersection(code.co_names) for it in mentions.functions for code in codes(it.__code__)
    )


def _is_string(node: ast.AST) -> bool:
    parts = getattr(node, "elts", [node])
    return any(isinstance(it, ast.JoinedStr) or type(getattr(it, "value", None)) is str for it in parts)


def _has(value: object, wanted: Source) -> bool:
    return any(source_of(it) is wanted for it in placeholders_in(value))
