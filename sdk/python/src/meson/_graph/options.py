"""The arguments of `@step` and `@workflow`, and the functions for their values, like `auto(...)` and `cron(...)`.

They have the names and meanings of the workflow language: docs/reference/language.md. This module converts them to the
fields of a definition (crates/core/src/definition). The coordinator checks their values.
"""

from __future__ import annotations

import os
import re

from .. import MesonError
from .cache_keys import CacheKey
from .._shipping.bundle import SAME_PACKAGES
from .placeholders import Placeholder, Text

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence
    from typing import Any, Literal, TypedDict, Union

    Amount = Union[str, int, float]

    class StepOptions(TypedDict, total=False):
        """The arguments of `@step`."""

        name: str
        title: str
        kind: str
        env: Mapping[str, object]
        files: Sequence[str | os.PathLike[str]]
        requirements: str
        lock: str
        same_packages: bool
        image: str
        cache: bool | CacheKey
        outputs: Sequence[str]
        produces: Setting | Sequence[Setting]
        resources: Mapping[str, object] | Setting
        where: str
        prefer: str
        spread: Literal["agents", "zones"]
        preemptible: bool
        priority: int
        cleanup: bool
        undoes: bool
        read_only_inputs: bool
        one_log: bool
        warm: bool
        cold: bool
        observe: bool
        gang: Setting
        limits: Mapping[str, int]
        retries: int
        retry_delay: str
        timeout: str
        max_silence: str
        unreachable: str
        deadline: str
        region: str | Sequence[str]
        pool: str
        owner: str

    class WorkflowOptions(TypedDict, total=False):
        """The arguments of `@workflow`."""

        name: str
        doc: str
        owner: str
        region: str
        replication: Literal["regional", "global"]
        residency: str | Sequence[str]
        retention: str
        schedule: str | Setting
        deadline: str
        notify: Sequence[str] | Mapping[str, Sequence[str]]
        max_runs: int
        dynamic: bool
        resources: Mapping[str, object] | Setting
        files: Sequence[str | os.PathLike[str]]
        defaults: StepOptions
        triggers: Setting | Sequence[Setting]


# The same units as in crates/core/src/units.rs.
_DURATIONS = {
    unit: factor
    for factor, units in [
        (1, "ms"),
        (1_000, "s sec secs second seconds"),
        (60_000, "m min mins minute minutes"),
        (3_600_000, "h hr hrs hour hours"),
        (86_400_000, "d day days"),
        (604_800_000, "w week weeks"),
    ]
    for unit in units.split()
}
_ENDINGS = ("", "b", "i", "ib")
_SIZES = {"b": 1, **{unit + end: 1 << 10 * power for power, unit in enumerate("kmgt", 1) for end in _ENDINGS}}
_AMBIGUOUS = {
    r"\d,\d": "a comma can separate thousands or decimals",
    r"\d\s*$": "a number has no unit",
    r"\d\s*(mo|months?|y|years?)\b": "months and years differ in length",
}
_PACKAGES = {"requirements", "lock", "same_packages", "image"}
_USUAL_EVENTS = ("failed", "recovered", "late", "stuck", "approval")
_EVENTS = (*_USUAL_EVENTS, "succeeded", "skipped")
_DEFAULT_RESOURCES = {"cpus": 500, "mem": 256 << 20, "disk": 0, "gpus": 0, "ports": 0, "stated": False}


class Setting:
    """The result of a function like `auto(...)`: a value for one argument of `@step` or `@workflow`."""

    def __init__(self, function: str, content: Any) -> None:
        self.function = function
        self.content = content

    def __repr__(self) -> str:
        return f"<{self.function}(...)>"


def _wrong(name: str, value: object, wanted: str) -> MesonError:
    return MesonError(f"cannot use {name} = {value!r}: it must be {wanted}")


def _text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise _wrong(name, value, "a text")
    return value


def _texts(name: str, value: object) -> list[str]:
    if isinstance(value, str) or not isinstance(value, (list, tuple)):
        raise _wrong(name, value, f'a list, like {name} = ["..."]')
    return [_text(name, item) for item in value]


def _paths(name: str, value: object) -> list[str]:
    if isinstance(value, (list, tuple)):
        value = [os.fspath(item) if isinstance(item, os.PathLike) else item for item in value]
    return _texts(name, value)


def word(name: str, value: object) -> object:
    """Returns a value for a command or a variable: a text, or something that becomes one while the workflow runs."""
    if isinstance(value, (Placeholder, Text)):
        return value
    if not isinstance(value, (str, int, float, os.PathLike)):
        raise _wrong(name, value, "a text, a number or a value of the workflow")
    return str(value).lower() if isinstance(value, bool) else str(value)


def _integer(name: str, value: object) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or value < 0:
        raise _wrong(name, value, "an integer, 0 or more")
    return value


def _priority(name: str, value: object) -> int | None:
    if type(value) is not int or abs(value) > 100:
        raise _wrong(name, value, "an integer from -100 to 100")
    return value or None


def _truth(name: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise _wrong(name, value, "True or False")
    return value


def _mapping(name: str, value: object) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise _wrong(name, value, f'a dict, like {name} = {{"name": ...}}')
    return value


def _amount(name: str, value: object, units: Mapping[str, int], example: str) -> int:
    one = r"\s*(\d*)\.?(\d*)\s*([a-zA-Z]+)\s*"
    found = re.findall(one, value) if isinstance(value, str) and re.sub(one, "", value) == "" else []
    is_valid = all(whole + fraction and unit.lower() in units for whole, fraction, unit in found)
    if not found or not is_valid or (units is _SIZES and len(found) > 1):
        causes = [f"; {cause}" for pattern, cause in _AMBIGUOUS.items() if re.search(pattern, str(value))]
        raise _wrong(name, value, f"a text with a unit, like {example}{''.join(causes[:1])}")
    # Rounds up.
    return sum(-(-int(whole + part) * units[unit.lower()] // 10 ** len(part)) for whole, part, unit in found)


def duration(name: str, value: object) -> int:
    """Returns milliseconds."""
    return _amount(name, value, _DURATIONS, '"90s", "15m" or "2h"')


def _size(name: str, value: object) -> int:
    """Returns bytes."""
    return _amount(name, value, _SIZES, '"512m" or "1g"')


def _cores(name: str, value: object) -> int:
    """Returns thousandths of a processor core."""
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise _wrong(name, value, "a number, like 0.5")
    return int(value * 1000 + 0.5)


def _of(function: str, name: str, value: object) -> Any:
    if not isinstance(value, Setting) or value.function != function:
        raise _wrong(name, value, f"{function}(...)")
    return value.content


def _several(function: str, name: str, value: object) -> list[Any]:
    return [_of(function, name, item) for item in (value if isinstance(value, (list, tuple)) else [value])]


_RESOURCES: dict[str, Callable[[str, object], int]] = {
    "cpus": _cores,
    "mem": _size,
    "disk": _size,
    "gpus": _integer,
    "ports": _integer,
}


def _requests(resources: Mapping[str, object]) -> dict[str, Any]:
    fields: dict[str, Any] = {**_DEFAULT_RESOURCES, "stated": True}
    for name, value in resources.items():
        _known("resource", name, _RESOURCES)
        fields[name] = _RESOURCES[name](name, value)
    return fields


def _resources(name: str, value: object) -> dict[str, Any]:
    if isinstance(value, Setting):
        requests, limits = _of("auto", name, value)
        return {"resources": requests, "auto": limits}
    return {"resources": _requests(_mapping(name, value))}


def _environment(name: str, value: object) -> dict[str, Any]:
    env: dict[str, object] = {}
    secrets: dict[str, str] = {}
    for variable, item in _mapping(name, value).items():
        if isinstance(item, Setting):
            secrets[variable] = _of("secret", f"{name}[{variable!r}]", item)
        elif isinstance(item, (str, int, float, os.PathLike, Placeholder, Text)):
            env[variable] = word(f"{name}[{variable!r}]", item)
        else:
            raise _wrong(f"{name}[{variable!r}]", item, "a text, a number or secret(...)")
    return {"env": env, "secrets": secrets}


def _image(name: str, value: object) -> object:
    if not (re.fullmatch(r"\w[\w.:/@\[\]-]*", value) if isinstance(value, str) else isinstance(value, (Placeholder, Text))):
        raise _wrong(name, value, 'the name of an image, like "python:3.12"')
    return value


def names_packages(given: Mapping[str, Any]) -> bool:
    """Returns whether the arguments of a step decide where its packages come from."""
    return bool(_PACKAGES.intersection(given) or {"PATH", "PYTHONPATH"}.intersection(given.get("env") or ()))


def _unreachable(name: str, value: object) -> object:
    after = None if value == "wait" else duration(name, value)
    # Five minutes are the default, which a definition leaves out.
    return "wait" if after is None else None if after == 300_000 else {"replace_after": after}


def _schedule(name: str, value: object) -> object:
    return _of("schedule", name, cron(value) if isinstance(value, str) else value)


def _notify(name: str, value: object) -> dict[str, list[str]]:
    if isinstance(value, dict):
        chosen = {target: _texts(name, events) for target, events in value.items()}
        unknown = {event for events in chosen.values() for event in events}.difference(_EVENTS)
        if unknown:
            raise _wrong(name, unknown.pop(), f"one of {', '.join(_EVENTS)}")
        return {target: [event for event in _EVENTS if event in events] for target, events in chosen.items()}
    return {target: [*_USUAL_EVENTS] for target in _texts(name, value)}


def _defaults(name: str, value: object) -> dict[str, Any]:
    defaults = _mapping(name, value)
    for own in {"name", "outputs", "produces"}.intersection(defaults):
        raise MesonError(f"cannot use {own!r} in `defaults`: it belongs to one step; move it to @step")
    step_fields(defaults)
    return {}


def missing_defaults(defaults: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the arguments that a step gets from its workflow."""
    groups = [group for group in (_PACKAGES, {"warm", "cold"}) if group.intersection(given)]
    missing = {name: defaults[name] for name in defaults.keys() - set(given).union(*groups)}
    if defaults.get("env") and given.get("env"):
        missing["env"] = {**defaults["env"], **given["env"]}
    return dict(sorted(missing.items()))


def _single(field: str, convert: Callable[[str, object], object]) -> Callable[[str, object], dict[str, Any]]:
    return lambda name, value: {field: convert(name, value)}


_STEP: dict[str, Callable[[str, object], dict[str, Any]]] = {
    "name": _single("name", _text),
    "title": _single("title", _text),
    "kind": _single("flavour", _text),
    "env": _environment,
    "files": _single("files", _paths),
    "requirements": _single("packages", lambda name, value: (name, _paths(name, [value])[0])),
    "lock": _single("packages", lambda name, value: (name, _paths(name, [value])[0])),
    "same_packages": lambda name, value: {"packages": ("requirements", SAME_PACKAGES)} if _truth(name, value) else {},
    "image": _single("image", _image),
    "cache": _single("cache", lambda name, value: value if isinstance(value, CacheKey) else _truth(name, value)),
    "outputs": _single("outputs", _texts),
    "produces": _single("produces", lambda name, value: _several("artifact", name, value)),
    "resources": _resources,
    "where": _single("where", _text),
    "prefer": _single("prefer", _text),
    "spread": _single("spread", _text),
    "preemptible": _single("preemptible", _truth),
    "priority": _single("priority", _priority),
    "cleanup": _single("cleanup", _truth),
    "undoes": _single("undoes", _truth),
    "read_only_inputs": _single("read_only_inputs", _truth),
    "one_log": _single("one_log", _truth),
    "warm": _single("warm", _truth),
    "cold": _single("cold", _truth),
    "observe": lambda name, value: {"unobserved": not _truth(name, value)},
    "gang": _single("gang", lambda name, value: _of("gang", name, value)),
    "limits": _single("limits", _mapping),
    "retries": _single("retries", _integer),
    "retry_delay": _single("retry_delay", duration),
    "timeout": _single("timeout", duration),
    "max_silence": _single("max_silence", duration),
    "unreachable": _single("unreachable", _unreachable),
    "deadline": _single("sla", duration),
    "region": _single("regions", lambda name, value: [value] if isinstance(value, str) else _texts(name, value)),
    "pool": _single("pool", _text),
    "owner": _single("owner", _text),
}

_WORKFLOW: dict[str, Callable[[str, object], dict[str, Any]]] = {
    "name": _single("name", _text),
    "doc": _single("doc", _text),
    "owner": _single("owner", _text),
    "region": _single("region", _text),
    "replication": _single("replication", _text),
    "residency": _single("residency", lambda name, value: [value] if isinstance(value, str) else _texts(name, value)),
    "retention": _single("retention", duration),
    "schedule": _single("schedule", _schedule),
    "deadline": _single("deadline", duration),
    "notify": _single("notify", _notify),
    "dynamic": _single("dynamic", _truth),
    "resources": _single("resources", _resources),
    "files": _single("files", _paths),
    "defaults": _defaults,
    "max_runs": _single("max_runs", _integer),
    "triggers": _single("triggers", lambda name, value: _several("trigger", name, value)),
}

# The settings of a workflow that only matter once it is registered.
_AUTOMATION = ("schedule", "deadline", "notify", "max_runs", "triggers")


def _known(what: str, name: str, names: Iterable[str]) -> None:
    if name in names:
        return
    from difflib import get_close_matches

    names = list(names)
    if name in _RESOURCES:
        remedy = f'write resources={{"{name}": ...}}'
    elif name in ("inputs", "args"):
        remedy = "pass the values as arguments when the workflow calls the step"
    else:
        similar = get_close_matches(name, names, n=1)
        remedy = f"did you mean {similar[0]!r}?" if similar else f"use one of {', '.join(names)}"
    raise MesonError(f"unknown {what} {name!r}; {remedy}")


def _fields(
    what: str, table: Mapping[str, Callable[[str, object], dict[str, Any]]], options: Mapping[str, object]
) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for name, value in options.items():
        _known(what, name, table)
        if value is not None:
            fields.update(table[name](name, value))
    # A definition leaves out fields with their defaults.
    return {name: value for name, value in fields.items() if value is not False and value not in ("", [], {}, None)}


def step_fields(options: Mapping[str, object]) -> dict[str, Any]:
    """Returns the fields of a step in a definition, and `files`, `packages` and `cache`."""
    if options.get("requirements") and options.get("lock"):
        raise MesonError("a step takes either `requirements` or `lock`, not both; remove one of them")
    if options.get("same_packages") and (options.get("requirements") or options.get("lock")):
        raise MesonError("a step takes either `same_packages` or a file with packages, not both; remove one of them")
    fields = _fields("argument of step()", _STEP, options)
    # Only the function of a dynamic workflow needs it.
    fields.pop("undoes", None)
    if options.get("undoes") is False and fields.get("cleanup"):
        raise MesonError("a step with `cleanup=True` undoes the steps whose results it gets; remove `undoes` or `cleanup`")
    if "image" in fields and "packages" in fields:
        raise MesonError(
            "a step with `image` has the packages of that image; install them there, and remove `requirements`, "
            "`lock` or `same_packages`"
        )
    if fields.get("warm") and fields.get("cold"):
        raise MesonError("a step takes either `warm` or `cold`, not both; remove one of them")
    if fields.get("warm") and fields.get("gang", {}).get("tasks", 1) > 1:
        raise MesonError("a gang cannot be warm: its tasks start together; remove `warm` or `gang`")
    switches = ("read_only_inputs", "one_log", "warm", "cold", "unobserved")
    if chosen := {name: True for name in switches if fields.pop(name, False)}:
        fields["options"] = chosen
    return {"resources": _DEFAULT_RESOURCES, **fields}


def workflow_fields(options: Mapping[str, object]) -> dict[str, Any]:
    """Returns the fields of a definition."""
    fields = _fields("argument of workflow()", _WORKFLOW, options)
    is_dynamic = fields.pop("dynamic", False)
    for name in ("resources", "files"):
        if fields.pop(name, None) and not is_dynamic:
            raise MesonError(f'only a dynamic workflow has `{name}` of its own; for its steps, write defaults={{"{name}": ...}}')
    if "residency" in fields:
        fields.setdefault("region", fields["residency"][0])
        fields["residency"] = sorted(set(fields["residency"]))
    automation = {name: fields.pop(name) for name in _AUTOMATION if name in fields}
    return {"replication": "regional", **fields, **({"automation": automation} if automation else {})}


def auto(*, max_mem: str | None = None, max_cpus: float | None = None, **first: Amount) -> Setting:
    """Requests `cpus`, `mem`, `disk`, `gpus` and `ports` at first. Meson then adapts the request to the measured usage."""
    requests = _requests(first)
    limits = {"max_mem": _size("max_mem", max_mem) if max_mem else requests["mem"] * 4}
    if max_cpus is not None:
        limits["max_cpus"] = _cores("max_cpus", max_cpus)
    return Setting("auto", (requests, limits))


def gang(tasks: int, distinct_agents: bool = False, same_zone: bool = False) -> Setting:
    """Starts several equal tasks at the same time, for distributed training."""
    return Setting("gang", {"tasks": _integer("tasks", tasks), "apart": distinct_agents, "one_zone": same_zone})


def secret(name: str) -> Setting:
    """Refers to a value that was stored with `mesonctl secret set NAME`. Use it in `env`."""
    return Setting("secret", _text("name", name))


def artifact(name: str, id: str = "", *, shared: bool = False) -> Setting:
    """A result that later runs reuse if its id is the same. The id can contain `${{ params.NAME }}`.

    Without an id, the step needs `cache=True`. With `shared=True`, all workflows of the owner share the artifact.
    """
    fields = {"name": _text("name", name), "id": _text("id", id)}
    return Setting("artifact", {**fields, "shared": True} if shared else fields)


def _times(times: object, overlap: str, catchup: str | None, jitter: str | None) -> Setting:
    schedule = {"times": times, "overlap": _text("overlap", overlap)}
    more = {"catchup": catchup, "jitter": jitter}
    return Setting("schedule", {**schedule, **{name: duration(name, value) for name, value in more.items() if value}})


def cron(
    line: str, timezone: str = "UTC", *, overlap: str = "skip", catchup: str | None = None, jitter: str | None = None
) -> Setting:
    """Starts a run at the times of a cron line: minute, hour, day of the month, month and weekday."""
    return _times({"cron": {"line": _text("line", line), "timezone": timezone}}, overlap, catchup, jitter)


def every(period: str, *, overlap: str = "skip", catchup: str | None = None, jitter: str | None = None) -> Setting:
    """Starts a run after each period, like `every("15m")`."""
    return _times({"every": duration("period", period)}, overlap, catchup, jitter)


def after(workflow: str, state: str = "succeeded") -> Setting:
    """Starts a run after each run of another registered workflow."""
    return Setting("trigger", {"after": {"workflow": _text("workflow", workflow), "state": _text("state", state)}})


def on_signal(name: str) -> Setting:
    """Starts a run for each signal with this name."""
    return Setting("trigger", {"signal": _text("name", name)})


def on_artifact(name: str, *, owner: str | None = None) -> Setting:
    """Starts a run for each new artifact with this name, or for each move of an alias like `model@champion`.

    `owner` is another owner that shares its artifacts.
    """
    if owner is not None:
        return Setting("trigger", {"shared_artifact": {"name": _text("name", name), "owner": _text("owner", owner)}})
    return Setting("trigger", {"artifact": _text("name", name)})
