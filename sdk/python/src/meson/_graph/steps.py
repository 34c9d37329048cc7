"""`@step`: a function that runs as a step of a workflow.

Each step process imports this module with the user's file, so it imports other modules only when a workflow needs them.
"""

from __future__ import annotations

import os
import sys

from .. import MesonError
from .._runtime.context import caller, open_flow, plain_calls

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Mapping
    from typing import Any, Generic, Literal, TypeVar, overload

    from typing_extensions import ParamSpec, Self, Unpack

    from . import options
    from .._dynamic.futures import Future
    from .._schema import PackageFormat
    from .cache_keys import CacheKey
    from .hints import AsyncStep, Decorator, Results

    Arguments = ParamSpec("Arguments")
    Result = TypeVar("Result")

else:
    Arguments = Result = None

    class Generic:
        """Replaces `typing.Generic`, which is slow to import."""

        def __class_getitem__(cls, parameters):
            return cls

    def overload(function):
        return function


# `map` has an argument with the name `zip`.
pairs = zip
# The output of a step that does not name its outputs.
RESULT = "result"
# The thousandths of a core for an async step without `resources`, which mostly waits.
WAITING_CPUS = 10


class Step(Generic[Arguments, Result]):
    """A function with `@step`. In a workflow, a call adds a step. Anywhere else, it is the plain function."""

    # The fields of the step in a definition.
    fields: dict[str, Any]
    files: list[str]
    # `requirements` or `lock`, and the path of the file.
    packages: tuple[PackageFormat, str] | None
    # Whether later runs can reuse its result.
    cached: bool | CacheKey
    outputs: tuple[str, ...]

    def __init__(
        self,
        function: Callable[Arguments, Result],
        given: dict[str, Any],
        fixed: dict[str, object],
        homes: tuple[dict[str, Any], ...] = (),
        awaited: tuple[object, ...] = (),
    ) -> None:
        # `meson.call` and `inspect` find the function here.
        self.__wrapped__ = function
        # `functools.partial` has its function in `func`.
        named: Any = getattr(function, "func", function)
        self.__name__: str = getattr(named, "__name__", type(named).__name__)
        self.__qualname__: str = getattr(named, "__qualname__", self.__name__)
        self.__doc__ = named.__doc__
        self.__module__ = getattr(named, "__module__", None) or ""
        # The global names of the modules that were running when it was made. One of them may be its own name.
        self.homes = homes
        self.awaited = awaited
        self._given = given
        self._fixed = fixed
        # Whether the result is a single value, also if it is None or a dict.
        self.returns_value = not given.get("outputs") and not given.get("produces")
        # An agent only calls the function.
        if "MESON_VALUES" not in os.environ:
            self._describe()

    def _describe(self) -> None:
        """Reads the arguments of `@step`."""
        from .._runtime.functions import defer_annotations, is_async
        from .options import step_fields

        defer_annotations(self.__wrapped__)
        self.fields = step_fields(self._given)
        if not self._given.get("resources") and not self._given.get("gang") and is_async(self.__wrapped__):
            self.fields["resources"] = {**self.fields["resources"], "cpus": WAITING_CPUS}
        self.files = self.fields.pop("files", [])
        self.packages = self.fields.pop("packages", None)
        self.cached = self.fields.pop("cache", False)
        self.fields.pop("name", None)
        named = [*self.fields.get("outputs", ()), *(artifact["name"] for artifact in self.fields.get("produces", ()))]
        if not named and getattr(self.__wrapped__, "__annotations__", {}).get("return", RESULT) not in (None, "None"):
            named = self.fields["outputs"] = [RESULT]
        self.outputs = tuple(named)

    def defaults(self) -> dict[str, object]:
        """Returns the arguments with a default."""
        import inspect

        parameters = inspect.signature(self.__wrapped__).parameters.values()
        return {it.name: it.default for it in parameters if it.default is not it.empty}

    @property
    def name(self) -> str:
        """The name in `@step`, or that of the function. A function without a name of its own gets its global name."""
        if self._given.get("name"):
            return str(self._given["name"])
        from .._shipping.targets import locate

        target = locate(self) if "<" in self.__qualname__ else None
        return target.name if target else self.__name__

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(f"a step has no attribute {name!r}")
        if name not in Step.__annotations__:
            # Such as `cache_clear` of a decorator.
            return getattr(self.__wrapped__, name)
        self._describe()
        return self.__dict__[name]

    def __reduce__(self) -> Any:
        """Lets a process pool find the step by its name, like a function."""
        if getattr(sys.modules.get(self.__module__), self.__qualname__, None) is self:
            return self.__qualname__
        from .._shipping.targets import locate

        target = locate(self)
        if target is None or not isinstance(target.value, Step):
            return Step, (self.__wrapped__, self._given, self._fixed)
        return _with_arguments, (target.names["__name__"], target.name, self._fixed)

    def __repr__(self) -> str:
        return f"<step {self.name}>"

    @overload
    def __call__(self, *positional: Arguments.args, **named: Arguments.kwargs) -> Result: ...
    @overload
    def __call__(self, futures: list[Future[Any]] | dict[Any, Future[Any]], /, *positional: Any, **named: Any) -> Result: ...
    def __call__(self, *positional: Any, **named: Any) -> Result:
        if running := caller():
            return running.call(self, positional, named)  # type: ignore[no-any-return]
        flow = open_flow()
        if flow is None:
            if "MESON_VALUES" in os.environ:
                self._check_options()
            plain_calls.append({})
            try:
                return self.__wrapped__(*positional, **{**self._fixed, **named})
            finally:
                plain_calls.pop()
        from .options import missing_defaults
        from .placeholders import Placeholder

        missing = missing_defaults(flow.recording().defaults, self._given)
        call = flow.Call(self.with_options(**missing) if missing else self, *self._bind(positional, {**self._fixed, **named}))
        call.has_shared_files = "files" in missing
        flow.add(call)
        return Placeholder(call)  # type: ignore[return-value]

    def _check_options(self) -> None:
        """Checks a call by another step, which is a plain call. It fails without its variables."""
        if os.environ.get("MESON_STEP", "").startswith(self._given.get("name") or self.__name__):
            return
        remedy = "call it from a function with @workflow(dynamic=True)"
        for name, value in (self._given.get("env") or {}).items():
            is_constant = type(value) in (str, int) and "${{" not in str(value)
            if name not in os.environ or (is_constant and os.environ[name] != str(value)):
                problem = f"it would run inside of this step, without its variable {name}"
                raise _wrong_call(f"{self.__name__}()", f"{problem}; give this step the same `env`, or {remedy}")
        if lost := [name for name in ("resources", "gang", "image") if self._given.get(name)]:
            import warnings

            warnings.warn(f"{self.__name__}() runs inside of this step, without its own `{lost[0]}`; {remedy}", stacklevel=3)

    def start(self, /, *positional: Any, **named: Any) -> Future[Result]:
        """Starts the step in a dynamic workflow, and returns a future. Read it with `result()`, or pass it to a step."""
        running = caller()
        if running is None:
            raise _wrong_call(f"{self.__name__}.start()", "it needs a function with @workflow(dynamic=True)")
        return running.start(self, positional, named)

    def map(
        self,
        *positional: object,
        max_parallel: int | None = None,
        max_failures: float | str = 0.0,
        zip: bool = False,
        **named: object,
    ) -> Results[Result]:
        """Runs the step once for each item of a list, or for each combination of several lists.

        `fit.map(regions, depth=[2, 4, 8])` returns a list with the results. A failed iteration has the result None.

        Args:
            max_parallel: The number of iterations that run at the same time.
            max_failures: The share of iterations that may fail, like 0.1 or "10%".
            zip: Runs the step for the first items of all lists, then for the second ones, and so on.
        """
        if running := caller():
            return running.call(self.map, positional, dict(named, max_parallel=max_parallel, max_failures=max_failures, zip=zip))  # type: ignore[no-any-return]
        items = self._names(positional, named)
        flow = open_flow()
        if flow is None:
            from .._values.loops import combinations

            return [self(**dict(pairs(items, values))) for values in combinations([*items.values()], zip)]  # type: ignore[call-overload, return-value]
        with flow.for_each(max_parallel=max_parallel, max_failures=max_failures, zip=zip, **items) as variables:
            return self(**dict(pairs(items, variables if len(items) > 1 else [variables])))  # type: ignore[call-overload, no-any-return]

    def search(
        self,
        space: Mapping[str, object],
        *,
        minimize: str | None = None,
        maximize: str | None = None,
        trials: int = 20,
        sampler: Literal["quasi-random", "random"] = "quasi-random",
        seed: int = 0,
        first_rung: int = 1,
        reduction: int = 3,
        max_parallel: int | None = None,
        max_failures: float | str = 0.0,
        without_checkpoints: bool = False,
    ) -> Any:
        """Runs the step for several points of a space, and stops bad trials at their checkpoints.

        `best = train.search({"rate": meson.log_uniform(1e-4, 1), "layers": [1, 2]}, minimize="loss")` has the outputs of
        the best trial, like `best.result`, and its `params`, `score` and `trial`. `best.scores` has all scores.

        Args:
            space: For each argument a range, a list to choose from, or the result of a step with a value for each trial.
            minimize: The metric with the score, if lower is better. Otherwise use `maximize`.
            first_rung: The number of epochs after which trials are compared first. With 0, none stops early.
            reduction: One of this many trials continues, until it has this many times the epochs.
            without_checkpoints: For trials that never save: each logged step is an epoch, and a stop is final.
        """
        options = {name: value for name, value in locals().items() if name not in ("self", "space")}
        if running := caller():
            return running.call(self.search, (space,), options)
        flow = open_flow()
        if flow is None:
            problem = "it needs a workflow; call it in a function with @workflow, and run that with local()"
            raise _wrong_call(f"{self.__name__}.search()", problem)
        return flow.recording().search(self, space, options)

    def partial(self, **named: object) -> Step[..., Result]:
        """Returns the step with some of its arguments, for example to pass the same value to each iteration of `map`."""
        return Step(self.__wrapped__, self._given, {**self._fixed, **named}, self.homes, self.awaited)

    def after(self, *futures: Future[Any]) -> Self:
        """Returns the step with futures that must succeed first, without their values: `report.after(saved).start()`."""
        if caller() is None:
            raise _wrong_call(f"{self.__name__}.after()", "it needs a function with @workflow(dynamic=True)")
        return type(self)(self.__wrapped__, self._given, self._fixed, self.homes, (*self.awaited, *futures))

    def with_options(self, **given: Unpack[options.StepOptions]) -> Self:
        """Returns the step with other arguments of `@step`: `fit.with_options(name="fit_all", retries=5)(table)`."""
        return type(self)(self.__wrapped__, {**self._given, **given}, self._fixed, self.homes, self.awaited)

    def _bind(self, positional: tuple[object, ...], named: dict[str, object]) -> tuple[dict[str, object], dict[str, Any]]:
        """Returns the arguments of a call by name, and the options for `Function`."""
        import inspect

        is_decorated = hasattr(self.__wrapped__, "__wrapped__")
        options: dict[str, Any] = {}
        try:
            bound = inspect.signature(self.__wrapped__).bind(*positional, **named)
        except TypeError as error:
            bound, options = self._bind_outer(positional, named, error), {"outer": True}
        except ValueError:
            raise _wrong_call(f"{self.__name__}()", "its arguments are unknown; call it in a function of your own") from None
        kinds = [parameter.kind for parameter in bound.signature.parameters.values()]
        if inspect.Parameter.VAR_POSITIONAL in kinds or inspect.Parameter.VAR_KEYWORD in kinds:
            options["packed"] = True
        elif is_decorated and positional:
            options["positional"] = len(positional)
        return dict(bound.arguments), options

    def _bind_outer(self, positional: tuple[object, ...], named: dict[str, object], error: TypeError) -> Any:
        """Uses the arguments of a decorator, which may add some to the call."""
        import inspect

        try:
            if hasattr(self.__wrapped__, "__wrapped__") and "missing" in str(error):
                return inspect.signature(self.__wrapped__, follow_wrapped=False).bind(*positional, **named)
        except (TypeError, ValueError):
            pass
        if next(iter(inspect.signature(self.__wrapped__).parameters), "") == "self":
            remedy = "write a function with @step that takes the object, and calls its method"
            raise _wrong_call(f"{self.__qualname__}()", f"a method cannot be a step; {remedy}") from None
        raise _wrong_call(f"{self.__name__}()", str(error)) from None

    def _names(self, positional: tuple[object, ...], named: dict[str, object]) -> dict[str, object]:
        """Returns the given arguments by name. Others can be missing."""
        import inspect

        try:
            return self._flat(inspect.signature(self.__wrapped__).bind_partial(*positional, **named))
        except TypeError as error:
            raise _wrong_call(f"{self.__name__}.map()", str(error)) from None

    def _flat(self, bound: Any) -> dict[str, object]:
        arguments: dict[str, object] = {}
        for name, value in bound.arguments.items():
            kind = bound.signature.parameters[name].kind
            if kind is kind.VAR_POSITIONAL:
                raise _wrong_call(f"{self.__name__}.map()", f"the lists for *{name} have no names; use for_each()")
            arguments.update(value if kind is kind.VAR_KEYWORD else {name: value})
        return arguments


def _with_arguments(module: str, name: str, fixed: dict[str, object]) -> Any:
    from importlib import import_module

    return getattr(import_module(module), name).partial(**fixed)


def _wrong_call(call: str, problem: str) -> MesonError:
    from .placeholders import user_line

    return MesonError(f"cannot call {call}{user_line()}: {problem}")


@overload
def step(function: Callable[Arguments, Coroutine[Any, Any, Result]], /) -> AsyncStep[Arguments, Result]: ...
@overload
def step(function: Callable[Arguments, Result], /) -> Step[Arguments, Result]: ...
@overload
def step(**given: Unpack[options.StepOptions]) -> Decorator: ...
def step(function: Any = None, /, **given: Any) -> Any:
    """Makes a function a step of workflows.

        @step(resources={"cpus": 2, "mem": "4g"}, retries=5)
        def fit(part: str, depth: int = 3) -> float: ...

    The arguments have the names and meanings of the workflow language: docs/reference/language.md#arguments-of-every-step
    """
    if function is None:
        return lambda function: step(function, **given)
    if isinstance(function, Step):
        return function.with_options(**given)
    if not callable(function) or isinstance(function, type):
        raise MesonError(f"cannot make a step of {function!r}: it is not a function; write @step above a `def`")
    homes: list[dict[str, Any]] = []
    frame = sys._getframe(1)
    while frame.f_back and frame.f_code.co_name != "<module>" and len(homes) < 8:
        homes.append(frame.f_globals)
        frame = frame.f_back
    return Step(function, given, {}, (frame.f_globals, *homes))
