"""The flow of a workflow: the parts that a workflow function creates, and the blocks `parallel`, `for_each`, `when` and so on.

Steps run in the order of their calls. Blocks say everything else. In `parallel()`, a step waits only for what it uses:

    with parallel():
        model = fit(rows)
        plot(rows)
        publish(model)
"""

from __future__ import annotations

import math
import sys
from contextvars import ContextVar
from typing import NamedTuple

from .. import MesonError
from .._runtime import PACKAGE
from . import returns
from .._values import typed
from .placeholders import (
    KEYWORDS,
    Computed,
    Place,
    Placeholder,
    Source,
    Text,
    clock,
    keys_of,
    placeholders_in,
    refusal,
    source_of,
    user_line,
)
from .._runtime import context
from .._values.uploads import Uploads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from typing import Any, Literal, Union

    from .branches import Branches
    from .carry import Variables
    from .checks.watch import Watch
    from .steps import Step
    from .._entry.workflows import Workflow

    # A part of the flow.
    Part = Union["Call", "Block"]


class Parameter(Source):
    """A parameter of the workflow."""

    def __init__(self, name: str, kind: str, is_null: bool) -> None:
        super().__init__(name, f"the parameter `{name}`")
        # As in a definition: `string`, `int`, `float`, `bool`, `list` or `any`.
        self.kind = kind
        # Whether it is None if the user does not set it.
        self.is_null = is_null
        # Its given value or its default, if it has one.
        self.values: list[Any] = []
        self.is_given = False
        self.annotation: type | None = None

    def expression(self) -> str:
        return f"params.{self.name}"


class LoopVariable(Source):
    """A variable of a `for_each`, with another value in each iteration."""

    def __init__(self, name: str, values: object) -> None:
        super().__init__(name, f"the loop variable `{name}`")
        # Empty: they are unknown before the run.
        self.values = list(values) if isinstance(values, (list, tuple, range)) else []


class Round(Source):
    """The number of the round of a `repeat`."""


class Unclear(Source):
    """A variable whose value depends on a branch or a round, and that no step has as its result."""

    def __init__(self, name: str, cause: str, remedy: str) -> None:
        super().__init__(name, f"`{name}`, which depends on {cause},")
        self.remedy = remedy


class Call(Source):
    """A call of a step in a workflow function."""

    def __init__(self, step: Step[Any, Any], given: dict[str, object], options: dict[str, Any] | None = None) -> None:
        super().__init__(step.name, f"the result of {step.__name__}()")
        self.step = step
        # The line of the user.
        self.place = user_line()
        # The arguments as the user has passed them, and as JSON with placeholders.
        self.given = given
        code = recording().uploads.code if given else []
        known = len(code)
        self.arguments = {name: encode(name, value, _gets_text(step)) for name, value in given.items()}
        # The classes and functions in these arguments.
        self.code = code[known:]
        # The fields of the step in a definition. Their texts can have placeholders.
        self.fields = dict(step.fields)
        # For `Function`.
        self.options = options or {}
        self.is_program = "kind" in step.fields
        self.is_external = False
        # Whether the `files` of the step are a default of its workflow.
        self.has_shared_files = False
        # The variable of the workflow, if this step chooses its value after a `when`.
        self.variable = ""
        # Whether the step only passes an input on. See `returned`.
        self.is_passing = False
        # Returns the outputs of a program for its inputs, in `local()`.
        self.run_locally: Callable[[dict[str, Any], Uploads], dict[str, Any]] | None = None
        # The same for the function of a dynamic workflow. It gets the `World` of the local run.
        self.run_dynamic: Callable[[dict[str, Any], Any], dict[str, Any]] | None = None
        # The workflow that the step runs.
        self.workflow: Recorded | None = None
        # The step of the trials, if this step returns the best one.
        self.best_of: Call | None = None
        self.outputs: tuple[str, ...] = step.outputs
        # The parts of arguments that the workflow uses after this step, and its own reads. See `checks.used_again`.
        self.used_again: dict[tuple[str, tuple[Any, ...], str], str] = {}
        self.later_reads: list[tuple[str, tuple[Any, ...], int]] = []
        self.is_result_used = True
        self._loops = _loops()
        # The blocks around it.
        self.blocks = list(_flow())

    def is_plain_result(self) -> bool:
        """Returns whether its placeholder stands for what a function returns."""
        return not self.is_program and self.step.returns_value and not self.ended_loops()

    def field_names(self) -> tuple[str, ...]:
        if self.workflow and self.workflow.workflow.is_dynamic and not self.ended_loops():
            return returns.field_names(self.workflow.workflow.__wrapped__)
        return returns.field_names(self.step.__wrapped__) if self.is_plain_result() else ()

    def ended_loops(self) -> list[ForEach]:
        """Returns the loops around the call that have ended. Each makes its value a list of results."""
        return [loop for loop in self._loops if loop not in _loops()]

    def unpack(self, parts: int) -> None:
        ended = self.ended_loops()
        if not ended:
            self.options["parts"] = parts
        elif ended[0].length() != parts:
            raise MesonError(
                f"cannot assign {parts} variables from {self.description}{user_line()}: it is a list with an item for "
                'each iteration; write results[0] for one of them, or name the parts with @step(outputs=["a", "b"])'
            )


class Recorded(NamedTuple):
    """A workflow after the call of its function."""

    workflow: Workflow
    # Its parameters, with their fields in a definition. Defaults have the paths of their files.
    parameters: list[tuple[Parameter, dict[str, Any]]]
    flow: Block
    # The last step, which has the value that the function has returned.
    result: Call | None


class Carried(Source):
    """A variable of a `repeat`. Its arguments are `first`, and `next` for the following round."""

    def __init__(self, name: str, first: object) -> None:
        super().__init__(name, f"the carried value `{name}`")
        self.given = {"first": first}
        self.arguments: dict[str, Any] = {}


def _gets_text(step: Step[Any, Any]) -> bool:
    """Returns whether a step is a program that does not pass its arguments on to Python functions."""
    kind = step.fields.get("kind")
    return bool(kind) and "workflow" not in kind and "passing" not in kind.get("command", ())


def encode(name: str, value: object, is_for_program: bool = False) -> Any:
    """Returns a value of the workflow function as JSON with placeholders."""
    if isinstance(value, Text):
        raise MesonError(f"cannot pass meson.text() to a function{user_line()}; pass its parts, and join them there")
    if isinstance(value, Placeholder):
        return value
    return recording().uploads.encode(name, value, user_line(), is_for_program=is_for_program)


class Block:
    """A part of the flow that contains other parts. The base class runs them in order."""

    def __init__(self) -> None:
        self.parts: list[Part] = []
        self.place = user_line()
        self._is_used = False

    def __enter__(self) -> Any:
        flow = _flow()
        if self._is_used:
            raise MesonError("this block is already in the flow; write a new one each time: `with sequence():`")
        self._is_used = True
        _check_known(self.uses(), flow)
        flow[-1].parts.append(self)
        flow.append(self)
        return None

    def uses(self) -> object:
        """Returns the values that must be known before the block starts."""
        return None

    def __exit__(self, *error: Any) -> None:
        _, raised, trace = error
        _flow().pop()
        # The error of a wrong call of Meson already has its remedy.
        if isinstance(raised, (Exception, SystemExit)) and not isinstance(raised, MesonError) and self.is_dependent():
            file = trace.tb_frame.f_code.co_filename
            if not file.startswith(PACKAGE):
                raise refusal(
                    f"cannot leave the block with {raised!r}{Place.of(file, trace.tb_lineno)}: it is raised before the "
                    "run, however often the block runs; raise it in a step"
                ) from raised

    def is_dependent(self) -> bool:
        """Returns whether the run decides how often the block runs."""
        return isinstance(self, (When, Otherwise, ForEach, Repeat))


class Parallel(Block):
    def __init__(self, join: str) -> None:
        super().__init__()
        self.join = join


class ForEach(Block):
    def __init__(
        self, over: dict[str, object], max_parallel: int | None, max_failures: float | str, zip: bool = False
    ) -> None:
        super().__init__()
        if not over:
            raise MesonError("the loop needs a list; write for_each(region=regions)")
        # Loop variables, and their values: a list, or a placeholder.
        self.over = [(LoopVariable(name, values), _items(name, values)) for name, values in over.items()]
        self.given = over
        _refuse_placeholders(max_parallel=max_parallel, max_failures=max_failures, zip=zip)
        self.max_parallel = max_parallel
        self.max_failures = _share(max_failures)
        # Whether iteration `n` gets the value `n` of each list.
        self.zip = zip
        # The `clock` at the end of the block.
        self.ended = -1

    def length(self) -> int | None:
        """Returns the number of iterations, if it is known before the run."""
        lengths = [len(values) for _, values in self.over if isinstance(values, list)]
        if len(lengths) < len(self.over):
            return None
        return lengths[0] if self.zip else math.prod(lengths)

    def uses(self) -> object:
        return [values for _, values in self.over]

    def __enter__(self) -> Any:
        super().__enter__()
        frame = sys._getframe(1)
        self.variables = None if frame.f_code.co_filename.startswith(PACKAGE) else recording().variables(self, frame)
        variables = tuple(Placeholder(variable) for variable, _ in self.over)
        return variables[0] if len(variables) == 1 else variables

    def __exit__(self, *error: object) -> None:
        if error[:1] == (None,) and self.variables:
            self.variables.end()
        super().__exit__(*error)
        self.ended = next(clock)


class When(Block):
    def __init__(self, condition: object) -> None:
        super().__init__()
        if not isinstance(condition, (Placeholder, bool)):
            raise MesonError(
                f"cannot use {condition!r} as a condition; use the result of a step that returns True or False"
            )
        self.condition = recording().condition(condition)
        self.otherwise: Otherwise | None = None
        # The steps that choose the values of variables, until they are in the flow.
        self.choices: list[Call] = []

    def uses(self) -> object:
        return self.condition

    def __enter__(self) -> None:
        super().__enter__()
        self.branches = recording().branches(self, sys._getframe(1))

    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        if error[:1] == (None,):
            self.branches.end_then()


class Otherwise(Block):
    def __enter__(self) -> None:
        flow = _flow()
        before = flow[-1].parts[-1] if flow[-1].parts else None
        if not isinstance(before, When) or before.otherwise:
            raise MesonError("otherwise() must follow a `with when(...):` block")
        before.otherwise = self
        self.when = before
        self.branches = before.branches
        self.branches.start_otherwise(sys._getframe(1))
        flow.append(self)

    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        if error[:1] == (None,):
            self.branches.end_otherwise()


class Repeat(Block):
    """A loop that ends when a condition is true."""

    def __init__(self, max_rounds: int) -> None:
        super().__init__()
        _refuse_placeholders(max_rounds=max_rounds)
        self.max_rounds = max_rounds
        self.condition: Any = None
        self.number = Round("round", "the number of the round")
        self.carried: list[Carried] = []
        # The variables that the block assigns. See `carry`.
        self.candidates: list[Carried] = []

    @property
    def round(self) -> Any:
        """The number of the round, from 1."""
        return Placeholder(self.number)

    def until(self, condition: object) -> None:
        """Ends the loop after a round in which the condition is true. With several calls, one true condition is enough."""
        ends = recording().condition(_as_written(condition))
        if not isinstance(ends, (Placeholder, bool)):
            raise MesonError(f"cannot call loop.until(...) with {ends!r}{user_line()}; pass a result that is True or False")
        check_known(ends)
        for block in reversed(self._inner_blocks()):
            if isinstance(block, When):
                ends = _both(block.condition, ends)
            elif isinstance(block, Otherwise):
                skips = block.when.condition
                ends = _both(not skips if isinstance(skips, bool) else ~skips, ends)
            elif isinstance(block, (Repeat, ForEach)):
                raise refusal(f"cannot call until(){user_line()}: it does not see each pass of the inner loop; call it after that loop")
        self.condition = _either(False if self.condition is None else self.condition, ends)

    def _inner_blocks(self) -> list[Block]:
        return _flow()[_flow().index(self) + 1 :] if self in _flow() else []

    def _in_first_round(self, value: Any) -> Any:
        """Replaces the variables that the block assigns, as in `state = loop.carry(state)`."""
        if not any(source_of(it) in self.candidates for it in placeholders_in(value)):
            return value
        if isinstance(value, dict):
            return {key: self._in_first_round(item) for key, item in value.items()}
        if isinstance(value, (list, tuple)):
            return [self._in_first_round(item) for item in value]
        if value._keys:
            return self._in_first_round(value._whole)[value._keys[-1]]
        source = source_of(value)
        return source.given["first"] if isinstance(source, Carried) else value

    def carry(self, first: object) -> Any:
        """Returns a value that is `first` in the first round. Set that of the following round with `next`."""
        first = self._in_first_round(first)
        if any(self.number.created < source_of(it).created for it in placeholders_in(first)):
            raise MesonError(f"cannot carry a value{user_line()}: its first value must be known before the loop")
        _check_known(first, _flow())
        self.carried.append(Carried("state", first))
        self.carried[-1].arguments["first"] = encode("state", first)
        return Placeholder(self.carried[-1])

    def next(self, carried: Any, value: object) -> None:
        """Sets the value that the result of `carry` has in the following round."""
        source = source_of(carried) if isinstance(carried, Placeholder) else None
        if not isinstance(source, Carried) or source not in self.carried:
            raise MesonError(f"cannot call next(){user_line()}: its first argument must be a result of loop.carry()")
        if any(isinstance(block, (When, Otherwise)) for block in self._inner_blocks()):
            raise refusal(
                f"cannot call next(){user_line()}: it takes effect also if the branch is skipped; assign a variable, and "
                "call next() after the block"
            )
        source.arguments["next"] = encode(source.name, value)
        _check_known(source.arguments["next"], _flow())

    def __enter__(self) -> Repeat:
        super().__enter__()
        self.variables = recording().variables(self, sys._getframe(1))
        return self

    def __exit__(self, *error: object) -> None:
        if error[:1] == (None,):
            self.variables.end()
        super().__exit__(*error)
        if error[:1] == (None,) and not isinstance(self.condition, (Placeholder, bool)):
            raise MesonError(
                "the loop never ends; write `with repeat() as loop:`, and in it loop.until(...) with the result of a step "
                "that returns True or False"
            )
        if error[:1] == (None,) and self.condition is False:
            problem = "Python has computed its condition once, as False; compute it in a step, or from loop.round"
            raise refusal(f"cannot end the loop{self.place}: {problem}")


def _both(a: Any, b: Any) -> Any:
    return False if a is False or b is False else b if a is True else a if b is True else a & b


def _either(a: Any, b: Any) -> Any:
    return True if a is True or b is True else b if a is False else a if b is False else a | b


def _as_written(condition: object) -> object:
    """Returns the argument of `when` or `until`, with a placeholder for `model is None`."""
    watch = recording().watch
    return watch.condition(condition, sys._getframe(2)) if watch else condition


def _refuse_placeholders(**options: object) -> None:
    for name, value in options.items():
        if isinstance(value, Placeholder):
            value._refuse(f"set `{name}` to", "write a constant")


def sequence() -> Block:
    """Runs the steps in the block one after the other. Use it inside `parallel()`."""
    return Block()


def parallel(join: Literal["all", "any"] = "all") -> Block:
    """Runs each step in the block as soon as the results that it uses exist.

    With "any", runs all at the same time, waits for the first that succeeds, and kills the others.
    """
    return Parallel(join)


def for_each(
    *, max_parallel: int | None = None, max_failures: float | str = 0.0, zip: bool = False, **over: object
) -> ForEach:
    """Runs the block once for each item of a list, or for each combination of several lists. With `zip`, for each pair.

    `with for_each(region=regions) as region:`
    """
    return ForEach(over, max_parallel, max_failures, zip)


def when(condition: object) -> When:
    """Runs the block only if a step returned True."""
    return When(_as_written(condition))


def otherwise() -> Block:
    """Runs the block if the condition of the `when` before it is false."""
    return Otherwise()


def repeat(max_rounds: int = 10) -> Repeat:
    """Repeats the block. Call `until` on the result."""
    return Repeat(max_rounds)


# `None`: no workflow function is running.
_open: ContextVar[Recording | None] = ContextVar("meson_flow", default=None)


def is_open() -> bool:
    return _open.get() is not None


def recording() -> Recording:
    found = _open.get()
    if found is None and (running := context.caller()):
        running.refuse(f"cannot use this block in a dynamic workflow{user_line()}; write `if`, `for`, `while` or step.start()")
    if found is None:
        raise MesonError(f"this call{user_line()} has an effect only in a function with @workflow")
    return found


def _flow() -> list[Block]:
    return recording().blocks


def _loops() -> list[ForEach]:
    return [block for block in _flow() if isinstance(block, ForEach)]


def add(call: Call) -> None:
    flow = _flow()
    _check_known([call.arguments, call.fields], flow)
    flow[-1].parts.append(call)
    if watch := recording().watch:
        watch.note_step(call)


def check_known(value: object) -> None:
    """Refuses placeholders that a step could not use in this place."""
    _check_known(value, _flow())


def _check_known(value: object, flow: list[Block]) -> None:
    """Refuses placeholders for values that do not exist yet in this place, or not any more."""
    for placeholder in placeholders_in(value, with_conditions=True):
        # This refuses a step without a result.
        keys_of(placeholder)
        _check_source(source_of(placeholder), flow)
        _check_part(placeholder)


def _check_part(part: Placeholder) -> None:
    """Refuses a part that was taken in a loop that has ended. Its position would now select an iteration."""
    call = source_of(part)
    while isinstance(call, Call) and part._whole is not None and len(keys_of(part)) > 1:
        if any(part._created < loop.ended for loop in call._loops):
            raise refusal(
                f"cannot use a part of {call.description}{user_line()}: it was taken in a loop that has ended; "
                'name the parts with @step(outputs=["a", "b"]), or pass the whole results'
            )
        part = part._whole


def _check_source(source: Source, flow: list[Block]) -> None:
    problem = source.remedy if isinstance(source, Unclear) else ""
    if isinstance(source, Carried) and not any(
        source in (*block.carried, *block.candidates) for block in flow if isinstance(block, Repeat)
    ):
        problem = "it depends on the round, and only has a value in the block of its loop; pass it through a step there"
    for used in map(source_of, placeholders_in(source.operands)) if isinstance(source, Computed) else ():
        if isinstance(used, Call) and any(source.created < loop.ended for loop in used.ended_loops()):
            problem = "its loop has ended, so it would compare the list of all results; compare in a step of the loop"
    if isinstance(source, LoopVariable) and not any(
        source in dict(block.over) for block in flow if isinstance(block, ForEach)
    ):
        problem = "it only has a value in the block of its loop; write the call there"
    for block, inner in zip(flow, [*flow[1:], None]):
        is_race = isinstance(block, Parallel) and block.join != "all"
        others = [part for part in block.parts if part is not inner] if is_race else []
        if isinstance(block, Otherwise):
            others = block.when.parts
        if any(source in calls(part) for part in others):
            problem = "it belongs to another branch; use it after the block"
    if problem:
        raise refusal(f"cannot use {source.description}{user_line()}: {problem}")


class Recording:
    """Collects the calls of a workflow function: `with Recording(workflow, uploads) as flow:`."""

    # These build on this module. `Recorder` in `_graph.recording` supplies them.
    variables: Callable[..., Variables]
    branches: Callable[..., Branches]
    search: Callable[..., Any]
    condition: Callable[..., Any]

    def __init__(self, workflow: object, uploads: Uploads, defaults: dict[str, Any] | None = None) -> None:
        around = _open.get()
        # This workflow, and those of which it is a step.
        self.workflows: list[object] = [*(around.workflows if around else []), workflow]
        self.defaults = defaults or {}
        self._outer_blocks: list[Block] = around.dependent_blocks() if around else []
        # Whether the calls are those of a dynamic workflow.
        self.is_dynamic = False
        # In a dynamic workflow, replaces a future or a file by a placeholder.
        self.separate: Callable[[Any], Any] = lambda value: value
        # The working directory of the user, if this process has another one.
        self.folder = ""
        self.uploads = uploads
        # The open blocks, the innermost last.
        self.blocks = [Block()]
        # The results that each `when` has assigned to new variables, by its place in the code. See `branches`.
        self.assigned: dict[object, dict[str, Any]] = {}
        # `None`: no function of the user is recorded.
        self.watch: Watch | None = None
        # Checks that need the complete flow.
        self.at_end: list[Callable[[], None]] = []
        # Functions that take placeholders out of the objects of the user again.
        self.undo: list[Callable[[], None]] = []

    def dependent_blocks(self) -> list[Block]:
        """Returns the open branches and loops, also those around the call of this workflow."""
        return [*self._outer_blocks, *filter(Block.is_dependent, self.blocks)]

    def __enter__(self) -> Block:
        self._token = _open.set(self)
        return self.blocks[0]

    def __exit__(self, *error: object) -> None:
        _open.reset(self._token)


def _items(name: str, values: Any) -> Any:
    """Returns the values of a loop variable: a list, or a placeholder for a list."""
    if isinstance(values, Placeholder):
        source = source_of(values)
        if not isinstance(source, Parameter) or source.kind in ("list", "any") or keys_of(values):
            return values
    elif hasattr(values, "tolist") and getattr(getattr(values, "dtype", None), "kind", "") not in ("M", "m"):
        return typed.items(encode(name, values.tolist()))
    elif hasattr(values, "__iter__") and not isinstance(values, (str, bytes, dict)) and not hasattr(values, "columns"):
        return typed.items(encode(name, list(values)))
    raise MesonError(
        f"cannot loop over `{name}`{user_line()}: it is not a list; to pass the same value to each iteration, write "
        f"step.partial({name}=...).map(...)"
    )


def _share(max_failures: float | str) -> float:
    """Returns a share from 0 to 1."""
    try:
        if isinstance(max_failures, str) and max_failures.endswith("%"):
            share = float(max_failures[:-1]) / 100
        else:
            share = float(max_failures)
    except (TypeError, ValueError):
        share = -1.0
    if not 0 <= share <= 1:
        raise MesonError(f'cannot use max_failures = {max_failures!r}: write a share like 0.1, or "10%"')
    return share


def parts_in(part: Part) -> list[Part]:
    """Returns a part of the flow and all parts in it, in order."""
    if isinstance(part, Call):
        return [part]
    parts = [*part.parts, *([part.otherwise] if isinstance(part, When) and part.otherwise else [])]
    parts += part.choices if isinstance(part, When) else []
    return [part, *(found for inner in parts for found in parts_in(inner))]


def flat(parts: list[Part]) -> list[Part]:
    """Returns the parts of a sequence with those of the sequences in it, as a definition has them."""
    found: list[Part] = []
    for part in parts:
        inner = flat(part.parts) if type(part) is Block else [part]
        found += [part] if found and is_cleanup_scope(inner) else inner
    return found


def is_cleanup(part: Part) -> bool:
    return isinstance(part, Call) and "cleanup" in part.fields


def is_cleanup_scope(parts: list[Part]) -> bool:
    """Returns whether a sequence has work with a cleanup step, which must not follow the work before the sequence."""
    return any(map(is_cleanup, parts)) and not is_cleanup(parts[0])


def uses(part: Part) -> object:
    """Returns the values that a part reads itself, without those of the parts in it."""
    if isinstance(part, Repeat):
        return [part.condition, [carried.arguments for carried in part.carried]]
    return [part.arguments, part.fields] if isinstance(part, Call) else part.uses()


def calls(part: Part) -> list[Call]:
    """Returns all calls in a part of the flow, in order."""
    return [inner for inner in parts_in(part) if isinstance(inner, Call)]


def name_calls(flow: Block, others: Collection[str] = ()) -> list[Call]:
    """Gives each call another name, like `fit` and `fit_2`. Returns all calls."""
    found = calls(flow)
    # Expressions cannot name a step like `run`.
    taken = {*KEYWORDS, *others}
    numbers: dict[str, int] = {}
    for call in found:
        number = numbers[call.step.name] = numbers.get(call.step.name, 0) + 1
        call.name = free_name(call.step.name, taken, max(number, 2))
        taken.add(call.name)
    return found


def free_name(name: str, taken: set[str], number: int = 2) -> str:
    free = name
    while free in taken:
        free, number = f"{name}_{number}", number + 1
    return free
