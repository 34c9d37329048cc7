"""Converts JSON with placeholders to the expressions and templates of a definition."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from .. import MesonError
from .._values import typed
from .._values.long import depth
from .._values.uploads import Uploads
from .placeholders import Placeholder, Scheduled, Text, expression, has_placeholder, source_of

# See `SOURCE_BYTES` and `DEPTH` in crates/core/src/expression/limits.rs.
_MAX_EXPRESSION = 4 << 10
_MAX_BRACKETS = 4
_MAX_TEXT = 64 << 10


class ProjectFile(NamedTuple):
    """A file of the workflow in the command of a step. `suffix` follows its path."""

    path: str
    suffix: str = ""


def literal(text: str) -> str:
    """Returns a template without expressions."""
    return text.replace("${{", "$${{")


def template(name: str, value: object, uploads: Uploads, place: str) -> str:
    """Returns a template that gives the value while the workflow runs."""
    if isinstance(value, str) and len(value) <= _MAX_TEXT:
        return literal(value)
    return f"${{{{ {fitting_expression(name, value, uploads, place)} }}}}"


def fitting_expression(name: str, value: object, uploads: Uploads, place: str) -> str:
    """Returns an expression for the value. Known parts become files if it would be too long or too deep."""
    for candidate in (lambda: value, lambda: _stored(name, value, uploads)):
        referred = uploads.refer(candidate())
        text = expression(referred)
        if len(text.encode()) <= _MAX_EXPRESSION and depth(referred) <= _MAX_BRACKETS:
            return text
    raise MesonError(
        f"cannot pass `{name}`{place}: it combines too many results of steps, or is more than {_MAX_BRACKETS} levels "
        "deep; use map() for a list of results, or pass the parts as separate arguments"
    )


def _stored(name: str, value: Any, uploads: Uploads) -> Any:
    if typed.is_typed(value):
        types = typed.shortened(value[typed.TYPES], uploads.new_path, 0)
        return typed.wrap(_stored(name, value[typed.VALUE], uploads), types)
    if has_placeholder(value):
        if isinstance(value, dict):
            return {key: _stored(name, item, uploads) for key, item in value.items()}
        return [_stored(name, item, uploads) for item in value] if isinstance(value, list) else value
    if depth(value) <= 2 and len(expression(uploads.refer(value))) < 256:
        return value
    stored = uploads.store(name, value)
    # The outline would be deeper than an expression can be.
    length = stored.pop("$outline").get("length")
    return stored if length is None else {**stored, "$outline": {"length": length}}


def with_templates(fields: Any, path_of: Callable[[str], str]) -> Any:
    """Replaces the placeholders, texts and files in the fields of a step. `path_of` adds a file to the bundle."""
    if isinstance(fields, ProjectFile):
        return path_of(fields.path) + fields.suffix
    if isinstance(fields, Placeholder):
        source = source_of(fields)
        return f"${{{{ {source.name if isinstance(source, Scheduled) else expression(fields)} }}}}"
    if isinstance(fields, Text):
        return "".join(str(with_templates(part, path_of)) for part in fields.parts)
    if isinstance(fields, dict):
        return {key: with_templates(value, path_of) for key, value in fields.items()}
    return [with_templates(item, path_of) for item in fields] if isinstance(fields, list) else fields
