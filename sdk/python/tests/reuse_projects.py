"""Writes the code and the data of a generated case.

The folder `root` has these entries:

    project/            the workflow `flow` in flow.py, with its modules, scripts and settings
    site-packages/      an installed library
    data/               data files
    scratch/            the folder that the steps share
    effects/            a text file and databases, to which the steps add rows
    status/outage       fails one step while it exists
    .cache/executions   a line for each successful call of a step
"""

from __future__ import annotations

import textwrap
from pathlib import Path
from typing import NamedTuple

from reuse_cases import Case, Step
from reuse_sources import HELPERS, Database, Hdf5, Source, State

_HEAD = """\
import configparser, contextlib, glob, json, os, shutil, sqlite3, subprocess, sys
from pathlib import Path
{imports}
ROOT = {root!r}

def setting(file):
    parser = configparser.ConfigParser()
    parser.read(file)
    return parser.getint("train", "value", fallback=0)

def query(file, text, *values):
    with contextlib.closing(sqlite3.connect(f"{{ROOT}}/{{file}}")) as database, database:
        return [row[0] for row in database.execute(text, values)]

def append(file, line):
    with open(f"{{ROOT}}/{{file}}", "a") as opened:
        print(line, file=opened)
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
_ALERT = """\
@meson.step(retries=0{options})
def alert(text):
    print(text)
"""
_HANDLERS = {
    "except": ["except Exception as error:", '    alert(f"failed: {type(error).__name__}")', "    raise"],
    "finally": ["finally:", '    alert("ended")'],
}
_SUBMIT = """\
if __name__ == "__main__":
    print(flow.with_options(from_run=sys.argv[1] or None).submit().id)
"""
# Lines that add `row`.
_EFFECTS = {
    "file": ['append("effects/rows.txt", row)'],
    "SQLite": ['query("effects/rows.db", "insert into rows values (?)", row)'],
    "MLflow": [
        'os.environ["MLFLOW_DISABLE_TELEMETRY"] = "true"',
        "import mlflow",
        'tracking = mlflow.MlflowClient(f"sqlite:///{ROOT}/effects/mlflow.db")',
        'tracking.log_metric(tracking.create_run("0", tags={"row": row}).info.run_id, "loss", 0.5)',
    ],
}
# The line that fails, by language and failure. That of a typo is correct until its first letter is doubled.
_FAULTS = {
    "py": {
        "outage": 'assert not os.path.exists(f"{ROOT}/status/outage")',
        "typo": 'print("done")',
        "missing key": 'assert os.environ["UPLOAD_KEY"]',
        "missing table": 'query("effects/rows.db", "select * from targets")',
    },
    "sh": {"outage": 'test ! -e "$ROOT/status/outage"', "typo": "echo done", "missing key": 'test -n "$UPLOAD_KEY"'},
    "R": {
        "outage": 'stopifnot(!file.exists(file.path(ROOT, "status/outage")))',
        "typo": 'print("done")',
        "missing key": 'stopifnot(nzchar(Sys.getenv("UPLOAD_KEY")))',
    },
}


class Layout(NamedTuple):
    """The files of a case in one state."""

    case: Case
    root: Path
    # The name of the workflow.
    name: str
    state: State

    def files(self) -> dict[str, str | Database | Hdf5]:
        """Returns the contents by their paths below `root`."""
        case, state = self.case, self.state
        files: dict[str, str | Database | Hdf5] = {"project/conf/README": "Local settings.\n"}
        files.update({f"{it}/README": "" for it in ("scratch", "status", "effects", ".cache")})
        for source, value in state.values.items():
            if value is not None:
                files.update(self._files_of(source))
        if state.is_broken and case.failure == "outage":
            files["status/outage"] = ""
        if any(it.effect == "SQLite" for it in case.steps):
            tables = ["rows"] + ["targets"] * (case.failure == "missing table" and not state.is_broken)
            files["effects/rows.db"] = Database("".join(f"create table if not exists {it} (line);" for it in tables))
        if case.kind == "scripts":
            files.update({f"project/{it.name}.{it.language}": self._script(it) for it in case.steps})
        parts = self._chain() if case.kind == "scripts" else self._module()
        return {**files, "project/flow.py": "\n".join([*parts, _SUBMIT])}

    def _files_of(self, source: Source) -> dict[str, str | Database | Hdf5]:
        templates = source.kind.files
        if source.name == "helper":
            languages = {it.language.replace("function", "py") for it in self.case.readers(source)}
            templates = {f"project/helper#.{it}": HELPERS[it] for it in languages}

        def fill(it):
            return self.state.fill(it, source) if isinstance(it, str) else type(it)(fill(it.text))

        return {fill(path): fill(content) for path, content in templates.items()}

    def _env(self) -> dict[str, str]:
        """Returns the variables with which the agents find their library."""
        needs_path = self.case.is_apart and any(it.uses_library for it in self.case.steps)
        return {"PYTHONPATH": str(self.root / "site-packages")} if needs_path else {}

    def _head(self, steps: list[Step], *imports: str) -> list[str]:
        sources = sorted({source for it in steps for source in it.sources})
        if any(it.uses_library for it in steps):
            imports += ("import envconfig",)
        definitions = [self.state.fill(it.kind.definition, it) for it in sources if it.kind.definition]
        return [_HEAD.format(root=str(self.root), imports="\n".join(imports)), *definitions]

    def _reads(self, step: Step) -> list[str]:
        return [self.state.fill(it.kind.read(step.language), it) for it in step.sources]

    def _fault(self, step: Step) -> list[str]:
        if step is not self.case.failing:
            return []
        line = _FAULTS["py" if step.is_python else step.language][self.case.failure]
        return [line[0] * (self.case.failure == "typo" and self.state.is_broken) + line]

    def _python(self, step: Step, call: str) -> list[str]:
        """Returns the lines that compute `seen`, and have the effects. `call` is the text of an f-string."""
        lines = [self.state.fill(it.kind.prelude, it) for it in step.sources if it.kind.prelude]
        lines.append(f"seen = [{', '.join(self._reads(step))}]")
        if step.after:
            lines.append('seen.append(earlier["results"])')
        # Rows and files of later steps can be left from the failed run.
        if step.reads_rows:
            names = 'query("effects/rows.db", "select distinct substr(line, 1, 5) from rows")'
            lines.append(f'seen.append(sorted(it for it in {names} if it < "{step.name}"))')
        if step.reads_scratch:
            lines.append(f'parts = [it for it in sorted(Path(folder).glob("step*")) if it.name < "{step.name}"]')
            lines.append('seen.append({"scratch": [it.read_text() for it in parts]})')
        if step.writes_scratch:
            lines.append(f'Path(folder, "{step.name}").write_text(repr(seen))')
        if step.effect:
            lines += [f'row = f"{call} {{json.dumps(seen)}}"', *_EFFECTS[step.effect]]
        return [*lines, *self._fault(step), f'append(".cache/executions", f"{call}")']

    def _script(self, step: Step) -> str:
        name = step.name
        if step.language == "py":
            lines = [*self._head([step]), *self._python(step, name), f'Path("{name}.txt").write_text(repr(seen))']
        elif step.language == "sh":
            lines = ["set -e", f"ROOT='{self.root}'", f'seen="{" ".join(self._reads(step))}"']
            lines += [f'echo "{name} $seen" >> "$ROOT/effects/rows.txt"'] * bool(step.effect)
            lines += [*self._fault(step), f'echo "$seen" > {name}.txt', f'echo {name} >> "$ROOT/.cache/executions"']
        else:
            lines = [f'ROOT <- "{self.root}"', f"seen <- c({', '.join(self._reads(step))})"]
            lines += ['add <- function(file, ...) cat(..., "\\n", file = file.path(ROOT, file), append = TRUE)']
            lines += [f'add("effects/rows.txt", "{name}", seen)'] * bool(step.effect)
            lines += [*self._fault(step), f'cat(seen, file = "{name}.txt")', f'add(".cache/executions", "{name}")']
        return "\n".join(lines) + "\n"

    def _chain(self) -> list[str]:
        programs = {"py": '"{}.py"', "sh": '["sh", "{}.sh"]', "R": '["Rscript", "{}.R"]'}
        lines = ["import sys\nimport meson\n", f"@meson.workflow(name={self.name!r})\ndef flow():\n    return {{"]
        for it in self.case.steps:
            env = f", env={self._env()}" if self._env() and it.uses_library else ""
            script = f"meson.Script({programs[it.language].format(it.name)}, {_options(it)}{env})"
            lines.append(f'        "{it.name}": {script}().files,')
        return [*lines, "    }\n"]

    def _module(self) -> list[str]:
        case, state = self.case, self.state
        listed = {"settings": "settings#.ini", "settings at import": "settings#.ini", "listed folder": "tables#"}
        files = ["conf", *(state.fill(listed[it.name], it) for it in state.values if it.name in listed)]
        parts = self._head(case.steps, "import meson")
        parts += [self._function(it, f", files={files}" * (it is case.lists_files)) for it in case.steps]
        if case.lease:
            parts.append(_LEASE.format(options=", cleanup=True" * (case.kind == "graph"), **case.lease._asdict()))
        if case.scratch == "with":
            parts.append(_CONTEXT_MANAGER.format(**case.lease._asdict()))
        if case.alert:
            parts.append(_ALERT.format(options=", undoes=False" * case.alert.is_declared))
        defaults: dict[str, object] = {"env": self._env()} if self._env() else {}
        if case.kind == "graph" and not case.lists_files:
            defaults["files"] = files
        options = f", dynamic=True, files={files}" * (case.kind == "dynamic") + f", defaults={defaults}" * bool(
            defaults
        )
        return [*parts, f"@meson.workflow(name={self.name!r}{options})\ndef flow():\n{_block(self._body())}\n"]

    def _arguments(self, step: Step) -> dict[str, str]:
        given = {f"given{it.number}": self.state.fill(it.kind.passed, it) for it in step.sources if it.kind.passed}
        if step.after:
            given["earlier"] = f'{{"results": results["{step.after.name}"]}}'
        if step.reads_scratch or step.writes_scratch:
            given["folder"] = self.case.lease.used if self.case.lease else 'f"{ROOT}/scratch"'
        return given

    def _function(self, step: Step, options: str) -> str:
        lines = self._python(step, f"{step.name}.{{call}}")
        # Only the folder connects the first step to those that read its file.
        lines.append("return None" if step.writes_scratch and step is self.case.steps[0] else "return seen")
        parameters = ", ".join(["call", *self._arguments(step)])
        return f"@meson.step({_options(step)}{options})\ndef {step.name}({parameters}):\n{_block(lines)}\n"

    def _body(self) -> list[str]:
        case, lines = self.case, []
        for step in case.steps:
            calls = [
                f"{step.name}({', '.join([str(it), *self._arguments(step).values()])})" for it in range(step.calls)
            ]
            lines.append(f'results["{step.name}"] = [{", ".join(calls)}]')
        if case.alert:
            start = case.alert.start
            lines = [*lines[:start], "try:", _block(lines[start:]), *_HANDLERS[case.alert.clause]]
        elif case.scratch == "cleanup":
            lines = ["lease = acquire()", *lines, f"release({case.lease.released})"]
        elif case.scratch == "finally":
            lines = ["lease = acquire()", "try:", _block(lines), "finally:", f"    release({case.lease.released})"]
        elif case.scratch == "with":
            lines = ["with leased() as lease:", _block(lines)]
        return ["results = {}", *lines, "return results"]


def _options(step: Step) -> str:
    return "retries=0" + ", cache=True" * step.is_cached + ", warm=True" * step.is_warm


def _block(lines: list[str]) -> str:
    return textwrap.indent("\n".join(lines), "    ")
