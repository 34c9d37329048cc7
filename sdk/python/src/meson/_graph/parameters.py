"""The parameters of a workflow: the arguments of its function, and their values for a run."""

from __future__ import annotations

import datetime
import enum
import inspect
import json
import math
from collections.abc import Collection
from contextlib import suppress
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Optional, Union, get_args, get_origin, get_type_hints

from .. import MesonError
from .._values import typed
from .._values.forms import is_file
from .._values.long import depth, to_text
from .._values.uploads import Uploads
from . import forms
from .flow import Parameter
from .placeholders import Source, user_line

if TYPE_CHECKING:
    from .._entry.workflows import Workflow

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
            if name in (defaults or {}) and not (kind == "list" and get_args(hints.get(name))):
                default = converted(kind, default)
            fields["default"] = _encode(name, kind, default, uploads, workflow.is_dynamic)
            is_tuple = name not in hints and isinstance(typed.plain(fields["default"]), list)
            fields["type"] = kind = "list" if is_tuple else kind
        if name in (defaults or {}):
            fields["is_given"] = True
        if name in given:
            values[name] = _encode(name, kind, given[name], uploads, workflow.is_dynamic)
        # An annotation does not restrict values like NaN, paths and long lists, which JSON has as objects.
        seen = typed.plain(values.get(name))
        is_open = default is None or any(isinstance(it, dict) for it in (typed.plain(fields.get("default")), seen))
        is_other = name in values and name not in hints and not isinstance(seen, str)
        if is_open or (is_other and not holds(kind, seen)):
            fields["type"] = kind if name in values and converted(kind, seen) is not seen else "any"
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
                # Only the coordinator converts it.
                parameter.values = []
            elif holds(kind, value):
                parameter.values = [value]
                parameter.kind = fields["type"] = kind


def declare(workflow: Workflow, parameters: Parameters, uploads: Uploads) -> None:
    """Adds each annotation that says more than the type of its parameter."""
    hints = hints_of(workflow.__wrapped__)

    def form_of(hint: Any) -> forms.Form:
        return forms.of(hint, lambda it: uploads.encode("choice", it, "", exact=True))

    for parameter, fields in parameters:
        hint = hints.get(parameter.name, Any)
        if form_of(hint) not in ("any", "string", fields["type"], {"list": "any"}):
            form = form_of(Optional[hint] if parameter.is_null else hint)
            fields["declared"] = {"name": forms.name_of(hint), "form": form}


def convert_defaults(parameters: Parameters, names: Collection[str]) -> None:
    """Converts or refuses the values of a deployment. In a signature, any default is allowed."""
    for _, fields in parameters:
        if fields["name"] in names and "declared" in fields and "default" in fields:
            fields["default"] = _bound({key: it for key, it in fields.items() if key != "default"}, fields["default"])


def mark_optional(workflow: Workflow, parameters: Parameters) -> None:
    """Lets a coordinator supply the default None and convert texts."""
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
            if not (splits := forms.splits(value)):
                return value
            items = splits[0]
            numbers = [converted("number", item) for item in items]
            default = typed.plain(default)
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
        value = given.get(name, default)
        if "declared" in fields:
            values[parameter] = forms.with_text(_bound(fields, value))
        else:
            values[parameter] = _bound(fields, value) if name in given else value
    return values


def _bound(fields: dict[str, Any], given: Any) -> Any:
    name, kind = fields["name"], fields["type"]
    if declared := fields.get("declared"):
        with suppress(ValueError):
            return (forms.read if isinstance(given, str) else forms.fit)(declared["form"], given)
        if "default" in fields and given == fields["default"]:
            return given
    elif _is_readable(kind, given, value := converted(kind, given, fields.get("default"))):
        return value
    raise MesonError(
        f'cannot set the parameter "{name}" to {to_text(typed.plain(given))[:60]}: it must be of the type '
        f"{declared['name'] if declared else kind}"
    )


def _is_readable(kind: str, given: object, value: Any) -> bool:
    """Returns whether a coordinator accepts a value. Only Python converts texts like `nan` and `1_000`."""
    seen = typed.opened(value)[0]
    if not holds(kind, seen) or not isinstance(given, str):
        return holds(kind, seen) or (kind == "list" and is_file(seen))
    try:
        json.dumps(value, allow_nan=False)
        forms.read(kind if kind in ("int", "float") else "any", given)
    except ValueError:
        return False
    return kind != "bool" or given == given.strip()
