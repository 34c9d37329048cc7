"""The parameters of a workflow: the arguments of its function, and their values for a run."""

from __future__ import annotations

import datetime
import enum
import inspect
import json
import math
from contextlib import suppress
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Union, get_args, get_origin, get_type_hints

from .. import MesonError
from .._runtime.warning import warn_user
from .._values.long import depth, to_text
from .._values.uploads import Uploads
from ..flow import Parameter
from ..placeholders import Source, user_line
from . import forms

if TYPE_CHECKING:
    from ..workflows import Workflow

Parameters = list[tuple[Parameter, dict[str, Any]]]

_TYPES = {str: "string", int: "int", float: "float", bool: "bool", list: "list"}
LITERALS = (int, float, bool, list, tuple, set, dict)
# See `MAX_BYTES` in crates/core/src/params/mod.rs.
_MAX_BYTES = 250 << 10
_MAX_DEPTH = 100


def of(
    workflow: Workflow, given: dict[str, object], uploads: Uploads, defaults: dict[str, object] | None = None
) -> tuple[Parameters, dict[str, Any]]:
    """Returns the parameters with their fields in a definition, and the given values as JSON."""
    try:
        hints = hints_of(workflow.__wrapped__)
    except NameError as error:
        raise MesonError(
            f"cannot read the types of {workflow.name}(): {error}; import the name at the top of the file"
        ) from None
    parameters, values = [], {}
    signature = inspect.signature(workflow.__wrapped__).parameters
    _refuse_unknown(workflow.name, [*signature], defaults or {})
    for name, parameter in signature.items():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            raise MesonError(f"cannot use {parameter} in the workflow {workflow.name}(); name each parameter")
        default = (defaults or {}).get(name, parameter.default)
        kind, doc = _type(hints[name]) if name in hints else (_TYPES.get(type(default), "any"), "")
        fields: dict[str, Any] = {"name": name, "type": kind}
        # In a definition, null means that there is no default.
        if default is not parameter.empty and default is not None:
            fields["default"] = _encode(name, kind, default, uploads, workflow.is_dynamic)
            is_tuple = name not in hints and isinstance(fields["default"], list)
            fields["type"] = kind = "list" if is_tuple else kind
        if name in given:
            values[name] = _encode(name, kind, given[name], uploads, workflow.is_dynamic)
        # An annotation does not restrict values like NaN, paths and long lists, which JSON has as objects.
        is_open = default is None or any(isinstance(it, dict) for it in (fields.get("default"), values.get(name)))
        is_other = name in values and name not in hints and not isinstance(values[name], str)
        if is_open or (is_other and not holds(kind, values[name])):
            fields["type"] = kind if name in values and converted(kind, values[name]) is not values[name] else "any"
        parameters.append((Parameter(name, fields["type"], default is None), {**fields, "doc": doc} if doc else fields))
        parameters[-1][0].values = [it for it in [given.get(name, default)] if it is not parameter.empty]
        parameters[-1][0].is_given = name in given
    # The coordinator names the unknown ones.
    values.update({name: _encode(name, "any", value, uploads) for name, value in given.items() if name not in values})
    return parameters, values


def expect(workflow: Workflow, parameters: Parameters, texts: dict[str, str] | None) -> None:
    """Sets the values that a run gets from a command line. `None`: any run may follow, so defaults prove nothing."""
    hints = hints_of(workflow.__wrapped__)
    for parameter, fields in parameters:
        text = (texts or {}).get(parameter.name)
        # mesonctl reads `@FILE` later.
        if texts is None or (text or "").startswith("@"):
            parameter.values = []
        elif text is not None:
            kind = _type(_without_none(hints.get(parameter.name)))[0] if parameter.is_null else parameter.kind
            value = converted(kind, text, fields.get("default"))
            parameter.values, parameter.is_given = [text], True
            if kind == "any" and forms.of(hints.get(parameter.name, Any), str) not in ("any", "string"):
                # `declarations` decides later whether it is converted.
                parameter.values = []
            elif holds(kind, value):
                parameter.values = [value]
                parameter.kind = fields["type"] = kind


def mark_optional(workflow: Workflow, parameters: Parameters) -> None:
    """Lets a coordinator supply the default None and convert texts, because a registered workflow has no client."""
    hints = hints_of(workflow.__wrapped__)
    for parameter, fields in parameters:
        if parameter.is_null:
            fields["optional"] = _type(_without_none(hints.get(parameter.name)))[0]


def _without_none(hint: Any) -> Any:
    """Returns `int` for `int | None`."""
    options = get_args(get_args(hint)[0] if hasattr(hint, "__metadata__") else hint)
    others = [it for it in options if it is not type(None)]
    return others[0] if len(options) == 2 and len(others) == 1 else hint


def _encode(name: str, kind: str, value: Any, uploads: Uploads, exact: bool = False) -> Any:
    # The file of a path is uploaded, wherever it is.
    if exact and not hasattr(value, "__fspath__"):
        return uploads.encode(name, value, user_line(), exact=True)
    is_list = kind == "list" and (hasattr(value, "tolist") or isinstance(value, range))
    return uploads.encode(name, getattr(value, "tolist", lambda: list(value))() if is_list else value, user_line())


def hints_of(function: Any) -> dict[str, Any]:
    hints, names = {}, getattr(inspect.unwrap(function), "__globals__", {})
    try:
        return get_type_hints(function, include_extras=True)
    except TypeError:
        for name, hint in function.__annotations__.items():
            try:
                hints.update(get_type_hints(SimpleNamespace(__annotations__={name: hint}), names, include_extras=True))
            except TypeError:
                hints[name] = Any
                # Python 3.9 cannot evaluate `int | None`.
                with suppress(TypeError, SyntaxError):
                    options = dict(enumerate(str(hint).split(" | ")))
                    hints[name] = Union[tuple(get_type_hints(SimpleNamespace(__annotations__=options), names).values())]
        return hints


def _type(hint: Any) -> tuple[str, str]:
    """Returns the type of a parameter, and the text in `Annotated[str, "month to train on"]`."""
    texts = [text for text in getattr(hint, "__metadata__", ()) if isinstance(text, str)]
    if hasattr(hint, "__metadata__"):
        hint = get_args(hint)[0]
    return _TYPES.get(get_origin(hint) or hint, "any"), (texts or [""])[0]


def kind_of(hint: Any) -> str:
    return _type(hint)[0]


def classes_of(hint: Any) -> list[Any]:
    """Returns the classes that an annotation allows, without None."""
    kinds = [get_origin(it) or it for it in forms.options_of(hint) if it is not type(None)]
    return [it if isinstance(it, type) else object for it in kinds]


def is_parsed_on_agent(hint: Any) -> bool:
    """Returns whether `_dynamic.annotations` converts a string that is left."""
    kinds = classes_of(hint)
    return bool(kinds) and all(it in LITERALS or issubclass(it, (enum.Enum, datetime.date)) for it in kinds)


def holds(kind: str, value: object) -> bool:
    return kind == "any" or _TYPES.get(type(value)) == kind or (kind == "float" and type(value) is int)


def converted(kind: str, value: Any, default: Any = None) -> Any:
    """Converts a text to the type of its parameter, as a coordinator does."""
    if not isinstance(value, str) or kind in ("string", "any"):
        return value
    try:
        if kind == "list" and not value.lstrip().startswith(("[", "{")):
            items = [item.strip() for item in value.split(",") if item.strip()]
            numbers = [converted("number", item) for item in items]
            has_texts = isinstance(default, list) and any(isinstance(it, str) for it in default[:1])
            are_numbers = all(type(it) in (int, float) and abs(it) < math.inf for it in numbers)
            return numbers if are_numbers and not has_texts else items
        return float(value) if kind == "float" else json.loads(value.lower() if kind == "bool" else value)
    except ValueError:
        return value


def shortened(parameters: Parameters, values: dict[str, Any], uploads: Uploads) -> dict[str, Any]:
    """Returns the values with references. The longest ones become files, until all fit into a run."""
    referred = {name: uploads.refer(value) for name, value in values.items()}
    sizes = {name: len(to_text(value).encode()) for name, value in referred.items()}
    for name in sorted(sizes, key=lambda name: -sizes[name]):
        if sum(sizes.values()) > _MAX_BYTES or depth(values[name]) > _MAX_DEPTH:
            referred[name] = uploads.refer(uploads.store(name, values[name]))
            sizes[name] = len(to_text(referred[name]))
            for _, fields in parameters:
                if fields["name"] == name and fields["type"] != "list":
                    fields["type"] = "any"
    return referred


def _refuse_unknown(workflow: str, known: list[str], given: dict[str, Any]) -> None:
    for name in given:
        if name not in known:
            raise MesonError(
                f"workflow {workflow} has no parameter {name!r}; its parameters are: {', '.join(known) or 'none'}"
            )


def bound(workflow: str, parameters: Parameters, given: dict[str, Any]) -> dict[Source, Any]:
    """Returns the values of all parameters, as a coordinator does."""
    _refuse_unknown(workflow, [parameter.name for parameter, _ in parameters], given)
    values: dict[Source, Any] = {}
    for parameter, fields in parameters:
        name = parameter.name
        if name not in given and "default" not in fields and not parameter.is_null:
            raise MesonError(
                f"the parameter {name!r} of workflow {workflow} is missing; write {workflow}.local({name}=...)"
            )
        default = fields.get("default")
        values[parameter] = _bound(parameter, fields, given[name]) if name in given else default
    return values


def _bound(parameter: Parameter, fields: dict[str, Any], given: Any) -> Any:
    declared = fields.get("declared")
    if declared and isinstance(given, str):
        with suppress(ValueError):
            return forms.read(declared["form"], given)
    value = converted(parameter.kind, given, fields.get("default"))
    if declared and value != fields.get("default") and forms.has_stray_text(declared["form"], value):
        warn_user(
            f'the parameter "{parameter.name}" stays {to_text(value)[:60]}, and is not converted to '
            f"{declared['name']}; correct the value or the annotation"
        )
    return value
