"""Calls the function of a step. Agents and `local()` both use this, so that they give the same results."""

from __future__ import annotations

import sys
from types import CodeType, FunctionType, ModuleType

from .. import MesonError
from .._values.encoding import decode
from .._values.forms import OBJECT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

# CO_VARARGS and CO_VARKEYWORDS in the module `inspect`, which is slow to import.
_TAKES_MORE, _TAKES_KEYWORDS = 0x04, 0x08
# CO_COROUTINE and CO_ASYNC_GENERATOR.
_ASYNC = 0x80 | 0x200
# The result of a function that has called `sys.exit(0)`.
_EXITED = object()
# The variable with the arguments that the workflow uses after the step.
USED_AGAIN = "MESON_RUNTIME_USED_AGAIN"


def unwrapped(function: Any) -> list[Any]:
    """Returns a function and those that its decorators have wrapped, the innermost last."""
    chain = [function]
    while hasattr(chain[-1], "__wrapped__") and len(chain) < 100:
        chain.append(chain[-1].__wrapped__)
    return chain


def defer_annotations(function: Any) -> None:
    """Turns annotations into texts if Python 3.14 cannot evaluate them, as with imports for type checkers only."""
    if sys.version_info >= (3, 14):
        for it in unwrapped(function):
            try:
                getattr(it, "__annotations__", None)
            except NameError:
                from annotationlib import Format, get_annotations

                getattr(it, "__func__", it).__annotations__ = get_annotations(it, format=Format.STRING)


def is_step(value: object) -> bool:
    return isinstance(value, getattr(sys.modules.get("meson._graph.steps"), "Step", ()))


class Function:
    """A function of the user. `CallOption` in crates/core/src/definition/command.rs describes the options."""

    def __init__(self, name: str, found: Any, options: dict[str, Any]) -> None:
        defer_annotations(found)
        self.name = name
        self._options = options
        step = next(filter(is_step, unwrapped(found)), None)
        self._function = step.__wrapped__ if step and (step is found or options.get("inner")) else found
        self._returns_value: bool = options.get("value", step is not None and step.returns_value)
        self._keeps_tables = step is not None or "value" in options
        self.is_exact: bool = options.get("exact", False)
        self.is_packed: bool = options.get("packed", False)
        self._inner = self._function if options.get("outer") else unwrapped(found)[-1]
        self.code: CodeType | None = getattr(unwrapped(found)[-1], "__code__", None)
        # The names of the arguments, those with a default, and the names of `*args` and `**kwargs`.
        self.arguments: list[str] = []
        self.optional: dict[str, object] = {}
        self.stars = ["", ""]
        # The numbers of arguments that must and that can be passed by position.
        self._only_positional = self._positional = 0
        if isinstance(self._inner, FunctionType):
            self._read_code(self._inner)
        else:
            self._read_signature(self._inner)

    def _read_code(self, function: FunctionType) -> None:
        code = function.__code__
        named = code.co_argcount + code.co_kwonlyargcount
        self.arguments = list(code.co_varnames[:named])
        defaults = zip(reversed(self.arguments[: code.co_argcount]), reversed(function.__defaults__ or ()))
        self.optional = {**dict(defaults), **(function.__kwdefaults__ or {})}
        stars = iter(code.co_varnames[named:])
        self.stars = [next(stars) if code.co_flags & flag else "" for flag in (_TAKES_MORE, _TAKES_KEYWORDS)]
        self._only_positional, self._positional = code.co_posonlyargcount, code.co_argcount

    def _read_signature(self, function: Any) -> None:
        import inspect

        for name, parameter in inspect.signature(function, follow_wrapped=False).parameters.items():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                self.stars[parameter.kind is parameter.VAR_KEYWORD] = name
                continue
            self.arguments.append(name)
            self._only_positional += parameter.kind is parameter.POSITIONAL_ONLY
            self._positional += parameter.kind is not parameter.KEYWORD_ONLY
            if parameter.default is not parameter.empty:
                self.optional[name] = parameter.default

    def read(self, given: dict[str, Any]) -> tuple[list[object], dict[str, object]]:
        """Returns the arguments of the call for their JSON."""
        named = {}
        for name, value in given.items():
            if value == {OBJECT: {"type": "default"}}:
                continue
            try:
                named[name] = decode(value, self._table(name))
            except MesonError as error:
                raise MesonError(f"does not get the argument `{name}`: {error}") from None
        more, keywords = named.pop(self.stars[0], []), named.pop(self.stars[1], {})
        count = self._positional if more else max(self._only_positional, self._options.get("positional", 0))
        first = [named.pop(name) if name in named else self.optional[name] for name in self.arguments[:count]]
        return [*first, *more], {**named, **keywords}

    def _table(self, argument: str) -> str:
        """Returns the library in the annotation of an argument, like `polars` for `list[pl.DataFrame]`."""
        annotation = getattr(self._inner, "__annotations__", {}).get(argument)
        if isinstance(annotation, str):
            # The name of the module in the file, like `pl`.
            alias = annotation.rpartition("[")[2].rstrip("]").partition(".")[0]
            annotation = getattr(self._inner, "__globals__", {}).get(alias)
        inner = (getattr(annotation, "__args__", None) or [annotation])[0]
        module = inner.__name__ if isinstance(inner, ModuleType) else str(getattr(inner, "__module__", ""))
        library = module.partition(".")[0]
        return library if library in ("pandas", "polars", "pyarrow") or self._keeps_tables else "imported"

    def call(self, positional: list[object], named: dict[str, object], keeps_loop: bool = True) -> object:
        """Runs the function to its end, also if it has `async` or `yield`. `keeps_loop`: further calls may follow."""
        try:
            return completed(self._function(*positional, **named), keeps_loop)
        except SystemExit as exit:
            if exit.code not in (None, 0):
                raise
            return _EXITED

    async def call_in_task(self, positional: list[object], named: dict[str, object]) -> object:
        try:
            return await finished(self._function(*positional, **named))
        except SystemExit as exit:
            if exit.code not in (None, 0):
                raise
            return _EXITED

    def watch(
        self, given: dict[str, Any], positional: list[object], named: dict[str, object], used_again: str
    ) -> Callable[[object], str]:
        """Returns a function that takes the result of the call, and returns a warning about its changed arguments.

        That function raises `LostChangeError` if the step must fail. `used_again` is the value of `USED_AGAIN`.
        """
        if not used_again or not {list, dict} & set(map(type, given.values())):
            return lambda _: ""
        from .mutation import watch_arguments

        arguments = {**dict(zip(self.arguments[: self._positional], positional)), **named}
        arguments.update(zip(self.stars, [positional[self._positional :], named]))
        check = watch_arguments(self.name, self.code, given, arguments, used_again)
        return lambda result: check(result, self._returns_value and result is None)

    def outputs(self, result: Any, declared: list[str], is_written: Callable[[str], bool]) -> dict[str, object]:
        """Returns the outputs in a result. `is_written` tells whether the function has written one itself."""
        if not declared:
            return {}
        if result is _EXITED:
            if all(map(is_written, declared)):
                return {}
            result = None
        parts = self._options.get("parts")
        if parts and hasattr(result, "__len__") and len(result) != parts:
            raise MesonError(f"returned {len(result)} values, but the workflow unpacks {parts}")
        if self._options.get("joined") and isinstance(result, tuple):
            raise MesonError(
                'returned a tuple, whose parts concat would mix; name them with outputs=["a", "b"] and join each one, '
                "or return a list of items"
            )
        if self._returns_value:
            return dict.fromkeys(declared, result)
        if len(declared) == 1 and not (isinstance(result, dict) and declared[0] in result):
            result = {} if result is None else {declared[0]: result}
        elif result is None:
            result = {}
        elif isinstance(result, tuple) and len(result) == len(declared):
            fields = getattr(result, "_fields", ())
            result = dict(zip(fields if {*fields} == {*declared} else declared, result))
        elif not isinstance(result, dict):
            names = ", ".join(f'"{name}": …' for name in declared)
            raise MesonError(f"must return a dict, because the step has several outputs; write return {{{names}}}")
        missing = [name for name in declared if name not in result and not is_written(name)]
        if missing:
            found = f"only {', '.join(map(str, result))}" if result else "nothing"
            names = ", ".join(f'"{name}": …' for name in missing)
            raise MesonError(f"returned {found}, but the step has the output `{missing[0]}`; write return {{{names}}}")
        return {name: result[name] for name in declared if name in result}


def is_async(function: Any) -> bool:
    """Returns whether a function, or one that it wraps, has `async def`."""
    layers = [getattr(it, "func", it) if type(it).__name__ == "partial" else it for it in unwrapped(function)]
    return any(getattr(getattr(it, "__code__", None), "co_flags", 0) & _ASYNC for it in layers)


def is_pending(result: object) -> bool:
    return type(result).__name__ in ("coroutine", "async_generator")


async def finished(result: Any) -> Any:
    if not is_pending(result):
        return completed(result)
    return [item async for item in result] if hasattr(result, "__aiter__") else await result


def completed(result: Any, keeps_loop: bool = False) -> Any:
    """Returns the value of a coroutine, the items of a generator, or any other result as it is."""
    if is_pending(result) and keeps_loop:
        from . import event_loop

        result = event_loop.run(finished(result))
    elif is_pending(result):
        import asyncio

        result = asyncio.run(finished(result))
    return list(result) if type(result).__name__ == "generator" else result
