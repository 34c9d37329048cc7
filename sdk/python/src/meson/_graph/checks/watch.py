"""Follows the workflow function and its helpers line by line, as a debugger does, and runs the checks on each line.

A debugger or a coverage tool that is already tracing gets all its events too.
"""

from __future__ import annotations

import ast
import os
import re
import sys
import traceback
from collections.abc import Callable, Iterable
from types import CodeType, FrameType
from typing import Any, NoReturn

from ... import MesonError
from ..._runtime import PACKAGE
from ..._runtime.functions import unwrapped
from .. import flow, frames, source
from ..frames import Scope
from ..placeholders import DYNAMIC, Place, Placeholder, refusal, source_of
from . import clocks, effects, handlers, questions, used_again
from .arguments import DESCRIPTION
from .later_reads import Position

# A line that runs more often works on data, and not on placeholders.
_MAX_VISITS = 10_000
# The modules whose errors are refusals. A function may catch the others, like those of the client.
_REFUSING = tuple(
    os.path.join(PACKAGE, name) for name in ("_graph", "flow.py", "placeholders.py", "steps.py", "options.py")
)


class _Stop(BaseException):
    """Ends the function after a refusal, without running its `except Exception`."""


class _Line:
    def __init__(self, frame: FrameType) -> None:
        self.place = frames.place(frame)
        self.nodes = source.on_line(frame.f_code, frame.f_lineno)
        self.questions = list(filter(questions.is_question, self.nodes))
        self.jumps = [it for it in self.nodes if isinstance(it, (ast.Return, ast.Break, ast.Continue))]
        self.visits = 0
        self.has_added_step = False
        # The innermost block at the last visit.
        self.block: flow.Block | None = None


class Watch:
    def __init__(self, recording: flow.Recording) -> None:
        self._recording = recording
        # The line at which the function has returned.
        self.last_line: Place | None = None
        self._refusal: BaseException | None = None
        # An exception would run the `finally` blocks, so a refusal of `try` waits for one of their lines, or the end.
        self._waiting: BaseException | None = None
        self._forbidden: set[tuple[str, int]] = set()
        self._root: FrameType | None = None
        self._other: Any = None
        self._hook = self._on_call
        self._is_of_user: dict[str, bool] = {}
        self._lines: dict[tuple[str, CodeType, int], _Line] = {}
        # The functions whose current line has questions. These may be about what the line calls.
        self._asking: dict[FrameType, tuple[_Line, Scope]] = {}
        # The last condition like `model is None` in each function, with the lines of the call that gets it.
        self._conditions: dict[FrameType, tuple[Placeholder, range]] = {}
        # The functions that return from a branch, with its steps.
        self._returning: dict[FrameType, tuple[flow.Block, Place]] = {}
        self._steps = 0
        # See `effects.paths_of`.
        self.paths: set[str] = set()
        # For the id of each open context manager: the number of steps before it, and its line.
        self._managers: dict[int, tuple[int, Place]] = {}

    def run(self, function: Callable[..., object], arguments: dict[str, Placeholder]) -> object:
        """Calls the function. Raises its first refusal, even if the function has caught it."""
        before = sys.gettrace()
        outer = getattr(before, "__self__", None)
        self._root, self._other = sys._getframe(), outer._other if isinstance(outer, Watch) else before
        sys.settrace(self._hook)
        try:
            value = function(**arguments)
        except BaseException:
            if not (self._refusal or self._waiting):
                raise
        finally:
            self._root = None
            # After `breakpoint()`, the debugger keeps its hook.
            if sys.gettrace() in (self._hook, None):
                sys.settrace(before if isinstance(outer, Watch) else self._other)
        if first := self._refusal or self._waiting:
            raise first
        return value

    def stop(self, error: BaseException) -> NoReturn:
        """Ends the function with a refusal, which no library can catch."""
        self._refusal = self._refusal or self._waiting or error
        raise _Stop

    def stack(self, frame: FrameType | None) -> list[FrameType]:
        """Returns the calls from a frame up to the workflow function. Empty: that is not running."""
        found = []
        while frame and frame is not self._root:
            found.append(frame)
            frame = frame.f_back
        return found if frame else []

    def _refuse_later(self, problems: Iterable[handlers.Problem]) -> None:
        for error, lines in problems:
            self._waiting = self._waiting or error
            self._forbidden |= lines

    def condition(self, value: object, frame: FrameType) -> object:
        """Returns the condition for `model is None`, which Python has answered for the placeholder."""
        return self._conditions.pop(frame)[0] if isinstance(value, bool) and frame in self._conditions else value

    def note_step(self, call: flow.Call) -> None:
        self._steps += 1
        self.paths.update(effects.paths_of(call))
        used_again.note_constants(call, lambda: Position(unwrapped(self._recording.workflows[-1])[-1].__code__))
        for frame in self.stack(sys._getframe(1)):
            if self._is_of_user.get(frame.f_code.co_filename) and not (line := self._line(frame)).has_added_step:
                line.has_added_step = True
                self._refuse_later(handlers.of_try(frame))

    def _on_call(self, frame: FrameType, event: str, argument: object) -> Any:
        other = self._other and self._pass_on(self._other, frame, event, argument)
        code = frame.f_code
        is_of_user = self._is_of_user.get(code.co_filename)
        if is_of_user is None:
            is_of_user = self._is_of_user[code.co_filename] = frames.is_of_user(frame.f_globals)
        if code.co_name in ("__enter__", "__exit__") and code.co_argcount:
            self._on_manager(frame)
        if is_of_user or (self._asking and frame.f_back in self._asking):
            return self._tracer(other, is_of_user)
        return other

    def _tracer(self, other: Any, is_of_user: bool) -> Any:
        def trace(frame: FrameType, event: str, argument: Any) -> Any:
            nonlocal other
            if self._root is None:
                # A generator has outlived the recording.
                return None
            other = other and self._other and (self._pass_on(other, frame, event, argument) or other)
            try:
                if event == "return":
                    self._on_return(frame, argument)
                elif event == "line" and is_of_user:
                    self._on_line(frame)
                elif event == "exception" and is_of_user:
                    self._refusal = self._refusal or _as_refusal(frame, argument[1], argument[2])
            except MesonError as error:
                self._refusal = error.with_traceback(None)
            if self._refusal:
                raise _Stop
            return trace

        return trace

    def _pass_on(self, other: Any, frame: FrameType, event: str, argument: object) -> Any:
        """Calls the other tool, which may install or remove its own hook."""
        following = other(frame, event, argument)
        if sys.gettrace() is not self._hook:
            self._other = sys.gettrace()
            sys.settrace(self._hook)
        return following

    def _line(self, frame: FrameType) -> _Line:
        key = frame.f_code.co_filename, frame.f_code, frame.f_lineno
        return self._lines.get(key) or self._lines.setdefault(key, _Line(frame))

    def _on_line(self, frame: FrameType) -> None:
        line, blocks = self._line(frame), self._recording.blocks
        line.visits += 1
        if self._waiting and (line.place.file, line.place.line) in self._forbidden:
            self.stop(self._waiting)
        # Python visits the line of a `with` again at the end of its block.
        if line.block is not blocks[-1] and (line.block is None or line.place != blocks[-1].place):
            line.block = blocks[-1]
            clocks.check_line(frame, line.nodes)
            effects.check_line(frame, line.nodes)
        self._asking.pop(frame, None)
        if frame in self._conditions and frame.f_lineno not in self._conditions[frame][1]:
            del self._conditions[frame]
        if line.questions and line.visits <= _MAX_VISITS:
            self._asking[frame] = line, Scope.of(frame)
            self._ask(frame)
        for jump in line.jumps if len(blocks) > 1 else ():
            self._on_jump(frame, jump, line.place)

    def _ask(self, frame: FrameType) -> None:
        line, scope = self._asking[frame]
        for node in line.questions:
            condition = questions.check(node, scope, line.place)
            if condition is not None:
                call: Any = source.parent(node)
                self._conditions[frame] = condition, range(call.lineno, call.end_lineno + 1)

    def _on_jump(self, frame: FrameType, jump: ast.AST, place: Place) -> None:
        blocks = [it for it in self._recording.blocks if isinstance(it, (flow.When, flow.Otherwise))]
        branches: dict[object, flow.Block] = {it.branches.node: it for it in blocks}
        for outer, _ in source.around(jump):
            if isinstance(outer, (ast.For, ast.While)) and not isinstance(jump, ast.Return):
                return
            if outer in branches:
                if not source.is_last(outer):
                    raise _wrong_jump(place)
                self._returning[frame] = branches[outer], place
                return

    def _on_return(self, frame: FrameType, value: object) -> None:
        if frame in self._asking and frame.f_code.co_name == "<genexpr>":
            # Its variable has got its value after the start of the line.
            self._on_line(frame)
        self._asking.pop(frame, None)
        if frame.f_back is self._root:
            self.last_line = frames.place(frame)
        if frame in self._returning:
            branch, place = self._returning.pop(frame)
            # The result of a skipped step is None, as that of a function without `return`.
            own = [call for part in branch.parts for call in flow.calls(part)]
            if value is not None and not (isinstance(value, Placeholder) and source_of(value) in own):
                raise _wrong_jump(place)
        # Python 3.9 ends a block while its last line is still the current one.
        if frame.f_back and frame.f_back in self._asking and frame.f_code.co_name != "__exit__":
            self._asking[frame.f_back][1].note_result(frame, value)
            self._ask(frame.f_back)

    def _on_manager(self, frame: FrameType) -> None:
        manager = frame.f_locals.get(frame.f_code.co_varnames[0])
        if frame.f_code.co_name == "__enter__":
            owner = frames.owner(frame)
            if self._is_of_user.get(owner.f_code.co_filename):
                if isinstance(manager, flow.Block) and manager.is_dependent():
                    effects.listen()
                self._managers[id(manager)] = self._steps, frames.place(owner)
        elif id(manager) in self._managers:
            steps, place = self._managers.pop(id(manager))
            if steps < self._steps:
                self._refuse_later(handlers.of_manager(manager, frame, place))


def _wrong_jump(place: Place) -> MesonError:
    return refusal(
        f"cannot leave the block{place}: the function would do so also if the branch is skipped; assign a variable in "
        "`when` and in `otherwise`, and use it after both"
    )


def _as_refusal(frame: FrameType, error: BaseException, trace: Any) -> BaseException | None:
    """Returns the refusal for an exception in a function of the user, if plain Python would not have it."""
    if isinstance(error, MesonError):
        if DESCRIPTION.search(message := str(error)) and not message.endswith(DYNAMIC):
            # An option or an object has got a placeholder.
            place = frames.place(frame)
            return refusal(message if place in message else message.replace(": ", f"{place}: ", 1))
        files = [it.f_code.co_filename for it, _ in traceback.walk_tb(trace)]
        return error.with_traceback(trace) if any(file.startswith(_REFUSING) for file in files) else None
    if isinstance(error, (TypeError, AttributeError)) and re.search(r"\bPlaceholder\b", str(error)):
        problem = f"its value is only known while the workflow runs ({error}); do this in a step"
        return refusal(f"cannot use a result or a parameter{frames.place(frame)}: {problem}")
    return None
