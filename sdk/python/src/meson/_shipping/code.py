"""Describes the code of each step, so that a later run with `--from` finds the unchanged steps.

See `StepCode` in crates/core/src/run/origin.rs. The record of an attempt names whole files. These digests are finer,
so an edit of one function does not repeat the others in its file.
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import Any

from .keys import variables_digests
from .project import Definition, Project, texts_of, with_workflows

Step = dict[str, Any]

# The report of a change names up to this many files or variables.
_NAMED = 4
# See `MAX_CODE_BYTES` in crates/engine/src/admission/stages.rs. Later steps depend on each module they open.
_MAX_BYTES = 60_000
_VARIABLE = re.compile(rb"""(?:environ(?:\[|\.get\()|getenv\()\s*["'](\w+)""")
_SHELL_VARIABLE = re.compile(rb"\$\{?([A-Za-z_]\w*)")


def describe(project: Project, definition: Definition, listed: set[str]) -> dict[str, Any]:
    """Returns the field `code` of a submission. `listed` has the paths in the arguments `files`."""
    uses: dict[str, list[tuple[Definition, Step]]] = {}
    for workflow, step in with_workflows(definition):
        if name := _name(project, workflow, step):
            uses.setdefault(name, []).append((workflow, step))
    # A step may run a listed file as a program, or read it as text.
    whole = listed - {call[0] for same in uses.values() if (call := project.call_of(same[0][1]))}
    found, size, of_scripts = {}, 0, None
    for name, same in uses.items():
        step = _joined([step for _, step in same])
        entry: dict[str, Any] = {"code": {}, "parameters": None}
        if project.call_of(step):
            workflows = {id(workflow): workflow for workflow, _ in same}.values()
            around = {part: [it for one in workflows for it in one.get(part, ())] for part in ("params", "nodes")}
            digests, key = project.reached_code(around, step, same[-1][1])
            variables, parameters = key.variables(), key.parameters()
            entry["code"] = _parts(digests, "code in", "code")
            entry["parameters"] = None if "*" in parameters else sorted(parameters)
            entry["modules"] = sorted(digests.keys() - whole)
        else:
            of_scripts = _named_in_scripts(project) if of_scripts is None else of_scripts
            variables = of_scripts | {it.decode() for it in _SHELL_VARIABLE.findall(json.dumps(step["kind"]).encode())}
        values = variables_digests(variables, {*step["env"], *step["secrets"]}, definition["name"])
        entry["inputs"] = _parts(values, "environment variable", "environment")
        if size + len(json.dumps({name: entry})) > _MAX_BYTES and "modules" in entry:
            entry["modules"] = []
        size += len(json.dumps({name: entry}))
        if size > _MAX_BYTES:
            break
        found[name] = entry
    return found


def _named_in_scripts(project: Project) -> set[str]:
    """Returns the variables that protect a checkpoint if its attempts have left no record."""

    def named(path: str) -> list[str]:
        pattern = _VARIABLE if path.endswith(".py") else _SHELL_VARIABLE
        return project.bundle.fact(path, "env", lambda text: [it.decode() for it in pattern.findall(text)])

    return {it for path in project.bundle.files if path.endswith((".py", ".sh", ".bash")) for it in named(path)}


def _name(project: Project, workflow: Definition, step: Step) -> str:
    """Returns an empty name if a step needs no entry."""
    if not {"command", "docker", "spark"}.intersection(step["kind"]):
        return ""
    return ":".join(project.call_of(step) or ()) or f"{workflow['name']}/{step['name']}"


def _joined(steps: list[Step]) -> Step:
    """Returns a step that reads all that these calls of one function read."""
    joined = {"kind": steps[0]["kind"]}
    for part in ("inputs", "env", "secrets"):
        common = set.intersection(*(set(it.get(part, ())) for it in steps))
        joined[part] = dict.fromkeys(sorted(common), "")
    # Their texts can name code and files.
    joined["inputs"][""] = [texts_of(it) for it in steps]
    return joined


def _parts(digests: dict[str, str], one: str, many: str) -> dict[str, str]:
    if len(digests) > _NAMED:
        return {many: hashlib.sha256(json.dumps(sorted(digests.items())).encode()).hexdigest()[:24]}
    return {f"{one} {name}": it[-24:] for name, it in digests.items()}
