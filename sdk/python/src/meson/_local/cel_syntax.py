"""Parses the part of CEL that `local()` computes: https://github.com/google/cel-spec/blob/master/doc/langdef.md"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, NamedTuple

_QUOTES = ('"""', "'''", '"', "'")
_STRING = "|".join([*(rf"[rR]{it}.*?{it}" for it in _QUOTES), *(rf"{it}(?:\\.|[^\\])*?{it}" for it in _QUOTES)])
_NUMBER = r"0x[0-9a-fA-F]+|(?:\d*\.\d+|\d+)(?:[eE][+-]?\d+)?"
_TOKEN = re.compile(rf"{_STRING}|{_NUMBER}|\w+|[<>=!]=|&&|\|\||\S", re.DOTALL | re.ASCII)
# The escapes that CEL and Python read in the same way.
_ESCAPE = re.compile(r"""\\([abfnrtv\\'"]|u(?![dD][89a-fA-F])[0-9a-fA-F]{4})?""")
_CONSTANTS = {"true": True, "false": False, "null": None}
# From the lowest precedence to the highest.
_OPERATORS = [("||",), ("&&",), ("==", "!=", "<", "<=", ">", ">=", "in"), ("+", "-"), ("*", "/", "%")]


class Unsupported(Exception):
    """Only a coordinator can compute or refuse the expression. The message names the part of it."""


class Node(NamedTuple):
    # An operator, or `literal`, `name`, `field`, `index`, `list`, `map`, `negate` or `call`.
    kind: str
    operands: tuple[Node, ...] = ()
    # A literal, or the name of a variable, field or function. The name of a method begins with a dot.
    value: Any = None


def split(template: str) -> Iterator[tuple[str, bool]]:
    """Returns the pieces of a template, and whether each is the source between `${{` and `}}`."""
    while "${{" in template:
        text, _, template = template.partition("${{")
        if text.endswith("$"):
            yield text + "{{", False
            continue
        end = _end(template)
        yield text, False
        yield template[:end], True
        template = template[end + 2 :]
    yield template, False


def _end(source: str) -> int:
    depth = 0
    for token in _TOKEN.finditer(source):
        if depth <= 0 and source.startswith("}}", token.start()):
            return token.start()
        depth += (token[0] == "{") - (token[0] == "}")
    raise Unsupported("`${{` without `}}`")


@lru_cache(maxsize=1024)
def parse(source: str) -> Node:
    parser = _Parser(source)
    try:
        node = parser.expression()
    except RecursionError:
        raise Unsupported("brackets of this depth") from None
    parser.expect("")
    return node


class _Parser:
    def __init__(self, source: str) -> None:
        # The next one is the last. An empty one marks the end.
        self._tokens: list[str] = ["", *reversed(_TOKEN.findall(source))]

    def _take(self, *wanted: str) -> str | None:
        return self._tokens.pop() if self._tokens[-1] in wanted else None

    def _unexpected(self) -> Unsupported:
        return Unsupported(f"`{self._tokens[-1]}` in this place" if self._tokens[-1] else "an incomplete expression")

    def expect(self, token: str) -> None:
        if self._take(token) is None:
            raise self._unexpected()

    def expression(self) -> Node:
        condition = self._binary(0)
        if not self._take("?"):
            return condition
        then = self._binary(0)
        self.expect(":")
        return Node("?", (condition, then, self.expression()))

    def _binary(self, level: int) -> Node:
        if level == len(_OPERATORS):
            return self._unary()
        node = self._binary(level + 1)
        while sign := self._take(*_OPERATORS[level]):
            node = Node(sign, (node, self._binary(level + 1)))
        return node

    def _unary(self) -> Node:
        # A coordinator drops pairs of signs, whatever the type of the operand.
        while self._tokens[-2:] in (["!", "!"], ["-", "-"]):
            del self._tokens[-2:]
        if self._take("!"):
            return Node("!", (self._unary(),))
        if self._take("-"):
            if re.fullmatch(_NUMBER, self._tokens[-1]):
                return Node("literal", value=_number(self._tokens.pop(), -1))
            return Node("negate", (self._unary(),))
        node = self._primary()
        while sign := self._take(".", "["):
            if sign == "[":
                node = Node("index", (node, self.expression()))
                self.expect("]")
                continue
            name = self._name()
            is_call = self._take("(")
            node = Node("call", (node, *self._items(")")), f".{name}") if is_call else Node("field", (node,), name)
        return node

    def _primary(self) -> Node:
        token = self._tokens[-1]
        if self._take("("):
            node = self.expression()
            self.expect(")")
            return node
        if self._take("["):
            return Node("list", self._items("]"))
        if self._take("{"):
            return Node("map", self._items("}"))
        if self._take(*_CONSTANTS):
            return Node("literal", value=_CONSTANTS[token])
        if re.fullmatch(_NUMBER, token):
            return Node("literal", value=_number(self._tokens.pop(), 1))
        if len(token) > 1 and token.endswith(_QUOTES):
            return Node("literal", value=_string(self._tokens.pop()))
        name = self._name()
        return Node("call", self._items(")"), name) if self._take("(") else Node("name", value=name)

    def _name(self) -> str:
        if not self._tokens[-1].isidentifier():
            raise self._unexpected()
        return self._tokens.pop()

    def _items(self, end: str) -> tuple[Node, ...]:
        """Reads up to a closing bracket. The keys and values of a map alternate."""
        items = []
        while not self._take(end):
            items.append(self.expression())
            if end == "}":
                self.expect(":")
                items.append(self.expression())
            if self._tokens[-1] != end:
                self.expect(",")
        return tuple(items)


def _number(token: str, sign: int) -> float:
    if not token.startswith("0x") and not token.isdigit():
        return sign * float(token)
    number = sign * int(token, 10 if token.isdigit() else 16)
    if not -(1 << 63) <= number < 1 << 63:
        raise Unsupported("integers of this size")
    return number


def _string(token: str) -> str:
    def unescape(found: re.Match[str]) -> str:
        if not found[1]:
            raise Unsupported(f"an escape in {token}")
        return str(ast.literal_eval(f'"{found[0]}"'))

    quoted = token.lstrip("rR")
    text = quoted[3:-3] if quoted[:3] in _QUOTES else quoted[1:-1]
    return _ESCAPE.sub(unescape, text) if quoted == token else text
