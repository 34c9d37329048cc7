"""Generates small projects whose first run fails, with the edits that their user makes afterwards.

    case = generate(seed)
    case.files(root, name, case.before)    # the project, and the library and data around it
    case.variables(case.after)

A `Source` is anything that a step reads, and a `State` has the values of all sources. Each step returns the values that
it has seen, so a stale step changes the result. This module knows what each step reads, but no rule of reuse.

The folder `root` has these entries:

    project/         the workflow `flow` in flow.py, with its modules, scripts and settings
    site-packages/   an installed library
    data/            data files
    scratch/         the folder that the steps share
    status/outage    fails one step while it exists
    log/executions   a line for each successful call of a step
"""

from __future__ import annotations

import random
import shutil
import textwrap
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

# How a function or script reads each kind of source. `#` stands for the number of the source.
_PYTHON = {
    "settings": 'setting("settings#.ini")',
    "optional file": 'setting("conf/local#.ini")',
    "listed folder": 'sorted(glob.glob("tables#/*.csv"))',
    "variable": 'os.environ.get("RATE_#", "unset")',
    "computed variable": "envconfig.text(f\"{'eu#'.upper()}_RATE\")",
    "variable of a subprocess": 'subprocess.check_output(["sh", "-c", "echo $LEVEL_#"], text=True)',
    "library": "envconfig.DEFAULT",
    "data": 'Path(ROOT, "data/rows#.csv").read_text()',
    "helper": "helper#.scale()",
    "constant": "CONSTANT_#",
    "code": "VALUE",
}
_FUNCTION = {
    **_PYTHON,
    "settings at import": "SETTING_#",
    "class": "given#().predict()",
    "object": "given#.predict()",
    "function": "given#()",
    "nested object": 'given#["models"][0].predict()',
    "nested value": 'given#["layers"][1]["size"]',
}
_SH = {
    "settings": "$(sed -n 's/^value = //p' settings#.ini)",
    "optional file": "$(if [ -f conf/local#.ini ]; then tail -n 1 conf/local#.ini; fi)",
    "listed folder": "$(echo tables#/*.csv)",
    "variable": "${RATE_#:-unset}",
    "computed variable": '$(region=EU#; printenv "${region}_RATE" || true)',
    "variable of a subprocess": "$(sh -c 'echo $LEVEL_#')",
    "helper": "$(. ./helper#.sh; scale)",
    "code": "VALUE",
}
_R = {
    "settings": 'readLines("settings#.ini")',
    "optional file": 'if (file.exists("conf/local#.ini")) readLines("conf/local#.ini")',
    "listed folder": 'list.files("tables#")',
    "variable": 'Sys.getenv("RATE_#")',
    "computed variable": 'Sys.getenv(paste0(toupper("eu#"), "_RATE"))',
    "helper": 'source("helper#.R")$value()',
    "code": "VALUE",
}
_READS = {"function": _FUNCTION, "py": _PYTHON, "sh": _SH, "R": _R}
# The argument that a workflow passes for a source.
_PASSED = {
    "class": "Model#",
    "object": "Model#()",
    "function": "loss#",
    "nested object": '{"models": [Model#()]}',
    "nested value": '{"layers": [0, {"size": VALUE}]}',
}
_VARIABLES = {"variable": "RATE_#", "computed variable": "EU#_RATE", "variable of a subprocess": "LEVEL_#"}
_HELPERS = {
    "py": "FACTOR = VALUE\n\ndef scale():\n    return FACTOR\n",
    "sh": "scale() { echo VALUE; }\n",
    "R": "function() VALUE\n",
}
_INI = "[train]\nvalue = VALUE\n"
_LIBRARY = 'import os\n\nDEFAULT = VALUE\n\ndef text(name):\n    return os.environ.get(name, "unset")\n'
_CLASS = "class Model#:\n    def predict(self):\n        return VALUE\n"
_DEFINITIONS = {
    "constant": "CONSTANT_# = VALUE\n",
    "settings at import": 'SETTING_# = setting("settings#.ini")\n',
    "helper": "import helper#\n",
    "class": _CLASS,
    "object": _CLASS,
    "nested object": _CLASS,
    "function": "def loss#():\n    return VALUE\n",
}
_HEAD = """\
import configparser, contextlib, glob, os, shutil, subprocess, sys
from pathlib import Path
{imports}
ROOT = {root!r}

def setting(file):
    parser = configparser.ConfigParser()
    parser.read(file)
    return parser.getint("train", "value", fallback=0)

def note(call):
    with open(f"{{ROOT}}/log/executions", "a") as file:
        print(call, file=file)
"""
_LEASE = """\
@meson.step(retries=0)
def acquire():
    folder = f"{{ROOT}}/scratch/lease"
    os.makedirs(f"{{folder}}/work")
    return {returned}

@meson.step(retries=0{options})
def release(lease):
    shutil.rmtree({folder})
"""
_CONTEXT_MANAGER = """\
@contextlib.contextmanager
def leased():
    lease = acquire()
    try:
        yield lease
    finally:
        release({released})
"""
_SUBMIT = """\
if __name__ == "__main__":
    print(flow.with_options(from_run=sys.argv[1] or None).submit().id)
"""


class Lease(NamedTuple):
    """The expressions that take the path of the scratch folder from step to step."""

    returned: str  # by `acquire`
    used: str  # the argument of the steps
    released: str  # the argument of `release`
    folder: str  # the path in `release`


_GRAPH_LEASES = [
    Lease("folder", "lease", "lease", "lease"),
    Lease('{"folder": folder}', 'lease["folder"]', "lease", 'lease["folder"]'),
    Lease("folder, 7", "lease[0]", "lease[0]", "lease"),
    Lease('{"top": folder, "work": f"{folder}/work"}', 'lease["work"]', 'lease["top"]', "lease"),
]
_DYNAMIC_LEASES = [
    *_GRAPH_LEASES[:3],
    Lease("folder", 'f"{lease}/work"', "lease", "lease"),
    Lease("folder", "lease", '{"folders": (lease,)}', 'lease["folders"][0]'),
    Lease('f"{folder}/work"', "lease", "os.path.dirname(lease)", "lease"),
]


class Source(NamedTuple):
    kind: str
    number: int

    @property
    def is_outside(self) -> bool:
        """Whether the source is outside of what a user submits: the project and the variables."""
        return self.kind in ("library", "data")


class State(NamedTuple):
    # `None`: the file or variable does not exist.
    values: dict[Source, int | None]
    # Whether the cause of the failure is still there.
    is_broken: bool

    def fill(self, template: str, source: Source) -> str:
        return template.replace("#", str(source.number)).replace("VALUE", str(self.values[source]))


@dataclass
class Step:
    name: str
    # "function", or the extension of a script.
    language: str
    sources: list[Source] = field(default_factory=list)
    # The earlier step whose result it gets.
    after: Step | None = None
    writes_scratch: bool = False
    reads_scratch: bool = False
    is_cached: bool = False
    is_warm: bool = False
    calls: int = 1

    @property
    def options(self) -> str:
        return "retries=0" + ", cache=True" * self.is_cached + ", warm=True" * self.is_warm

    @property
    def uses_library(self) -> bool:
        kinds = {it.kind for it in self.sources}
        return self.language in ("function", "py") and bool(kinds & {"library", "computed variable"})

    def reads(self, state: State) -> list[str]:
        return [state.fill(_READS[self.language][it.kind], it) for it in self.sources]


@dataclass
class Case:
    # "graph", "dynamic" or "scripts".
    kind: str
    steps: list[Step]
    # "", "shared", or how it is released: "cleanup", "finally" or "with".
    scratch: str
    lease: Lease | None
    # The step of a graph that lists the `files`. `None`: the workflow lists them.
    lists_files: Step | None
    failing: Step
    # "outage" or "typo".
    failure: str
    before: State
    after: State

    @property
    def retried(self) -> State:
        """The submitted project and variables, with the present world around them."""
        values = {it: (self.after if it.is_outside else self.before).values[it] for it in self.before.values}
        return State(values, self.failure == "typo")

    def changes(self, state: State) -> list[Source]:
        return [it for it, value in state.values.items() if value != self.before.values[it]]

    def readers(self, source: Source) -> list[Step]:
        if source.kind == "settings at import":
            return self.steps
        if source.kind == "library":
            return [it for it in self.steps if it.uses_library]
        return [it for it in self.steps if source in it.sources]

    def has_own_file(self, source: Source) -> bool:
        """Whether the source is the content of an existing file that only its `readers` open."""
        exists = None not in (self.before.values[source], self.after.values[source])
        code = ("helper", "constant", "code") if self.kind == "scripts" else ()
        return exists and source.kind in ("settings", "optional file", "data", *code)

    def describe_edit(self) -> str:
        edits = [f"the {self.failure} in {self.failing.name} is gone"]
        for it in self.changes(self.after):
            readers = ", ".join(step.name for step in self.readers(it)) or "no step"
            edits.append(f"{it.kind} {it.number} of {readers}: {self.before.values[it]} -> {self.after.values[it]}")
        return "; ".join(edits)

    def variables(self, state: State) -> dict[str, str]:
        present = [it for it, value in state.values.items() if it.kind in _VARIABLES and value is not None]
        return {state.fill(_VARIABLES[it.kind], it): str(state.values[it]) for it in present}

    def files(self, root: Path, name: str, state: State) -> dict[str, str]:
        """Returns the texts by their paths below `root`. `name` is the name of the workflow."""
        files = {"project/conf/README": "Local settings.\n", "scratch/README": "", "status/README": ""}
        for source, value in state.values.items():
            if value is not None:
                templates = self._files_of(source, value).items()
                files.update({state.fill(path, source): state.fill(text, source) for path, text in templates})
        if state.is_broken and self.failure == "outage":
            files["status/outage"] = ""
        if self.kind == "scripts":
            files.update({f"project/{it.name}.{it.language}": self._script(it, root, state) for it in self.steps})
            parts = self._chain(name)
        else:
            parts = self._module(root, name, state)
        return {**files, "project/flow.py": "\n".join([*parts, _SUBMIT])}

    def _files_of(self, source: Source, value: int) -> dict[str, str]:
        if source.kind == "helper":
            languages = {it.language.replace("function", "py") for it in self.readers(source)}
            return {f"project/helper#.{it}": _HELPERS[it] for it in languages}
        info = "envconfig-VALUE.0.dist-info"
        return {
            "settings": {"project/settings#.ini": _INI},
            "settings at import": {"project/settings#.ini": _INI},
            "optional file": {"project/conf/local#.ini": _INI},
            "listed folder": {f"project/tables#/{it}.csv": "rows\n" for it in (0, value)},
            "data": {"data/rows#.csv": "VALUE\n"},
            "library": {
                "site-packages/envconfig.py": _LIBRARY,
                f"site-packages/{info}/METADATA": "Metadata-Version: 2.1\nName: envconfig\nVersion: VALUE.0\n",
                f"site-packages/{info}/RECORD": f"envconfig.py,,\n{info}/METADATA,,\n{info}/RECORD,,\n",
                f"site-packages/{info}/top_level.txt": "envconfig\n",
            },
        }.get(source.kind, {})

    def _head(self, steps: list[Step], root: Path, state: State, *imports: str) -> list[str]:
        sources = sorted({source for it in steps for source in it.sources})
        if any(it.uses_library for it in steps):
            imports += ("import envconfig",)
        definitions = [state.fill(_DEFINITIONS[it.kind], it) for it in sources if it.kind in _DEFINITIONS]
        return [_HEAD.format(root=str(root), imports="\n".join(imports)), *definitions]

    def _fault(self, step: Step, state: State, outage: str, correct: str) -> list[str]:
        """Returns the line that fails. The typo doubles the first letter of the correct line."""
        if step is not self.failing:
            return []
        return [outage if self.failure == "outage" else correct[0] * state.is_broken + correct]

    def _python_fault(self, step: Step, state: State) -> list[str]:
        return self._fault(step, state, 'assert not os.path.exists(f"{ROOT}/status/outage")', 'print("done")')

    def _script(self, step: Step, root: Path, state: State) -> str:
        name, reads = step.name, step.reads(state)
        if step.language == "py":
            lines = [*self._head([step], root, state), f"seen = [{', '.join(reads)}]", *self._python_fault(step, state)]
            lines += [f'Path("{name}.txt").write_text(repr(seen))', f'note("{name}")']
        elif step.language == "sh":
            lines = ["set -e", f'seen="{" ".join(reads)}"']
            lines += self._fault(step, state, f"test ! -e '{root}/status/outage'", "echo done")
            lines += [f'echo "$seen" > {name}.txt', f"echo {name} >> '{root}/log/executions'"]
        else:
            lines = [f"seen <- c({', '.join(reads)})"]
            lines += self._fault(step, state, f'stopifnot(!file.exists("{root}/status/outage"))', 'print("done")')
            lines += [f'cat(seen, file = "{name}.txt")']
            lines += [f'cat("{name}\\n", file = "{root}/log/executions", append = TRUE)']
        return "\n".join(lines) + "\n"

    def _chain(self, name: str) -> list[str]:
        programs = {"py": '"{}.py"', "sh": '["sh", "{}.sh"]', "R": '["Rscript", "{}.R"]'}
        lines = ["import sys\nimport meson\n", f"@meson.workflow(name={name!r})\ndef flow():\n    return {{"]
        for it in self.steps:
            script = f"meson.Script({programs[it.language].format(it.name)}, {it.options})"
            lines.append(f'        "{it.name}": {script}().files,')
        return [*lines, "    }\n"]

    def _module(self, root: Path, name: str, state: State) -> list[str]:
        listed = {"settings": "settings#.ini", "settings at import": "settings#.ini", "listed folder": "tables#"}
        files = ["conf", *(state.fill(listed[it.kind], it) for it in state.values if it.kind in listed)]
        parts = self._head(self.steps, root, state, "import meson")
        parts += [self._function(it, state, f", files={files}" * (it is self.lists_files)) for it in self.steps]
        if self.lease:
            parts.append(_LEASE.format(options=", cleanup=True" * (self.kind == "graph"), **self.lease._asdict()))
        if self.scratch == "with":
            parts.append(_CONTEXT_MANAGER.format(**self.lease._asdict()))
        if self.kind == "dynamic":
            options = f", dynamic=True, files={files}"
        else:
            options = "" if self.lists_files else f', defaults={{"files": {files}}}'
        return [*parts, f"@meson.workflow(name={name!r}{options})\ndef flow():\n{_block(self._body(state))}\n"]

    def _arguments(self, step: Step, state: State) -> dict[str, str]:
        given = {f"given{it.number}": state.fill(_PASSED[it.kind], it) for it in step.sources if it.kind in _PASSED}
        if step.after:
            given["earlier"] = f'{{"results": results["{step.after.name}"]}}'
        if step.reads_scratch or step.writes_scratch:
            given["folder"] = self.lease.used if self.lease else 'f"{ROOT}/scratch"'
        return given

    def _function(self, step: Step, state: State, options: str) -> str:
        lines = [f"seen = [{', '.join(step.reads(state))}]"]
        if step.after:
            lines.append('seen.append(earlier["results"])')
        if step.reads_scratch:
            # Files of later steps can be left from the failed run.
            lines.append(f'parts = [it for it in sorted(Path(folder).glob("step*")) if it.name < "{step.name}"]')
            lines.append('seen.append({"scratch": [it.read_text() for it in parts]})')
        if step.writes_scratch:
            lines.append(f'Path(folder, "{step.name}").write_text(repr(seen))')
        lines += [*self._python_fault(step, state), f'note(f"{step.name}.{{call}}")']
        # Only the folder connects the first step to those that read its file.
        lines.append("return None" if step.writes_scratch and step is self.steps[0] else "return seen")
        parameters = ", ".join(["call", *self._arguments(step, state)])
        return f"@meson.step({step.options}{options})\ndef {step.name}({parameters}):\n{_block(lines)}\n"

    def _body(self, state: State) -> list[str]:
        lines = []
        for step in self.steps:
            arguments = self._arguments(step, state).values()
            calls = [f"{step.name}({', '.join([str(it), *arguments])})" for it in range(step.calls)]
            lines.append(f'results["{step.name}"] = [{", ".join(calls)}]')
        if self.scratch == "cleanup":
            lines = ["lease = acquire()", *lines, f"release({self.lease.released})"]
        elif self.scratch == "finally":
            lines = ["lease = acquire()", "try:", _block(lines), "finally:", f"    release({self.lease.released})"]
        elif self.scratch == "with":
            lines = ["with leased() as lease:", _block(lines)]
        return ["results = {}", *lines, "return results"]


def _block(lines: list[str]) -> str:
    return textwrap.indent("\n".join(lines), "    ")


def generate(seed: int) -> Case:
    """Returns the same case for the same seed. Without `Rscript`, sh replaces R."""
    rng = random.Random(seed)
    kind = rng.choice(["graph", "graph", "dynamic", "dynamic", "dynamic", "scripts", "scripts"])
    releases = {"graph": ["cleanup"], "dynamic": ["finally", "with"]}
    scratch = "" if kind == "scripts" else rng.choice(["", "", "shared", *releases[kind]])
    lease = None if scratch in ("", "shared") else rng.choice(_GRAPH_LEASES if kind == "graph" else _DYNAMIC_LEASES)
    count = rng.randint(2, 3) if lease else rng.choice([3, 3, 4, 5])

    library = Source("library", 0)
    values: dict[Source, int | None] = {library: 1}
    steps: list[Step] = []
    for index in range(count):
        step = Step(f"step{index + 1}", rng.choice(["py", "py", "sh", "sh", "R"]) if kind == "scripts" else "function")
        for _ in range(rng.randint(1, 3)):
            source = _choose_source(rng, step.language, list(values))
            values.setdefault(source, None if _may_be_absent(source) and rng.random() < 0.4 else 1)
            if source not in step.sources:
                step.sources.append(source)
        if step.language == "R" and not shutil.which("Rscript"):
            step.language = "sh"
        if scratch:
            step.writes_scratch = index == 0 or (index < count - 1 and rng.random() < 0.4)
            step.reads_scratch = index == count - 1 or (index > 0 and rng.random() < 0.5)
        step.is_cached = not step.writes_scratch and rng.random() < 0.45
        if kind != "scripts":
            step.after = rng.choice(steps) if steps and rng.random() < 0.5 else None
            step.is_warm = rng.random() < 0.25
            # The second call can get the process of the first, which has already read its files.
            step.calls = rng.randint(1, 2) if step.is_warm else 1
        steps.append(step)

    read = sorted({source for it in steps for source in it.sources})
    unread = Source("settings", len(values))
    values[unread] = 1
    failing = steps[-1] if rng.random() < 0.7 else rng.choice(steps[1:])
    case = Case(
        kind=kind,
        steps=steps,
        scratch=scratch,
        lease=lease,
        lists_files=rng.choice(steps) if kind == "graph" and rng.random() < 0.5 else None,
        failing=failing,
        failure=rng.choice(["outage", "outage", "outage", "typo"]),
        before=State(values, True),
        after=State(dict(values), False),
    )
    of_last = [it for it in read if case.has_own_file(it) and case.readers(it) == steps[-1:]]
    # An edit is most likely to be missed if a finished step has read the source.
    one = [rng.choice(rng.choice(steps[: steps.index(failing)]).sources)]
    two = rng.sample(read, min(2, len(read)))
    for source in rng.choice([[], [unread], of_last[:1] or one, of_last[:1] or one, one, one, one, one, two, two]):
        is_removed = _may_be_absent(source) and values[source] is not None and rng.random() < 0.3
        # 2 keeps the size of a file.
        case.after.values[source] = None if is_removed else rng.choice([2, 30])
    return case


def _choose_source(rng: random.Random, language: str, known: list[Source]) -> Source:
    shared = [it for it in known if it.number and it.kind in _READS[language]]
    if shared and rng.random() < 0.2:
        return rng.choice(shared)
    kind = rng.choice([*_READS[language], "settings"])
    return Source(kind, 0 if kind == "library" else len(known))


def _may_be_absent(source: Source) -> bool:
    return source.kind == "optional file" or source.kind in _VARIABLES
