"""Finds the lines at which the running functions of a workflow can read an object after the current call.

It follows the bytecode from the call, through all branches and loops, until the variable gets another value.
"""

from __future__ import annotations

import dis
import sys
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, lru_cache
from inspect import CO_COROUTINE
from itertools import dropwhile, islice, takewhile
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any, NamedTuple

from ..._runtime import PACKAGE
from ..._runtime.functions import is_step
from ..._runtime.mutation import TEXT
from ..._values.encoding import Pickle
from ..._values.forms import Unknown, is_a
from .. import frames

# The keys, positions and attributes that lead to a part of a value.
Path = tuple[Any, ...]
# The key of a part that code cannot name, like a variable of a closure.
_HIDDEN = None
# Each call searches these parts. The items of a long list are alike.
_MAX_PARTS, _MAX_LIST_ITEMS = 100, 16
# A generated function can have thousands of calls, and each one starts a search.
_MAX_OPERATIONS = 5_000
_PLAIN = frozenset({type(None), bool, int, float, complex, str, bytes})
_JUMPS = {*dis.hasjrel, *dis.hasjabs}
_ENDS = ("RETURN_VALUE", "RETURN_CONST", "RAISE_VARARGS", "RERAISE", "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_ABSOLUTE")
_FORMATS = ("FORMAT_VALUE", "FORMAT_SIMPLE", "CONVERT_VALUE")
_SHOWING = {"type": "type", "isinstance": "type", "print": "text", "str": "text", "repr": "text"}
_AWAITING = ("GET_AWAITABLE", "SEND", "YIELD_", "RESUME", "JUMP_BACKWARD_NO_INTERRUPT", "CLEANUP_THROW", "END_SEND")


class Read(NamedTuple):
    # The part of the value that the line reads.
    path: Path
    file: str
    line: int


def is_plain(value: object) -> bool:
    return type(value) in _PLAIN or isinstance(value, (type, ModuleType))


def parts(value: object, enters: Callable[[object], bool] = lambda _: True) -> Iterator[tuple[Path, Any]]:
    """Returns a value and the nearest objects in it, the outer ones first."""
    left: deque[tuple[Path, object]] = deque([] if is_plain(value) else [((), value)])
    seen = {id(value)}
    while left:
        path, found = left.popleft()
        is_entered = enters(found)
        yield path, found
        for key, item in islice(_items(found) if is_entered else (), max(0, _MAX_PARTS - len(seen))):
            if not is_plain(item) and id(item) not in seen:
                seen.add(id(item))
                left.append(((*path, key if type(key) in (str, int) else _HIDDEN), item))


def _items(value: Any) -> Iterable[tuple[object, object]]:
    try:
        if isinstance(value, dict):
            return dict.items(value)
        if isinstance(value, (list, tuple)):
            return enumerate(islice(value, _MAX_LIST_ITEMS))
        if isinstance(value, FunctionType):
            return [(_HIDDEN, it.cell_contents) for it in value.__closure__ or ()]
        if is_step(value):
            return [(_HIDDEN, it) for it in value._fixed.values()]
        if frames.is_of_meson(value):
            inner = [value.value] if isinstance(value, Pickle) else value._value if _is_future(value) else []
            return [(_HIDDEN, it) for it in inner]
        return [it for it in object.__getattribute__(value, "__dict__").items() if it[0][0] != "_"]
    except Exception:
        # A cell can be empty, and the classes of the user can raise anything.
        return ()


def _is_future(value: object) -> bool:
    return isinstance(value, Unknown) and is_a(value, "meson._dynamic.futures", "Future")


def _identity(value: Any) -> tuple[int, Path]:
    """Returns the address of an object. For a future, it returns that of the call, and the part of the result."""
    return (id(value._call), value._keys) if _is_future(value) else (id(value), ())


def starts_with(path: Path, start: Path) -> bool:
    return path[: len(start)] == start


class _Operation(NamedTuple):
    """An instruction, or a half of one that has two variables."""

    name: str
    value: Any
    offset: int
    line: int
    # The offset to which it can jump.
    target: int | None = None


@lru_cache(maxsize=256)
def _operations(code: CodeType) -> tuple[list[_Operation], list[int]]:
    """Returns the operations, which have the same names in all versions of Python, and their offsets."""
    found, starts, line = [], dict(dis.findlinestarts(code)), 0
    for it in dis.get_instructions(code):
        line, name, words = starts.get(it.offset) or line, it.opname, it.opname.split("_")
        if {"FAST", "DEREF", "CLOSURE", "GLOBAL"}.intersection(words) and "CLEAR" not in words:
            actions = ["LOAD" if word == "LOAD" else "STORE" for word in words if word in ("LOAD", "STORE", "DELETE")]
            names = it.argval if isinstance(it.argval, tuple) else (it.argval,)
            found += [_Operation(action, variable, it.offset, line) for action, variable in zip(actions, names)]
            continue
        if name == "LOAD_ATTR" and sys.version_info >= (3, 12) and (it.arg or 0) & 1:
            name = "LOAD_METHOD"
        elif name == "BINARY_OP" and it.argrepr == "[]":
            name = "BINARY_SUBSCR"
        elif name == "LOAD_SMALL_INT":
            name = "LOAD_CONST"
        if name != "EXTENDED_ARG":
            found.append(_Operation(name, it.argval, it.offset, line, it.argval if it.opcode in _JUMPS else None))
    return found, [it.offset for it in found]


def _access(operations: list[_Operation], at: int) -> tuple[Path, str]:
    """Returns the path in code like `state["a"].b`. The action is `read`, `write`, or `item` for a computed key."""
    path: list[object] = []
    while True:
        first, second = [*operations[at + 1 : at + 3], *[_Operation("", None, 0, 0)] * 2][:2]
        is_key = first.name == "LOAD_CONST" and type(first.value) in (str, int)
        if first.name == "LOAD_ATTR" or (is_key and second.name == "BINARY_SUBSCR"):
            path.append(first.value)
            at += 1 + is_key
        elif first.name == "STORE_ATTR" or (is_key and second.name == "STORE_SUBSCR"):
            return (*path, first.value), "write"
        elif (first.name, first.value, second.name) == ("LOAD_METHOD", "get", "LOAD_CONST"):
            return (*path, second.value) if type(second.value) in (str, int) else tuple(path), "read"
        else:
            actions = {"BINARY_SUBSCR": "item", "STORE_SUBSCR": "write"} if first.name == "LOAD" else {}
            return tuple(path), actions.get(second.name, "read")


def _is_simple(operation: _Operation) -> bool:
    return operation.name in ("LOAD", "LOAD_CONST", "PUSH_NULL", "PRECALL")


def _shown(operations: list[_Operation], at: int) -> str:
    """Returns `type` or `text` if the code takes only that of a loaded value, as in `type(it)` and `print(it)`."""
    if operations[at + 1].name in _FORMATS:
        return "text"
    end = next((it for it in range(at, len(operations)) if not _is_simple(operations[it])), at)
    if operations[end].name not in ("CALL", "CALL_FUNCTION"):
        return ""
    loads = [it for it in takewhile(_is_simple, reversed(operations[:end])) if it.name.startswith("LOAD")]
    callee = loads[operations[end].value] if operations[end].value < len(loads) else None
    is_argument = any(it is operations[at] for it in loads[: operations[end].value])
    return _SHOWING.get(callee.value, "") if callee and callee.name == "LOAD" and is_argument else ""


def _after(code: CodeType, offset: int, ends: Callable[[int], bool]) -> Iterator[int]:
    """Returns the numbers of the operations that can follow an instruction, without those behind an end."""
    operations, offsets = _operations(code)
    start = bisect_right(offsets, offset) - 1
    left, seen = deque([start]), set[int]()
    while left and len(seen) < _MAX_OPERATIONS:
        at = left.popleft()
        following = [] if operations[at].name.startswith(_ENDS) else [at + 1]
        if (target := operations[at].target) is not None:
            following.append(bisect_right(offsets, target - 1))
        for number in following:
            if number not in seen and number < len(operations):
                seen.add(number)
                if not ends(number):
                    left.append(number)
                    yield number


@lru_cache(maxsize=1024)
def _names(code: CodeType) -> list[str]:
    return sorted({it.value for it in _operations(code)[0] if it.name == "LOAD"})


@lru_cache(maxsize=4096)
def _reads(code: CodeType, offset: int, variable: str, path: Path) -> list[tuple[Path, int]]:
    """Returns the parts that later code reads of the object at a path in a variable, each with its first line."""
    operations = _operations(code)[0]

    def is_replaced(at: int) -> bool:
        if operations[at].name not in ("LOAD", "STORE") or operations[at].value != variable:
            return False
        if operations[at].name == "STORE":
            return True
        written, action = _access(operations, at)
        return action == "write" and bool(path) and starts_with(path, written)

    found: dict[Path, int] = {}
    for at in _after(code, offset, is_replaced):
        if operations[at].name == "LOAD" and operations[at].value == variable:
            read, action = _access(operations, at)
            shown = "type" if read[:1] == ("__class__",) else _shown(operations, at)
            if shown == "type":
                continue
            read = (TEXT,) if shown and not path else read
            # The next pass of a loop over `models[name]` has another key.
            is_other_item = action == "item" and len(read) < len(path) and operations[at].offset < offset
            if action != "write" and not is_other_item and (starts_with(path, read) or starts_with(read, path)):
                found.setdefault(read[len(path) :], operations[at].line)
                if () in found:
                    break
    return [*found.items()]


@lru_cache(maxsize=4096)
def _use_of_result(code: CodeType, offset: int) -> str:
    """Returns what a function does with the result of a call: `drop`, `return` or `use`."""
    operations, offsets = _operations(code)
    is_awaited = False
    for it in operations[bisect_right(offsets, offset) :]:
        is_unread = it.name == "STORE" and it.value in code.co_varnames and it.value not in _names(code)
        if it.name == "POP_TOP" or (is_unread and "locals" not in code.co_names):
            return "drop"
        is_awaited = is_awaited or it.name == "GET_AWAITABLE"
        if not (is_awaited and (it.name.startswith(_AWAITING) or (it.name, it.value) == ("LOAD_CONST", None))):
            return "return" if it.name == "RETURN_VALUE" and not code.co_flags & CO_COROUTINE else "use"
    return "use"


class Position:
    """The running functions of a workflow, with their next instructions and their variables."""

    def __init__(self, workflow: CodeType | None, main: Any = None) -> None:
        """`main` is the coroutine of an async workflow, which is not on the stack of its other tasks."""
        stack: list[FrameType] = []
        frame: FrameType | None = sys._getframe(1)
        while frame and not (stack and stack[-1].f_code is workflow):
            stack.append(frame)
            frame = frame.f_back
        if stack[-1].f_code is not workflow:
            ends = [at for at, it in enumerate(stack) if it.f_globals.get("__name__") == "asyncio.events"]
            del stack[ends[0] if ends else 0 :]
            while waiting := getattr(main, "cr_frame", None):
                stack.append(waiting)
                main = main.cr_await
        self._functions = [(it.f_code, it.f_lasti, _variables(it)) for it in stack if frames.is_of_user(it.f_globals)]
        # A library between two functions, like an optimizer, may use a returned value.
        callers = dropwhile(lambda it: it.f_code.co_filename.startswith(PACKAGE), stack)
        self._direct = len([*takewhile(lambda it: frames.is_of_user(it.f_globals), callers)])

    def drops_result(self) -> bool:
        """Returns whether no code can use the result of the current call."""
        uses = (_use_of_result(code, offset) for code, offset, _ in self._functions[: self._direct])
        return next((it for it in uses if it != "return"), "use") == "drop"

    def reads(self, value: object) -> Iterator[Read]:
        """Returns the later reads of a value and of its parts. The flow of a graph has those of placeholders."""
        for path, part in parts(value):
            if _is_future(part) or not isinstance(part, (Unknown, FunctionType)):
                address, keys = _identity(part)
                for code, offset, name, place, own in self._holders.get(address, ()):
                    if starts_with(keys, own) or starts_with(own, keys):
                        for below, line in _reads(code, offset, name, (*place, *keys[len(own) :])):
                            yield Read((*path, *own[len(keys) :], *below), code.co_filename, line)

    @cached_property
    def _holders(self) -> dict[int, list[tuple[CodeType, int, str, Path, Path]]]:
        """Returns for each identity the instructions, variables and paths from which code can reach it."""
        found: dict[int, list[tuple[CodeType, int, str, Path, Path]]] = {}
        for code, offset, variables in self._functions:
            for name, held in variables:
                for place, part in parts(held):
                    address, own = _identity(part)
                    found.setdefault(address, []).append((code, offset, name, place, own))
        return found


def _variables(frame: FrameType) -> list[tuple[str, object]]:
    # Before Python 3.13, a look at the variables changes the dict that `locals()` has returned.
    if sys.version_info < (3, 13) and {"locals", "vars"}.intersection(frame.f_code.co_names):
        return []
    own = frame.f_locals
    found = [(name, own[name] if name in own else frame.f_globals.get(name)) for name in _names(frame.f_code)]
    return [(name, it) for name, it in found if not is_plain(it)]
