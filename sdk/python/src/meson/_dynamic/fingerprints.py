"""Digests with which a function that runs again recognizes its calls."""

from __future__ import annotations

import hashlib
import json
import os
from typing import Any

from .._values import long
from .._values.forms import FILE, OBJECT, is_file
from .._values.uploads import digest_of
from .futures import Future


def of_json(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:32]


def of_arguments(value: object, has_old_rules: bool) -> list[str]:
    """Returns two digests of JSON: one without the pickles that may differ each time, and one with them.

    Both have the content of its files, and neither has the values of its futures.
    """
    stable = _stable(value)
    return [of_json(_without_pickles(stable, has_old_rules)), of_json(stable)]


def _stable(value: Any) -> Any:
    if isinstance(value, list):
        return [_stable(item) for item in value]
    if not isinstance(value, dict):
        return {"$future": repr(value._keys)} if isinstance(value, Future) else value
    if is_file(value):
        return {FILE: _content(value[FILE])}
    return {key: _stable(item) for key, item in value.items()}


def _content(path: str) -> str:
    """Leaves out the name of a file, which is random for a temporary one."""
    if os.path.isdir(path):
        entries = [(name, link, os.path.join(path, name)) for name, link in long.entries(path)]
        return of_json([[name, link or os.path.isdir(file) or _content(file)] for name, link, file in entries])
    return digest_of(path)


def _without_pickles(value: Any, has_old_rules: bool) -> Any:
    """Keeps only the class of a pickled object, because equal objects can have different pickles."""
    if isinstance(value, list):
        return [_without_pickles(item, has_old_rules) for item in value]
    if not isinstance(value, dict):
        return value
    tag = value.get(OBJECT, {})
    is_large = "versions" in tag and ("torch" in tag["versions"] or is_file(tag["value"]))
    if tag.get("type") == "pickle" and (is_large or not has_old_rules):
        return {OBJECT: tag["class"]}
    return {key: _without_pickles(item, has_old_rules) for key, item in value.items()}
