"""The operators and functions of CEL on JSON, as in crates/core/src/expression."""

from __future__ import annotations

import math
import operator
import os
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from .._values.content import digest_of
from .._values.forms import FILE, FLOAT, PART, is_file
from .cel_syntax import Unsupported

TYPES = {"bool": bool, "int": int, "double": float, "string": str, "list": list, "map": dict, "null_type": type(None)}
_ORDERS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
_ARITHMETIC = {"+": operator.add, "-": operator.sub, "*": operator.mul}
# The parts of a regular expression that can have other meanings in Rust and in Python.
_DIALECT = re.compile(r"\(\?(?!:|i\))|\[[^]]*(\[|&&|--|~~)|\\(?![dDsSwWbnt])[\w<>]|[*+?}]\+|\{(?!\d+,?\d*\})")


class Failed(Exception):
    """The expression fails on a coordinator too."""


def plain(value: Any) -> Any:
    """Converts the JSON for NaN and infinity to a number."""
    return float(value[FLOAT]) if isinstance(value, dict) and value.keys() == {FLOAT} else value


def wrong(action: str, *values: object) -> Failed:
    return Failed(f"cannot apply `{action}` to {' and '.join(f'{it!r:.80}' for it in values)}")


def typed(action: str, value: Any, *types: type) -> Any:
    """Returns the value if it has one of the types."""
    if is_file(value) and dict in types:
        raise Unsupported(f"`{action}` for a file")
    if type(value) not in types:
        raise wrong(action, value)
    return value


def part(whole: Any, key: Any) -> Any:
    if isinstance(typed(f"[{key!r}]", whole, list, dict), dict):
        if isinstance(key, str) and key in whole:
            return whole[key]
        raise Failed(f"unknown key `{key}`")
    if isinstance(key, float):
        raise Unsupported("an index that is not an integer")
    if not 0 <= typed("[]", key, int) < len(whole):
        raise Failed(f"the index {key} is outside of a list with {len(whole)} items")
    return whole[key]


def binary(sign: str, a: Any, b: Any) -> Any:
    if sign in ("==", "!="):
        return _is_equal(a, b) == (sign == "==")
    if sign == "in":
        return any(_is_equal(a, it) for it in typed(sign, b, list, dict))
    types = {type(a), type(b)}
    if types == {int, float}:
        a, b, types = float(a), float(b), {float}
    if sign in _ORDERS:
        if types in ({int}, {str}, {bool}) or (types == {float} and not math.isnan(a) and not math.isnan(b)):
            return _ORDERS[sign](a, b)
    elif types == {int}:
        return _with_integers(sign, a, b)
    elif types == {float} and sign == "/":
        return a / b if b else a * math.copysign(math.inf, b)
    elif (types == {float} and sign != "%") or (sign == "+" and types in ({str}, {list})):
        return _ARITHMETIC[sign](a, b)
    raise wrong(sign, a, b)


def _identity(file: dict[str, Any]) -> object:
    """Returns what a coordinator compares. The path is that of a copy."""
    return os.path.basename(file[FILE]), file.get(PART), digest_of(file[FILE])


def _is_equal(a: Any, b: Any) -> bool:
    a, b = plain(a), plain(b)
    if is_file(a) and is_file(b):
        return a == b or _identity(a) == _identity(b)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(_is_equal, a, b))
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(_is_equal(it, b[key]) for key, it in a.items())
    if {type(a), type(b)} == {int, float}:
        return float(a) == float(b)
    return bool(a == b) and isinstance(a, bool) == isinstance(b, bool)


def _with_integers(sign: str, a: int, b: int) -> int:
    if max(a, b) >= 1 << 63:
        raise Unsupported("unsigned integers")
    if sign in _ARITHMETIC:
        return _int(_ARITHMETIC[sign](a, b))
    if b == 0:
        raise Failed("division by zero")
    # CEL rounds toward zero.
    quotient = _int(abs(a) // abs(b) * (1 if (a < 0) == (b < 0) else -1))
    return quotient if sign == "/" else a - quotient * b


def _int(value: Any) -> int:
    if isinstance(value, str) and re.fullmatch(r"[+-]?[0-9]{1,100}", value):
        value = int(value)
    if not -(1 << 63) <= typed("int", value, int, float) < 1 << 63:
        raise Failed(f"{value} does not fit into an integer of 64 bits")
    return int(value)


def is_float(text: str) -> bool:
    """Returns whether Rust reads a text as a number. Python also accepts spaces and underscores."""
    return bool(re.fullmatch(r"(?ai)[+-]?((\d+\.?\d*|\.\d+)(e[+-]?\d+)?|inf|infinity|nan)", text))


def _double(value: Any) -> float:
    return float(value if isinstance(value, str) and is_float(value) else typed("double", value, int, float))


def _string(value: Any) -> str:
    if isinstance(value, float) and math.isfinite(value):
        return f"{Decimal(repr(value)):f}".removesuffix(".0")
    if isinstance(value, float):
        return "NaN" if math.isnan(value) else str(value)
    return str(value).lower() if isinstance(value, bool) else str(typed("string", value, int, str))


def _size(value: Any) -> int:
    return len(typed("size", value, str, list, dict))


def _matches(text: str, pattern: str) -> bool:
    try:
        # In Python, `$` also matches before a final line break.
        if not _DIALECT.search(pattern) and not ("$" in pattern and text.endswith("\n")):
            return bool(re.search(pattern, text))
    except re.error:
        pass
    raise Unsupported(f"the regular expression {pattern!r}")


_OF_ONE: dict[str, Callable[[Any], Any]] = {
    "size": _size,
    ".size": _size,
    "string": _string,
    "int": _int,
    "double": _double,
    "type": type,
}
_OF_STRINGS: dict[str, Callable[[str, str], bool]] = {
    ".contains": operator.contains,
    ".startsWith": str.startswith,
    ".endsWith": str.endswith,
    ".matches": _matches,
}


def call(name: str, values: list[Any]) -> Any:
    if name in _OF_ONE and len(values) == 1:
        return _OF_ONE[name](*values)
    if name in _OF_STRINGS and len(values) == 2:
        return _OF_STRINGS[name](*(typed(name, it, str) for it in values))
    raise Unsupported(f"this call of `{name}()`")
