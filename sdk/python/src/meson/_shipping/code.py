"""Describes the code of each step by digests, so that a later run with `--from` finds the unchanged steps.

See `StepCode` in crates/core/src/run/origin.rs. Unlike a cached step, such a step can open all files of the bundle.
So each file in any argument `files` counts for it. Scripts and modules count only if it names or reaches them.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Set
from functools import cache
from typing import Any

from .keys import OF_TERMINAL, variables_digest
from .project import Definition, Project, argv_of, with_workflows

Step = dict[str, Any]

# A checkpoint stays usable after a change of these files. All others are data.
_CODE = (".py", ".R", ".r", ".sh", ".jar", ".scala", ".so", ".ipynb", ".md", " (installed)")
# The report of a change names up to this many files or variables.
_NAMED = 4
# See `MAX_CODE_BYTES` in crates/engine/src/admission/stages.rs. The remaining steps depend on the whole bundle.
_MAX_BYTES = 60_000
_PARAMETERS = "(parameters "
_SHELL_VARIABLE = re.compile(rb"\$\{?([A-Za-z_]\w*)")
_VARIABLE = re.compile(rb"""(?:environ(?:\[|\.get\()|getenv\()\s*["'](\w+)""")


def describe(
    project: Project, definition: Definition, listed: set[str], copied: Set[str] = frozenset()
) -> dict[str, Any]:
    """Returns the field `code` of a submission. `listed` has the paths in the arguments `files`.

    Those in `copied` are there only because a `Script` gets the whole project.
    """
    uses: dict[str, list[tuple[Definition, Step]]] = {}
    for workflow, step in with_workflows(definition):
        if name := _name(project, workflow, step):
            uses.setdefault(name, []).append((workflow, step))
    called = {call[0] for same in uses.values() if (call := project.call_of(same[0][1]))}
    of_functions = listed - called - {it for it in copied if it.endswith(".py")}

    @cache
    def all_code(is_function: bool) -> dict[str, str]:
        return _unparsed(project, called if is_function else set(), definition["name"])

    found, size = {}, 0
    for name, same in uses.items():
        step = _joined([step for _, step in same])
        workflows = {id(workflow): workflow for workflow, _ in same}.values()
        around = {part: [it for one in workflows for it in one.get(part, ())] for part in ("params", "nodes")}
        whole = of_functions if project.call_of(step) else listed
        is_function, key = bool(project.call_of(step)), {}
        if any(it.endswith(".py") for it in whole):
            key = dict(all_code(is_function))
        if is_function or not key:
            key = {**_key(project, {"name": definition["name"], **around}, step, same[-1][1], whole), **key}
        if not is_function:
            key.update(_shell_variables(project, step, definition["name"]))
        entry = _entry(key)
        size += len(json.dumps({name: entry}))
        if size > _MAX_BYTES:
            break
        found[name] = entry
    return found


def _unparsed(project: Project, without: set[str], salt: str) -> dict[str, str]:
    """Returns the key for listed Python files, which may import any module. Their analysis would take too long."""
    files = [path for path in project.bundle.files if path not in without]
    quoted = {it for path in files if path.endswith(".py") for it in project.bundle.fact(path, "env", _variables)}
    key = {f"${it}": variables_digest(it, set(), salt) for it in quoted if it in os.environ}
    return {**key, **{path: project.bundle.digest(path) for path in files}}


def _variables(source: bytes) -> list[str]:
    return [it.decode() for it in _VARIABLE.findall(source)]


def _shell_variables(project: Project, step: Step, salt: str) -> dict[str, str]:
    """Returns the key for the variables of this terminal that a command or a shell script names."""
    texts = [file.content for path, file in project.bundle.files.items() if path.endswith((".sh", ".bash"))]
    names = {
        it.decode() for text in [json.dumps(step["kind"]).encode(), *texts] for it in _SHELL_VARIABLE.findall(text)
    }
    return {f"${it}": variables_digest(it, set(step["env"]), salt) for it in names if not OF_TERMINAL.fullmatch(it)}


def _name(project: Project, workflow: Definition, step: Step) -> str:
    """Returns an empty name if a step needs no entry."""
    installs_packages = argv_of(step)[1:3] == ["-I", "-c"]
    if installs_packages or not {"command", "docker", "spark"}.intersection(step["kind"]):
        return ""
    return argv_of(step)[3] if project.call_of(step) else f"{workflow['name']}/{step['name']}"


def _joined(steps: list[Step]) -> Step:
    """Returns a step that reads all that these calls of one function read."""
    joined = {"kind": steps[0]["kind"]}
    for part in ("inputs", "env", "secrets"):
        common = set.intersection(*(set(it.get(part, ())) for it in steps))
        joined[part] = dict.fromkeys(sorted(common), "")
    # Their texts can name code and files.
    joined["inputs"][""] = [[it.get("inputs"), it.get("env")] for it in steps]
    return joined


def _key(project: Project, workflow: Definition, step: Step, last: Step, whole: set[str]) -> dict[str, str]:
    """Returns the key that the step would have in the cache, with all files that its texts lead to."""
    call = project.call_of(step)
    others = set(project.bundle.files) - {call and call[0]}
    # Only Python is analyzed, so another program may compute the name of a file.
    named = {it for it in (whole if call else others) if not it.endswith(".py")}
    given = json.dumps([step["inputs"], None if call else step["kind"]], ensure_ascii=False)
    while True:
        key, texts = project.key_without_cache(workflow, step, last, named, whole)
        texts += given
        modules = set(re.findall(r"-m\W+([\w.]+)", texts))
        more = {it for it in others - named if os.path.basename(it) in texts or _module(it) in modules}
        # The key has all of these already.
        more -= {it for it in key if it.endswith("__init__.py") or not it.endswith(".py")}
        if not more:
            return key
        named |= more


def _module(path: str) -> str:
    return path.removesuffix(".py").removesuffix("/__main__").replace("/", ".")


def _entry(key: dict[str, str]) -> dict[str, Any]:
    listed = next((it[len(_PARAMETERS) : -1].split() for it in key if it.startswith(_PARAMETERS)), ["*"])
    variables = {name[1:]: it for name, it in key.items() if it and name.startswith("$")}
    files = {name: it for name, it in key.items() if it and not name.startswith("$")}
    code = {name: it for name, it in files.items() if name.endswith(_CODE)}
    data = {name: it for name, it in files.items() if name not in code}
    # Code that passes on all variables must not lose its checkpoint in another terminal.
    everything = {"environment": variables.pop("*")[:24]} if "*" in variables else {}
    return {
        "code": {**_parts(code, "code in", "code"), **everything},
        "inputs": {**_parts(data, "file", "files"), **_parts(variables, "environment variable", "environment")},
        "parameters": None if "*" in listed else listed,
    }


def _parts(digests: dict[str, str], one: str, many: str) -> dict[str, str]:
    if len(digests) > _NAMED:
        return {many: hashlib.sha256(json.dumps(sorted(digests.items())).encode()).hexdigest()[:24]}
    return {f"{one} {name}": it[-24:] for name, it in digests.items()}
