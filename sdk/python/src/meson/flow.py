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

from . import MesonError
from ._graph import frames
from .placeholders import KEYWORDS, Placeholder, Source, Text, clock, keys_of, placeholders_in, source_of, user_line
from ._values.uploads import Uploads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, Literal, Union

    from ._graph.branches import Branches
    from ._graph.carry import Variables
    from .steps import Step
    from .workflows import Workflow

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
        # Whether it can be None in this run.
        self.may_be_null = is_null

    def expression(self) -> str:
        return f"params.{self.name}"


class LoopVariable(Source):
    """A variable of a `for_each`, with another value in each iteration."""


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
        self.arguments = {name: encode(name, value) for name, value in given.items()}
        # The fields of the step in a definition. Their texts can have placeholders.
        self.fields = dict(step.fields)
        # For `Function`.
        self.options = options or {}
        self.is_program = "kind" in step.fields
        self.is_external = False
        # The variable of the workflow, if this step chooses its value after a `when`.
        self.variable = ""
        # Whether the step only passes an input on. See `returned`.
        self.is_passing = False
        # Returns the outputs of a program for its inputs, in `local()`.
        self.run_locally: Callable[[dict[str, Any], Uploads], dict[str, Any]] | None = None
        # The workflow that the step runs.
        self.workflow: Recorded | None = None
        # The step of the trials, if this step returns the best one.
        self.best_of: Call | None = None
        self.outputs: tuple[str, ...] = step.outputs
        self._loops = _loops()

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
        self.arguments = {"first": encode(name, first)}


def encode(name: str, value: object) -> Any:
    """Returns a value of the workflow function as JSON with placeholders."""
    if isinstance(value, Text):
        raise MesonError(f"cannot pass meson.text() to a function{user_line()}; pass its parts, and join them there")
    return value if isinstance(value, Placeholder) else recording().uploads.encode(name, value, user_line())


class Block:
    """A part of the flow that contains other parts. The base class runs them in order."""

    def __init__(self) -> None:
        self.parts: list[Part] = []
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

    def __exit__(self, *error: object) -> None:
        _flow().pop()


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
        self.over = [
            (LoopVariable(name, f"the loop variable `{name}`"), _items(name, values)) for name, values in over.items()
        ]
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
        self._variables = recording().variables(sys._getframe(1))
        variables = tuple(Placeholder(variable) for variable, _ in self.over)
        return variables[0] if len(variables) == 1 else variables

    def __exit__(self, *error: object) -> None:
        if error[:1] == (None,):
            self._variables.warn_about_sums()
        super().__exit__()
        self.ended = next(clock)


class When(Block):
    def __init__(self, condition: object) -> None:
        super().__init__()
        if not isinstance(condition, (Placeholder, bool)):
            raise MesonError(
                f"cannot use {condition!r} as a condition; use the result of a step that returns True or False"
            )
        self.condition = condition
        self.otherwise: Otherwise | None = None
        # The steps that choose the values of variables, until they are in the flow.
        self.choices: list[Call] = []

    def uses(self) -> object:
        return self.condition

    def __enter__(self) -> None:
        frames.refuse_jump(sys._getframe(1))
        super().__enter__()
        self.branches = recording().branches(self, sys._getframe(1))

    def __exit__(self, *error: object) -> None:
        super().__exit__()
        if error[:1] == (None,):
            self.branches.end_then()


class Otherwise(Block):
    def __enter__(self) -> None:
        flow = _flow()
        before = flow[-1].parts[-1] if flow[-1].parts else None
        if not isinstance(before, When) or before.otherwise:
            raise MesonError("otherwise() must follow a `with when(...):` block")
        frames.refuse_jump(sys._getframe(1))
        before.otherwise = self
        self.then = before.parts
        self._branches = before.branches
        self._branches.start_otherwise()
        flow.append(self)

    def __exit__(self, *error: object) -> None:
        super().__exit__()
        if error[:1] == (None,):
            self._branches.end_otherwise()


class Repeat(Block):
    """A loop that ends when a condition is true."""

    def __init__(self, max_rounds: int) -> None:
        super().__init__()
        self.max_rounds = max_rounds
        self.condition: object = None
        self.number = Source("round", "the number of the round")
        self.carried: list[Carried] = []

    @property
    def round(self) -> Any:
        """The number of the round, from 1."""
        return Placeholder(self.number)

    def until(self, condition: object) -> None:
        """Ends the loop after a round in which the condition is true."""
        if isinstance(condition, Placeholder) and isinstance(source_of(condition), Unclear):
            check_known(condition)
        self.condition = condition

    def carry(self, first: object) -> Any:
        """Returns a value that is `first` in the first round. Set that of the following round with `next`."""
        if any(self.number.created < source_of(it).created for it in placeholders_in(first)):
            raise MesonError(f"cannot carry a value{user_line()}: its first value must be known before the loop")
        _check_known(first, _flow())
        self.carried.append(Carried("state", first))
        return Placeholder(self.carried[-1])

    def next(self, carried: Any, value: object) -> None:
        """Sets the value that the result of `carry` has in the following round."""
        source = source_of(carried) if isinstance(carried, Placeholder) else None
        if not isinstance(source, Carried) or source not in self.carried:
            raise MesonError(f"cannot call next(){user_line()}: its first argument must be a result of loop.carry()")
        source.arguments["next"] = encode(source.name, value)
        _check_known(source.arguments["next"], _flow())

    def __enter__(self) -> Repeat:
        super().__enter__()
        self._variables = recording().variables(sys._getframe(1))
        return self

    def __exit__(self, *error: object) -> None:
        if error[:1] == (None,):
            self._variables.carry(self)
        super().__exit__()
        if error[:1] == (None,) and not isinstance(self.condition, (Placeholder, bool)):
            raise MesonError(
                "the loop never ends; write `with repeat() as loop:`, and in it loop.until(...) with the result of a step "
                "that returns True or False"
            )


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
    return When(condition)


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


def check_known(value: object) -> None:
    """Refuses placeholders that a step could not use in this place."""
    _check_known(value, _flow())


def _check_known(value: object, flow: list[Block]) -> None:
    """Refuses placeholders for values that do not exist yet in this place, or not any more."""
    for placeholder in placeholders_in(value):
        # This refuses a step without a result.
        keys_of(placeholder)
        _check_source(source_of(placeholder), flow)
        _check_part(placeholder)


def _check_part(part: Placeholder) -> None:
    """Refuses a part that was taken in a loop that has ended. Its position would now select an iteration."""
    call = source_of(part)
    while isinstance(call, Call) and part._whole is not None and len(keys_of(part)) > 1:
        if any(part._created < loop.ended for loop in call._loops):
            raise MesonError(
                f"cannot use a part of {call.description}{user_line()}: it was taken in a loop that has ended; "
                'name the parts with @step(outputs=["a", "b"]), or pass the whole results'
            )
        part = part._whole


def _check_source(source: Source, flow: list[Block]) -> None:
    problem = source.remedy if isinstance(source, Unclear) else ""
    if isinstance(source, Carried) and not any(source in block.carried for block in flow if isinstance(block, Repeat)):
        problem = "it only has a value in the block of its loop; use the result of a step there"
    if isinstance(source, LoopVariable) and not any(
        source in dict(block.over) for block in flow if isinstance(block, ForEach)
    ):
        problem = "it only has a value in the block of its loop; write the call there"
    for block, inner in zip(flow, [*flow[1:], None]):
        is_race = isinstance(block, Parallel) and block.join != "all"
        others = [part for part in block.parts if part is not inner] if is_race else []
        if isinstance(block, Otherwise):
            others = block.then
        if any(source in calls(part) for part in others):
            problem = "it belongs to another branch; use it after the block"
    if problem:
        raise MesonError(f"cannot use {source.description}{user_line()}: {problem}")


class Recording:
    """Collects the calls of a workflow function: `with Recording(workflow, uploads) as flow:`."""

    # These build on this module. `Recorder` in `_graph.recording` supplies them.
    variables: Callable[..., Variables]
    branches: Callable[..., Branches]
    search: Callable[..., Any]

    def __init__(self, workflow: object, uploads: Uploads, defaults: dict[str, Any] | None = None) -> None:
        around = _open.get()
        # This workflow, and those of which it is a step.
        self.workflows: list[object] = [*(around.workflows if around else []), workflow]
        self.defaults = defaults or {}
        self.uploads = uploads
        # The open blocks, the innermost last.
        self.blocks = [Block()]
        # The results that each `when` has assigned to new variables, by its place in the code. See `branches`.
        self.assigned: dict[object, dict[tuple[Any, ...], Any]] = {}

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
        return encode(name, values.tolist())
    elif hasattr(values, "__iter__") and not isinstance(values, (str, bytes, dict)) and not hasattr(values, "columns"):
        return encode(name, list(values))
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


def name_calls(flow: Block) -> list[Call]:
    """Gives each call another name, like `fit` and `fit_2`. Returns all calls."""
    found = calls(flow)
    # Expressions cannot name a step like `run`.
    taken = set(KEYWORDS)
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
