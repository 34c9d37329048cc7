"""The callees of a dynamic workflow that release 0.6 or an earlier one has submitted.

Its run recognizes a call by a digest of the JSON that this release has written in Python, and its catalog has the same
format. So such a function keeps writing format 1. crates/core/src/definition/v1.rs reads it.
"""

from __future__ import annotations

import json
import os
from collections.abc import Container
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._graph.flow import Call
from .._graph.placeholders import Placeholder, Source
from .._graph.templates import literal
from .._runtime.context import CATALOG
from .._shipping.project import command_of, is_script
from .._values.uploads import Uploads
from . import fingerprints
from .callees import Callees
from .fragments import Fragment
from .futures import Future
from .inheritance import Inheritance

if TYPE_CHECKING:
    from .._schema import PackageFormat

_EXTERNAL = """printf 'data={"$external":%s}\\n' "$(cat "$MESON_INPUT_URL")" >> "$MESON_OUTPUT\""""


def read_callees(params: list[str], uploads: Uploads) -> Callees:
    """Reads the catalog of the running function, in either format."""
    root = os.path.join(os.environ["MESON_SANDBOX"], "work")
    with open(os.path.join(root, os.environ[CATALOG]), encoding="utf-8") as file:
        catalog = json.load(file)
    return (Callees if "format" in catalog else OldCallees)(root, catalog, params, uploads)


def _follow_label(call: Call) -> None:
    """In format 1, a `Script` with another label is a plain command."""
    if is_script(call.fields) and call.fields["flavour"] != "script":
        call.fields["kind"] = {"command": command_of(call.fields)["script"]}


class _OldInheritance(Inheritance):
    def add(self, fragment: Fragment, outputs: Future[Any]) -> None:
        _follow_label(fragment.calls[0])
        super().add(fragment, outputs)

    def _refuse(self, problem: str) -> None:
        """Lets the script run without these files, as the journal of its run has it."""


class OldCallees(Callees):
    def inheritance(self) -> Inheritance | None:
        """Returns `None` for release 0.4, whose scripts do not get the files of earlier ones."""
        return _OldInheritance() if self._catalog.get("inherits") else None

    def nodes(self, fragment: Fragment, taken: set[str]) -> list[dict[str, Any]]:
        _follow_label(fragment.calls[0])
        for call in (it for it in fragment.calls if "image" not in it.fields):
            is_batching = call.is_program and "batches" in command_of(call.fields)
            packages = self._installed(call) if call.step.packages else is_batching and self._catalog["own_packages"]
            if packages:
                call.arguments["python_environment"] = Placeholder(Source(packages[3:-2].strip(), "the packages"))
            elif is_batching and (image := os.environ.get("MESON_RUNTIME_IMAGE")):
                call.fields["image"] = image
        return super().nodes(fragment, taken)

    def _installed(self, call: Call) -> Any:
        key = json.dumps([call.step.packages, *map(call.fields.get, ("where", "regions", "pool"))])
        if key not in self._catalog["packages"]:
            raise MesonError("its packages were unknown when the run was submitted; submit the workflow again")
        return self._catalog["packages"][key]

    def packages(self, call: Call, format: PackageFormat, file: str) -> None:
        return None

    def _compiled(self, command: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        target, *options = command["argv"][3:]
        return target, json.loads(options[0]) if options else {}

    def key(self, nodes: list[dict[str, Any]], known: Container[str]) -> str:
        """Tries each place of `env` among the fields of a step, because it follows the order of the options."""
        places = range(max(len(it["kind"].get("step", ())) for it in nodes) + 1)
        keys = [fingerprints.of_json(_converted(nodes, it)) for it in places]
        return next(filter(known.__contains__, keys), keys[0])

    def sent(self, nodes: list[dict[str, Any]]) -> dict[str, object]:
        return {"nodes": _converted(nodes, 0)}


def _converted(nodes: list[dict[str, Any]], place: int) -> list[dict[str, Any]]:
    return [{**it, "kind": {"step": _step(it["kind"]["step"], place)}} if "step" in it["kind"] else it for it in nodes]


def _step(typed: dict[str, Any], place: int) -> dict[str, Any]:
    """Returns a step in format 1, with `env` at this place."""
    step, command = dict(typed), command_of(typed)
    options, script, workdir = dict(step.pop("options", {})), command.get("script", command), step.pop("workdir", None)
    image = step.pop("image", None)
    options.pop("stops_at_failure", None)
    settings = {
        **{name: " ".join(map(str, script.get(name, ()))) for name in ("shell_words", "optional_words")},
        "resumes": options.pop("resumes", False) and "1",
        "workdir": workdir is not None and literal(json.dumps(workdir)),
        **({} if "batches" in command else {"in_image": image}),
        **dict.fromkeys(options, "1"),
        "in_image": image,
        "used_again": step.pop("used_again", None),
    }
    env = {**step.pop("env", {}), **{f"MESON_{name.upper()}": it for name, it in settings.items() if it}}
    if command and "shell" not in command:
        step["kind"] = {"command": {"argv": _argv(*next(iter(command.items())))}}
    if cache := step.get("cache"):
        ignored = {f"(ignores {' '.join(cache['ignored'])})": ""} if "ignored" in cache else {}
        version = {"(version)": cache["version"]} if "version" in cache else {}
        step["cache"] = {"files": {**cache["files"], **ignored, **version}}
    retries = step.pop("retries", 2)
    fields = list(step.items())
    fields.insert(list(step).index("resources"), ("retries", retries))
    return dict([*fields[:place], ("env", env), *fields[place:]]) if env else dict(fields)


def _argv(program: str, fields: Any) -> Any:
    if program == "function":
        options = {name: value for it in fields["options"] for name, value in it.items()}
        return ["python3", "-m", "meson.call", fields["target"], json.dumps(options)]
    if program == "external":
        return ["sh", "-c", _EXTERNAL if fields["download"] else _EXTERNAL.replace("%s}", '%s,"download":false}')]
    own = {"batches": ["python3", "-m", "meson.batching", fields], "passing": ["python3", "-m", "meson.returned"]}
    return fields["argv"] if program == "script" else own.get(program, fields)
