"""What a local run gets from outside: its time, decisions, signals and aliases. Each run has its own."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date, datetime, time, timezone, tzinfo
from typing import Any
from zoneinfo import ZoneInfo

from .. import MesonError
from .._graph.flow import Call
from .._graph.placeholders import DAY, RUN_ID, SCHEDULED
from .._shipping.returned import NOTHING_TO_PROMOTE, check_alias
from .._values.encoding import decode
from .._values.forms import OBJECT
from .._values.uploads import Uploads
from . import cel
from .scope import Known, text, variables_of

_REJECT = "reject"


class World:
    """`fields` are those of the workflow's definition, and `options` those of `with_options`."""

    def __init__(self, fields: Mapping[str, Any], options: Mapping[str, Any]) -> None:
        cron = fields.get("automation", {}).get("schedule", {}).get("times", {}).get("cron")
        at = _time(options.get("at"), cron)
        self.run: Known = {
            RUN_ID: "local",
            SCHEDULED: {OBJECT: {"type": "datetime", "value": _text(at)}},
            DAY: {OBJECT: {"type": "date", "value": at.date().isoformat()}},
        }
        self._decisions: Mapping[str, str] = options.get("decisions", {})
        self._signals: Mapping[str, Mapping[str, Any]] = options.get("signals", {})
        self._files = Uploads()
        # The versions of each alias, the newest last.
        self._aliases: dict[str, list[Any]] = {}
        for alias, value in options.get("aliases", {}).items():
            check_alias("with_options", alias)
            self._aliases[alias] = [self._files.encode("aliases", value, "")]

    @staticmethod
    def answers(call: Call) -> bool:
        """Returns whether a step reads or changes the world."""
        kind = call.fields.get("kind")
        return isinstance(kind, dict) and not call.best_of and not {"builtin", "approval", "signal"}.isdisjoint(kind)

    def answer(self, call: Call, inputs: dict[str, Any], known: Known) -> dict[str, Any]:
        """Returns the outputs of such a step."""
        kind = call.fields["kind"]
        if "approval" in kind:
            return self._decide(call, [text(it, call, known) for it in kind["approval"]["choices"]])
        if "signal" in kind:
            return self._receive(call, kind["signal"], known)
        ((action, alias),) = kind["builtin"].items()
        if action == "promote":
            if inputs["of"] is None:
                raise MesonError(NOTHING_TO_PROMOTE)
            self._aliases.setdefault(alias, []).append(inputs["of"])
        versions = self._aliases.get(alias)
        version = f"local-{len(versions)}" if versions else None
        return {"id": version} if action == "promote" else {"artifact": versions and versions[-1], "id": version}

    def alias_values(self) -> dict[str, Any]:
        return {alias: decode(versions[-1]) for alias, versions in self._aliases.items()}

    def _decide(self, call: Call, choices: list[str]) -> dict[str, Any]:
        choice, step = self._decisions.get(call.name), f"step {call.name}{call.place}"
        if choice in choices:
            return {"choice": choice, "by": "", "note": "", "at": _text(datetime.now(timezone.utc))}
        if choice == _REJECT:
            raise MesonError(f"{step} was rejected")
        raise MesonError(
            f"cannot run {step} with local(): it needs one of the decisions {', '.join([*choices, _REJECT])}; "
            f"write with_options(decisions={{{call.name!r}: {choices[0]!r}}})"
        )

    def _receive(self, call: Call, signal: Mapping[str, Any], known: Known) -> dict[str, Any]:
        name, cannot = text(signal["name"], call, known), f"cannot run step {call.name}{call.place} with local()"
        values = self._signals.get(name)
        if values is None:
            raise MesonError(f"{cannot}: it needs a signal; write with_options(signals={{{name!r}: {{}}}})")
        if "where" in signal and cel.evaluate(signal["where"], {**variables_of(known), "signal": values}) is not True:
            raise MesonError(f"{cannot}: the signal {name} does not match `{signal['where']}`; correct its values")
        if missing := [it for it in call.outputs if it not in values]:
            raise MesonError(f"{cannot}: the signal {name} has no value {missing[0]!r}; add it")
        return {it: values[it] for it in call.outputs}


def _text(at: datetime) -> str:
    return at.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _time(given: str | None, cron: Mapping[str, str] | None) -> datetime:
    """Returns the time of a run in the zone of its schedule. A date gets the time of day of that schedule."""
    zone: tzinfo = ZoneInfo(cron["timezone"]) if cron and cron["timezone"] != "UTC" else timezone.utc
    if given is None:
        return datetime.now(zone)
    try:
        if "T" not in given:
            clock = cron["line"].split()[:-3] if cron else ["0", "0"]
            hour, minute, second = map(int, [*reversed(clock), "0"][:3])
            at = datetime.combine(date.fromisoformat(given), time(hour, minute, second), zone)
            if at.astimezone(timezone.utc).astimezone(zone) != at:
                raise MesonError(f"cannot use {given} with local(): its clock skips {at:%H:%M}; write the time too")
            return at
        at = datetime.fromisoformat(given.replace("Z", "+00:00"))
        if at.tzinfo:
            return at.astimezone(zone) if cron else at
    except ValueError:
        pass
    raise MesonError(
        f"cannot use the time {given!r} with local(); write a time with a zone, like 2026-12-23T06:00:00Z, or a "
        "date if the schedule has one time of day"
    )
