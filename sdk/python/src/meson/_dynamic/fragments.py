"""Records one call as a small graph, with the code of graph workflows, and separates that graph from its arguments.

Calls that differ only in their arguments give equal graphs. So a run stores each graph once, as a callee.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from typing import Any, cast

from .. import MesonError
from .._graph import flow
from .._graph.checks import used_again
from .._graph.checks.later_reads import Position
from .._graph.flow import Call, ForEach
from .._graph.options import _DEFAULT_RESOURCES
from .._graph.placeholders import Placeholder, Source, Text, has_placeholder, source_of
from .._graph.recording import Recorder
from .._graph.steps import RESULT, WAITING_CPUS, Step
from .._shipping.targets import decorators_above
from .._values.uploads import Uploads
from .futures import Future
from .sites import Site

# See `CALL` in crates/core/src/definition/callee.rs.
ARGUMENTS = Source("call", "the arguments")
# The argument with the futures of `Step.after`. The step does not get it.
AFTER = "(after)"
# The readers of their arguments expect lists and texts as keys, as in a graph.
_PROGRAMS = ("meson._graph.programs", "meson._graph.scripts")
_LOOSE = (*_PROGRAMS, "meson._graph.batch_steps")


class Fragment:
    """A call of `function`, which would add steps to a graph."""

    def __init__(self, files: Uploads, defaults: dict[str, Any], folder: str, site: Site, has_old_rules: bool) -> None:
        self.files, self._defaults, self._folder = files, defaults, folder
        self.site, self.place, self._has_old_rules = site, site.place, has_old_rules
        # Whether a task awaits the call. It then starts with the others of this round of the event loop.
        self.is_in_task = False
        # As JSON, with futures.
        self.arguments: dict[str, Any] = {}
        # The names of the arguments that must be lists.
        self.lists: set[str] = set()
        # The state of the workflow function at the call, until the call is recorded.
        self.position: Position | None = None
        # The field `used_again` of its step.
        self.used_again = ""

    def record(
        self, function: Callable[..., Any], positional: tuple[Any, ...], named: dict[str, Any], is_graph: bool
    ) -> Any:
        """Returns what the function returns, usually a placeholder. `is_graph`: it calls a graph workflow."""
        self._function = function
        self._is_program = function.__module__ in _PROGRAMS
        self.files.is_exact = not is_graph and function.__module__ not in _LOOSE
        # Only these look at their arguments, and know placeholders.
        if not isinstance(function, Step) and not is_graph:
            positional = tuple(self._hidden(it, 0) for it in positional)
            named = {name: it if name in ("files", "keep") else self._hidden(it, 0) for name, it in named.items()}
        with Recorder(self, self.files, self._defaults) as self.flow:
            flow.recording().is_dynamic = True
            flow.recording().folder = self._folder
            flow.recording().separate = lambda value: self._hidden(value, 1)
            returned = function(*positional, **named)
        self.calls = flow.calls(self.flow)
        if self.position and self.calls:
            self._note_later_uses(self.calls[0], self.position)
        self.position = None
        for part in flow.parts_in(self.flow):
            if isinstance(part, ForEach):
                part.over = [(variable, self._argument(variable.name, values)) for variable, values in part.over]
                self.lists.update(str(values._keys[0]) for _, values in part.over if isinstance(values, Placeholder))
            elif isinstance(part, Call):
                self._separate(part)
        return returned

    @property
    def undoes_nothing(self) -> bool:
        return all(getattr(it.step, "_given", {}).get("undoes") is False for it in self.calls)

    def _note_later_uses(self, call: Call, position: Position) -> None:
        def real(value: object) -> object:
            is_future = isinstance(value, Placeholder) and source_of(value) is ARGUMENTS
            return self.arguments[cast("Any", value)._keys[0]] if is_future else value

        used_again.note_reads(call, position, real)
        # On a cluster, a step gets copies only of the function's own files.
        used_again.note_own_uses(call, lambda path: "MESON_SANDBOX" not in os.environ and not self.files.has(path))
        self.used_again = used_again.text(call)

    def shape(self) -> tuple[object, str] | None:
        """Returns all that decides the nodes of a plain call of a step. `None`: it is another kind of call."""
        if not isinstance(self._function, Step):
            return None
        call, step = self.calls[0], self.calls[0].step
        settings = [call.name, call.fields, call.options, [*call.arguments], step.files, step.packages, step.cached]
        try:
            hash(step.__wrapped__)
            return step.__wrapped__, json.dumps([*settings, step.returns_value])
        except TypeError:
            return None

    def result_of(self, returned: object) -> tuple[Call, tuple[Any, ...]]:
        """Returns the step with the result of the call, and the path of that result in its outputs."""
        call = source_of(returned) if isinstance(returned, Placeholder) else self.calls[-1]
        assert isinstance(call, Call)
        if isinstance(returned, Placeholder) and returned._keys:
            return call, returned._keys
        return call, call.outputs if len(call.outputs) == 1 and not self._is_program else ()

    def add_input(self, name: str, value: Any) -> None:
        """Gives the first step a further input."""
        self.calls[0].arguments[name] = self._argument(name, value)

    def _argument(self, name: str, value: Any) -> Any:
        if has_placeholder(value):
            return value
        name = flow.free_name(name, set(self.arguments))
        self.arguments[name] = value
        return Placeholder(ARGUMENTS, (name,))

    def _hidden(self, value: Any, depth: int) -> Any:
        """Replaces futures by placeholders. For a program, also the files that this process has."""
        is_file = self._is_program and depth > 0 and isinstance(value, os.PathLike)
        if isinstance(value, Future) or is_file:
            encoded = self.files.encode("file", value, self.place, exact=True)
            return self._argument("value", encoded) if isinstance(value, Future) or "$file" in encoded else value
        if isinstance(value, Text):
            return Text([self._hidden(it, depth + 1) for it in value.parts])
        if depth == 0 and self._is_program and type(value) in (list, tuple, dict):
            items = value.items() if isinstance(value, dict) else enumerate(value)
            hidden = {key: self._hidden(item, 1) for key, item in items}
            return hidden if isinstance(value, dict) else list(hidden.values())
        return value

    def _separate(self, call: Call) -> None:
        # The function decides when a step runs, for example in a `finally` block.
        call.fields.pop("cleanup", None)
        call.arguments = {name: self._argument(name, value) for name, value in call.arguments.items()}
        if call.step.awaited:
            if not all(isinstance(it, Future) for it in call.step.awaited):
                raise MesonError(f"cannot call {call.name}.after(){self.place}: pass futures, from step.start()")
            self.arguments[AFTER] = list(call.step.awaited)
        if self._is_program and not call.is_external:
            call.fields["kind"] = self._words("", call.fields["kind"])
        elif not call.is_program:
            call.options["raises"] = True
            if not self._has_old_rules:
                call.options.update({"inner": True} if decorators_above(call.step) else {})
            elif call.fields["resources"] == {**_DEFAULT_RESOURCES, "cpus": WAITING_CPUS}:
                call.fields["resources"] = _DEFAULT_RESOURCES
            # A search reads the score in the outputs of a trial.
            if "search" not in call.fields:
                call.options["exact"] = True
                if "produces" not in call.fields:
                    call.options["value"] = True
                    call.fields["outputs"], call.outputs = [RESULT], (RESULT,)

    def _words(self, field: str, value: Any) -> Any:
        """Makes arguments of the texts in the command of a program. They are data, so none is an expression."""
        if isinstance(value, dict):
            return {name: self._words(name, item) for name, item in value.items()}
        if isinstance(value, list):
            is_command = field in ("argv", "hive")
            return [self._words("" if is_command and not number else field, it) for number, it in enumerate(value)]
        if isinstance(value, Text):
            return Text([self._words("", it) for it in value.parts])
        if isinstance(value, str) and field in ("argv", "hive", "args", "message"):
            return self._argument("message" if field == "message" else "word", value)
        return value.replace("${{", "$${{") if isinstance(value, str) else value
