"""Generates programs as text. Plain Python is the referee for what they mean as workflows.

    program = generate(seed)
    program.plain(log)                                  # without Meson
    program.decorated(log, "@workflow(dynamic=True)")   # the same text with decorators
    program.with_blocks(log)                            # with `when`, `otherwise`, `repeat` and `for_each`

Each text is a module with a function `flow`, whose parameters have defaults. It returns a value, or raises `Rejected`,
`ValueError` or `KeyError`. Each execution of a step appends a line to the file `log`.
"""

from __future__ import annotations

import random
from pathlib import Path
from typing import NamedTuple

MAX_CALLS = 15

_MODULE = """\
import contextlib
{imports}

class Rejected(Exception):
    def __init__(self, code):
        super().__init__(code)
        self.code = code

class Box:
    size = 2

    def __init__(self):
        self.weight = 1

    def put(self, weight):
        self.weight = weight

def note(*words):
    with open({log!r}, "a") as file:
        file.write(repr(words) + "\\n")

{step}
def mix(left, right=0):
    note("mix", left, right)
    return (3 * left + right + 1) % 7

{step}
def measure(value):
    note("measure", value)
    return len(repr(value)) % 7

{step}
def pair(number):
    note("pair", number)
    return number // 2, number % 2

{step}
def table(number):
    note("table", number)
    return {{0: number, 1: (number, 5)}}

{step}
def spread(number):
    note("spread", number)
    return [number, 4][: number % 3]

{step}
def find(number):
    note("find", number)
    return number if number % 2 else None

{step}
def risky(number):
    note("risky", number)
    if number % 2:
        raise [Rejected, ValueError, KeyError][number % 3](number)
    return number

@contextlib.contextmanager
def rented(number):
    try:
        yield
    finally:
        mix(number, 6)

def or_default(value):
    return 3 if value is None else value

def descend(value, depth):
    return descend(mix(value, depth), depth - 1) if depth else value

{workflow}
{function}
"""


class Line(NamedTuple):
    """A line in both forms. A form without this line has an empty text."""

    plain: str
    blocks: str


class Program(NamedTuple):
    lines: list[Line]

    def plain(self, log: Path | str) -> str:
        return _module([it.plain for it in self.lines], log, "")

    def decorated(self, log: Path | str, workflow: str = "@workflow") -> str:
        return _module([it.plain for it in self.lines], log, workflow)

    def with_blocks(self, log: Path | str, workflow: str = "@workflow") -> str:
        return _module([it.blocks for it in self.lines], log, workflow)


def generate(seed: int) -> Program:
    return Program(_Generator(seed).function())


def _module(lines: list[str], log: Path | str, workflow: str) -> str:
    return _MODULE.format(
        imports=workflow and "from meson import for_each, otherwise, repeat, step, when, workflow",
        log=str(log),
        step=workflow and "@step(retries=0)",
        workflow=workflow,
        function="\n".join(filter(str.strip, lines)),
    )


def _same(*texts: str) -> list[Line]:
    return [Line(text, text) for text in texts]


def _indented(lines: list[Line]) -> list[Line]:
    return [Line(f"    {it.plain}", f"    {it.blocks}") for it in lines]


class _Generator:
    """Each program has only some kinds of statements, so that one refused kind does not hide the others."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        simple = [self._copy, self._copy, self._calculate, self._mutate, self._ask, self._shapes, self._recurse]
        self._simple = [self._call, self._call, *self._random.sample([*simple, self._fail, self._leave], 2)]
        nested = [self._branch, self._branch, self._repeat, self._repeat, self._each, self._unrolled]
        self._nested = self._random.sample([*nested, self._guard, self._define], 3)
        parts = ['config["rate"]', 'config["train"]["epochs"]', "box.weight", "box.size", "items[0]", 'train["epochs"]']
        self._places = ["a", "b", "c", *self._random.sample(parts, self._random.choice([0, 0, 1, 3]))]
        # The variables of the loops around the current statement.
        self._counters: list[str] = []
        # How often the current statement can run.
        self._times = 1
        self._calls = 1
        self._depth = 0
        self._names = 0
        self._may_return = True

    def function(self) -> list[Line]:
        start = _same(
            f"a, b, c = mix(n), {self._pick('0', '1', 'n')}, {self._pick('0', '2')}",
            'config, items, seen, box = {"rate": 1, "train": {"epochs": 4}}, [0, 3], {1}, Box()',
            'train = config["train"]',
        )
        body = [line for _ in range(self._random.randint(2, 3)) for line in self._statement()]
        end = _same("return a, b, c, config, items, sorted(seen), box.weight, box.size")
        head = f"def flow(n: int = {self._random.randrange(7)}, flag: bool = {self._pick('True', 'False')}):"
        return _same(head) + _indented(start + body + end)

    def _pick(self, *texts: str) -> str:
        return self._random.choice(texts)

    def _name(self, start: str) -> str:
        self._names += 1
        return f"{start}{self._names}"

    def _place(self) -> str:
        return self._pick(*self._places)

    def _value(self) -> str:
        return self._pick(*self._places, *self._counters, "n", self._pick("0", "1", "2"))

    def _condition(self) -> str:
        comparison = f"{self._value()} {self._pick('<', '>', '==', '!=', '>=')} {self._pick(self._value(), '3')}"
        return self._pick("flag", comparison, comparison, f"(n > 2) {self._pick('&', '|')} ({comparison})")

    def _affords(self, calls: int) -> bool:
        fits = self._calls + calls * self._times <= MAX_CALLS
        self._calls += calls * self._times * fits
        return fits

    def _statement(self) -> list[Line]:
        is_nested = self._random.random() < [0.7, 0.3, 0.15, 0][self._depth]
        return self._random.choice(self._nested if is_nested else self._simple)() or self._copy()

    def _body(self, times: int = 1, counter: str = "") -> list[Line]:
        around = self._times, self._depth, self._counters, self._may_return
        self._times, self._depth = self._times * times, self._depth + 1
        if counter:
            self._counters, self._may_return = [*self._counters, counter], False
        lines = [line for _ in range(self._random.randint(1, 2)) for line in self._statement()]
        self._times, self._depth, self._counters, self._may_return = around
        return _indented(lines)

    def _assign(self, calls: int, *values: str) -> list[Line]:
        return _same(f"{self._place()} = {self._pick(*values)}") if self._affords(calls) else []

    def _call(self) -> list[Line]:
        mixed = f"mix({self._value()}, {self._value()})"
        whole = self._pick("config", "items", f'{{"x": [{self._value()}]}}')
        return self._assign(1, mixed, mixed, f"mix({self._value()})", f"measure({whole})")

    def _copy(self) -> list[Line]:
        return self._assign(0, self._value())

    def _calculate(self) -> list[Line]:
        if self._random.random() < 0.5:
            return _same(f"{self._place()} += 1")
        return self._assign(1, f"mix({self._value()} + 1, 0)", "mix(len(items))", f"measure(str([{self._value()}]))")

    def _mutate(self) -> list[Line]:
        value = self._value()
        changes = [f"items.append({value})", "items.reverse()", f"items = [*items, {value}]", "seen.add(len(seen) + 1)"]
        changes += [f'config["new"] = {value}', 'config.pop("new", 0)', f"train.update(epochs={value})"]
        return _same(self._pick(*changes, f"box.put({value})", f'config["train"] = {{"epochs": {value}}}'))

    def _ask(self) -> list[Line]:
        value = self._value()
        tests = ["flag is True", f"isinstance({value}, int)", f"find({value}) is None", f"type({value}) is int"]
        found = f"len([it for it in [find({value})] if it is not None])"
        return self._assign(1, f"or_default(find({value}))", found, *(f"1 if {test} else 2" for test in tests))

    def _shapes(self) -> list[Line]:
        value = self._value()
        if self._random.random() < 0.4 and self._affords(1):
            return _same(f"{self._place()}, {self._place()} = pair({value})")
        return self._assign(1, f"pair({value})[1]", f"table({value})[1][0]", f"measure({{1: ({value}, 2)}})")

    def _recurse(self) -> list[Line]:
        return self._assign(2, f"descend({self._value()}, 2)")

    def _fail(self) -> list[Line]:
        return self._assign(1, f"risky({self._value()})")

    def _leave(self) -> list[Line]:
        jump = self._pick("raise Rejected(2)", *[f"return {self._value()}"] * 2 * self._may_return)
        return _same("if len(items) > 1:", f"    {jump}") if self._depth else []

    def _branch(self) -> list[Line]:
        test = self._condition()
        if self._random.random() < 0.15 and self._affords(1):
            test = f"find({self._value()}) {self._pick('is', 'is not')} None"
        lines = [Line(f"if {test}:", f"with when({test}):"), *self._body()]
        return lines + ([Line("else:", "with otherwise():"), *self._body()] if self._random.random() < 0.5 else [])

    def _repeat(self) -> list[Line]:
        loop, rounds = self._name("loop"), self._random.randint(2, 3)
        number, done = f"{loop}_round", f"{loop}_done"

        def until(test: str) -> Line:
            return Line(f"{done} |= {test}", f"{loop}.until({test})")

        test = self._condition()
        early = [[], [], [until(test)], [Line(f"if {test}:", f"with when({test}):"), *_indented([until("True")])]]
        return [
            Line(f"{number}, {done} = 0, False", ""),
            Line(f"while not {done}:", f"with repeat() as {loop}:"),
            *_indented([Line(f"{number} += 1", f"{number} = {loop}.round")]),
            *self._body(rounds, number),
            *_indented([*self._random.choice(early), until(f"{number} >= {rounds}")]),
        ]

    def _each(self) -> list[Line]:
        """A variable that `for_each` assigns is a list afterwards. So the body assigns only its own variable."""
        if not self._affords(4):
            return []
        item, own, results = self._name("item"), self._name("own"), self._name("results")
        over, first = self._pick("[1, 4]", f"spread({self._value()})"), self._value()
        around = self._places, self._counters
        self._places, self._counters = [own], [*self._counters, *self._places]
        body = self._body(2, item)
        self._places, self._counters = around
        return [
            Line(f"{results} = []", ""),
            Line(f"for {item} in {over}:", f"with for_each({item}={over}) as {item}:"),
            *_same(f"    {own} = {first}"),
            *body,
            Line(f"    {results}.append(mix({own}, {item}))", f"    {results} = mix({own}, {item})"),
            *_same(f"{self._place()} = measure({results})"),
        ]

    def _unrolled(self) -> list[Line]:
        index = self._name("index")
        return _same(f"for {index} in range(2):") + self._body(2, index)

    def _guard(self) -> list[Line]:
        body = self._body() + _indented(self._fail())
        kind = self._pick("except", "code", "finally", "rented", "suppress")
        if kind == "except":
            caught = self._pick("Exception", "(ValueError, Rejected)", "LookupError")
            return _same("try:") + body + _same(f"except {caught}:") + self._body()
        if kind == "code":
            return _same("try:") + body + _same("except Rejected as error:", f"    {self._place()} = error.code")
        if kind == "finally":
            return _same("try:") + body + _same("finally:") + _indented(self._call() or self._copy())
        if kind == "rented" and self._affords(1):
            return _same(f"with rented({self._value()}):") + body
        return _same("with contextlib.suppress(ValueError, Rejected):") + body

    def _define(self) -> list[Line]:
        name, test = self._name("inner"), self._condition()
        shared = ", ".join(filter(str.isidentifier, [*self._places, "items"]))
        lines = _same(f"def {name}({name}_value):", f"    nonlocal {shared}") + self._body(2, f"{name}_value")
        call = _same(f"{name}({self._value()})")
        in_branch = [Line(f"if {test}:", f"with when({test}):"), *_indented(call)]
        in_loop = [Line("for _ in range(2):", f"with repeat() as {name}_loop:"), *_indented(call)]
        in_loop.append(Line("", f"    {name}_loop.until({name}_loop.round >= 2)"))
        return lines + self._random.choice([call + call, in_branch, in_loop])
