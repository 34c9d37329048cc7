"""Placeholders: values that a workflow function uses, but that are only known while the workflow runs.

`@workflow` calls a function once, on the machine of the user. Results of steps, parameters and loop variables are then
placeholders. They can be passed to steps, and compared. Everything else would need the value, so it is an error with a remedy.
"""

from __future__ import annotations

import json
import operator
import os
import sys
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import count

from .. import MesonError
from .._runtime import PACKAGE
from .._runtime import context
from .._values.forms import OBJECT, Unknown

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any, NoReturn

# Names that expressions cannot use as variables. See `RESERVED` and `BUILT_IN` in crates/core.
KEYWORDS = frozenset(
    "as break const continue else false for function if import in let loop namespace null package params return run "
    "steps true var void while".split()
)
RESERVED = KEYWORDS.union("bool bytes double dyn int list map meson null_type optional round string type uint".split())

# Numbers sources and placeholders in the order of their creation.
clock = count()
# The end of each refusal of Python that a graph cannot express.
DYNAMIC = "; or write @workflow(dynamic=True), which runs the function with real values"


def refusal(message: str) -> MesonError:
    return MesonError(message + DYNAMIC)


class Place(str):
    """A line of the user, as a part of a message: ` in pipeline.py:12, "if score:"`."""

    # A command line has neither.
    file: str = ""
    line: int = 0

    @staticmethod
    def of(file: str, line: int) -> Place:
        import linecache

        text = linecache.getline(file, line or 0).strip()
        place = Place(f" in {os.path.basename(file)}:{line}" + (f', "{text}"' if text else ""))
        place.file, place.line = file, line
        return place


class Source:
    """What a placeholder refers to: a parameter, a loop variable, a round or a step."""

    # The names of its values. `None`: it is a single value.
    outputs: tuple[str, ...] | None = None
    # Whether it is a step that calls no function.
    is_program = False

    def __init__(self, name: str, description: str) -> None:
        # The name in expressions. Names of steps and loop variables can change until the workflow is complete.
        self.name = name
        self.description = description
        self.created = next(clock)

    def expression(self) -> str:
        return self.name

    def unpack(self, parts: int) -> None:
        """Notes that the workflow assigns the value to several variables."""

    def field_names(self) -> tuple[str, ...]:
        """Returns the fields, if the value is a named tuple."""
        return ()


class Computed(Source):
    """A comparison, or a combination of conditions. `form` has `{0}` and `{1}` for its operands."""

    def __init__(self, form: str, compute: Callable[..., object], operands: list[Any], sign: str = "") -> None:
        super().__init__("", "a condition")
        # The operator of a comparison.
        self.sign = sign
        self.form = form
        self.compute = compute
        self.operands = operands

    def expression(self) -> str:
        return self.form.format(*map(expression, self.operands))


class Scheduled(Source):
    """The time of the run's schedule. A function gets a `datetime` or a `date`, and a text contains it as RFC 3339."""

    def __init__(self, name: str, description: str, kind: str) -> None:
        super().__init__(name, description)
        self._kind = kind

    def expression(self) -> str:
        return f'{{"{OBJECT}": {{"type": "{self._kind}", "value": {self.name}}}}}'


RUN_ID = Source("run.id", "the id of the run")
SCHEDULED = Scheduled("run.scheduled_at", "the scheduled time", "datetime")
DAY = Scheduled("run.day", "the scheduled day", "date")


def run_id() -> Any:
    """Returns the id of the run, for an argument of a step."""
    return running.run_id if (running := context.caller()) else Placeholder(RUN_ID)


def scheduled_at() -> Any:
    """Returns the time of the run in the zone of its schedule. `.date()` gives its day. Without a named time, it is the start of the run."""
    return running.scheduled_at if (running := context.caller()) else Placeholder(SCHEDULED)


class Text:
    """A text with placeholders in it, for a program or a variable."""

    def __init__(self, parts: list[object]) -> None:
        self.parts = parts


def text(*parts: object) -> Any:
    """Joins texts and values of the workflow, for a program or a variable: `text("--month=", month)`."""
    return Text([inner for part in parts for inner in (part.parts if isinstance(part, Text) else [part])])


class Placeholder(Unknown):
    """A value that is only known while the workflow runs, like `split.result`."""

    __slots__ = ("_created", "_keys", "_source", "_whole")

    def __init__(self, source: Source, keys: tuple[str | int, ...] = (), whole: Placeholder | None = None) -> None:
        self._source = source
        # The placeholder of which it is a part.
        self._whole = whole
        self._created = next(clock)
        # The outputs, fields and positions below the source.
        self._keys = keys

    def __getitem__(self, key: object) -> Placeholder:
        if isinstance(key, bool) or not isinstance(key, (str, int)):
            self._refuse(f"use [{key!r}] on", "take the part in a step")
        # A member of an enum has another text than its value.
        key = str.__str__(key) if isinstance(key, str) else int(key)
        if isinstance(key, int) and key < 0:
            self._refuse(f"use [{key}] on", "count from the beginning, or take the item in a step")
        if isinstance(key, str) and not self._keys and key in (fields := self._source.field_names()):
            key = fields.index(key)
        outputs = self._source.outputs or ()
        if not self._keys and len(outputs) > 1 and key not in outputs:
            raise MesonError(f"cannot find {key!r} in {self._describe()}{user_line()}: its outputs are {', '.join(outputs)}")
        return Placeholder(self._source, (*self._keys, key), self)

    def __getattr__(self, name: str) -> Any:
        # Python, notebooks and debuggers look for special methods.
        if name.startswith("_"):
            raise AttributeError(name)
        if not self._keys and name in (*(self._source.outputs or ()), *self._source.field_names()):
            return self[name]
        if name == "date" and self._source is SCHEDULED and not self._keys:
            return lambda: Placeholder(DAY)
        if name in ("map", "search") and self._source.is_program:
            raise MesonError(f'cannot use .{name} on {self._describe()}{user_line()}; write meson.Script("a.py").{name}(...)')
        if name == "keys":
            self._refuse("use ** or .keys() with", 'pass the whole dict, or name each argument: rate=value["rate"]')
        remedy = f'do it in a step, or write ["{name}"] for a field of a dict or dataclass, and [0] for one of a tuple'
        return self._refuse(f"use .{name} on", remedy)

    def __deepcopy__(self, memo: object) -> Placeholder:
        return self

    def __repr__(self) -> str:
        return f"<{self._describe()}>"

    def _describe(self) -> str:
        keys = "".join(f"[{key!r}]" for key in self._keys)
        return f"{keys} of {self._source.description}" if keys else self._source.description

    def _refuse(self, action: str, remedy: str) -> NoReturn:
        raise refusal(
            f"cannot {action} {self._describe()}{user_line()}: the value is only known while the workflow runs; {remedy}"
        )

    def __bool__(self) -> bool:
        self._refuse("use `if`, `while`, `and`, `or` or `not` with", "write `with when(value):`, or decide in a step")

    def __iter__(self) -> Iterator[Placeholder]:
        import dis

        frame = sys._getframe(1)
        running = [it for it in dis.get_instructions(frame.f_code) if it.offset <= frame.f_lasti][-1]
        if running.opname == "UNPACK_EX":
            self._refuse("use * with", "name each part, or write value[0] and value[1]")
        if running.opname != "UNPACK_SEQUENCE":
            self._refuse("loop over", "write step.map(value) or `with for_each(item=value) as item:`")
        outputs = self._source.outputs or ()
        if not self._keys and len(outputs) > 1:
            if len(outputs) != running.argval:
                self._refuse(f"assign {running.argval} variables from", f"its outputs are {', '.join(outputs)}")
            return iter([self[name] for name in outputs])
        if not self._keys:
            self._source.unpack(running.argval)
        return iter([self[index] for index in range(running.argval)])

    def __len__(self) -> int:
        self._refuse("use len() on", "count in a step")

    def __str__(self) -> str:
        self._refuse("make a text of", "pass the value to a step, and make the text there; for a program, use meson.text()")

    def __format__(self, spec: str) -> str:
        return str(self)

    def __call__(self, *args: object, **named: object) -> NoReturn:
        self._refuse("call", "call it in a step")

    def __contains__(self, item: object) -> bool:
        self._refuse("use `in` with", "search in a step")

    def _calculate(self, *other: object) -> NoReturn:
        self._refuse("calculate with", "calculate in a step")

    def _compare(self, other: Any, sign: str, compute: Callable[[Any, Any], object]) -> Any:
        if not isinstance(other, Placeholder) and hasattr(other, "item") and not getattr(other, "shape", ()):
            other = other.item()
        is_number = type(other) in (int, float) and abs(other) < 1 << 63
        if not (is_number or other is None or type(other) in (bool, str, Placeholder)):
            self._refuse(f"compare {other!r} with", "compare in a step that returns True or False")
        form = f"({{0}} {sign} {{1}})"
        if sign not in ("==", "!="):
            # CEL refuses to order NaN, and Python gives False.
            checks = [f"{{{n}}} == {{{n}}} && " for n, it in enumerate([self, other]) if isinstance(it, Placeholder)]
            form = f"({''.join(checks)}{form[1:]}"
        return Placeholder(Computed(form, compute, [self, other], sign))

    def _combine(self, other: object, sign: str, compute: Callable[[Any, Any], object]) -> Any:
        if not isinstance(other, (Placeholder, bool)):
            self._calculate()
        return Placeholder(Computed(f"({{0}} {sign} {{1}})", compute, [self, other]))

    def __eq__(self, other: object) -> Any:
        return self._compare(other, "==", _is_equal)

    def __ne__(self, other: object) -> Any:
        return self._compare(other, "!=", lambda a, b: not _is_equal(a, b))

    def __lt__(self, other: object) -> Any:
        return self._compare(other, "<", operator.lt)

    def __le__(self, other: object) -> Any:
        return self._compare(other, "<=", operator.le)

    def __gt__(self, other: object) -> Any:
        return self._compare(other, ">", operator.gt)

    def __ge__(self, other: object) -> Any:
        return self._compare(other, ">=", operator.ge)

    def __and__(self, other: object) -> Any:
        return self._combine(other, "&&", lambda a, b: _truth(a) and _truth(b))

    def __or__(self, other: object) -> Any:
        return self._combine(other, "||", lambda a, b: _truth(a) or _truth(b))

    def __invert__(self) -> Any:
        return Placeholder(Computed("!{0}", lambda a: not _truth(a), [self]))

    __hash__ = None  # type: ignore[assignment]
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __matmul__ = __rmatmul__ = _calculate
    __truediv__ = __rtruediv__ = __floordiv__ = __rfloordiv__ = __mod__ = __rmod__ = __pow__ = __rpow__ = _calculate
    __rand__ = __ror__ = __xor__ = __rxor__ = __lshift__ = __rshift__ = _calculate
    __neg__ = __pos__ = __abs__ = __int__ = __float__ = __index__ = __round__ = _calculate


def _is_equal(a: object, b: object) -> bool:
    """Compares JSON as a coordinator does, for which True is not 1."""
    return a == b and isinstance(a, bool) == isinstance(b, bool)


def _truth(value: object) -> bool:
    if not isinstance(value, bool):
        raise MesonError(f"cannot use &, | or ~ with the value {value!r}; return True or False")
    return value


def source_of(value: Placeholder) -> Source:
    return value._source


def keys_of(value: Placeholder) -> tuple[str | int, ...]:
    """Returns the path of the value below its source. The first key of a step is one of its outputs."""
    source, keys = value._source, value._keys
    if source.outputs is None or (keys and keys[0] in source.outputs):
        return keys
    if not source.outputs:
        reason = "it has no `outputs`" if source.is_program else "its annotation `-> None` says that there is none"
        if "in_place" in getattr(source, "fields", {}).get("workdir", ()):
            reason = 'a script in place leaves its files in your folder; to get them as a result, add keep=["out"]'
        raise MesonError(f"cannot use {source.description}{user_line()}: {reason}")
    if len(source.outputs) > 1:
        value._refuse("pass all outputs of", f'write ["{source.outputs[0]}"] for one of them')
    return (source.outputs[0], *keys)


_line: ContextVar[Place | None] = ContextVar("meson_line", default=None)


@contextmanager
def at_line(place: Place | None) -> Iterator[None]:
    """Sets the result of `user_line`, for work after the end of the user's function."""
    token = _line.set(place)
    try:
        yield
    finally:
        _line.reset(token)


def user_line() -> Place:
    """Returns the place in the user's code that is running."""
    if place := _line.get():
        return place
    frame = sys._getframe(1)
    while frame.f_back and frame.f_code.co_filename.startswith(PACKAGE):
        frame = frame.f_back
    return Place.of(frame.f_code.co_filename, frame.f_lineno)


def placeholders_in(value: object, with_conditions: bool = False) -> Iterator[Placeholder]:
    """Returns the placeholders in JSON, in texts and in conditions."""
    if isinstance(value, Placeholder):
        source = source_of(value)
        if isinstance(source, Computed):
            yield from placeholders_in(source.operands, with_conditions)
        if with_conditions or not isinstance(source, Computed):
            yield value
    elif isinstance(value, Text):
        yield from placeholders_in(value.parts, with_conditions)
    elif isinstance(value, (dict, list, tuple)):
        for item in value.values() if isinstance(value, dict) else value:
            yield from placeholders_in(item, with_conditions)


def has_placeholder(value: object) -> bool:
    return next(placeholders_in(value), None) is not None


def expression(value: object) -> str:
    """Returns JSON with placeholders as an expression in CEL."""
    if isinstance(value, Placeholder):
        return source_of(value).expression() + "".join(map(_access, keys_of(value)))
    if isinstance(value, list):
        return f"[{', '.join(map(expression, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{expression(key)}: {expression(item)}' for key, item in value.items())}}}"
    is_unsigned = isinstance(value, int) and value >= 1 << 63
    return json.dumps(value, ensure_ascii=False) + "u" * is_unsigned


def _access(key: str | int) -> str:
    is_name = isinstance(key, str) and key.isascii() and key.isidentifier() and key not in RESERVED
    return f".{key}" if is_name else f"[{json.dumps(key, ensure_ascii=False)}]"
