"""`Step.search` in a workflow: a loop of trials, and a step that returns the best one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from .. import MesonError
from .._runtime.warning import warn_user
from . import flow
from .placeholders import Placeholder, source_of, user_line
from .programs import add_step
from .sampling import SAMPLERS, Range, choice, sample

if TYPE_CHECKING:
    from .steps import Step

# See `MAX_TRIALS` in crates/core/src/search.rs.
_MAX_TRIALS = 2_000
_OUTPUTS = ("trial", "score", "params", "scores")


def add_search(step: Step[Any, Any], space: Mapping[str, object], options: dict[str, Any]) -> Any:
    """Adds both to the flow. `options` are the other arguments of `Step.search`."""
    try:
        settings, over = _settings(options), _values(space, options)
    except MesonError as error:
        raise MesonError(f"cannot call {step.__name__}.search(){user_line()}: {error}") from None
    if getattr(step, "numbers_trials", False):
        over.setdefault("trial", range(options["trials"]))
    with flow.sequence():
        with flow.ForEach(over, options["max_parallel"], options["max_failures"], zip=True) as variables:
            trial = source_of(step(**dict(zip(over, variables if len(over) > 1 else [variables]))))
        assert isinstance(trial, flow.Call)
        trial.fields["search"] = settings
        outputs = list(dict.fromkeys([*trial.outputs, *_OUTPUTS]))
        best = add_step("", {"builtin": "best_trial"}, {"outputs": outputs, "retries": 0}, "best_trial")
        best.best_of = trial
    return Placeholder(best)


def _integer(options: dict[str, Any], name: str, least: int, most: int = (1 << 31) - 1) -> int:
    value = options[name]
    if type(value) is not int or not least <= value <= most:
        raise MesonError(f"`{name}` is {value!r}; write an integer from {least} to {most:,}")
    return value


def _settings(options: dict[str, Any]) -> dict[str, object]:
    metrics = [options[name] for name in ("minimize", "maximize") if options[name] is not None]
    if len(metrics) != 1 or not isinstance(metrics[0], str):
        raise MesonError('it needs either `minimize` or `maximize`; name a metric that the trials log: minimize="loss"')
    return {
        "metric": metrics[0],
        "maximize": options["maximize"] is not None,
        "first_rung": _integer(options, "first_rung", 0),
        "reduction": _integer(options, "reduction", 2),
        **({"without_checkpoints": True} if options["without_checkpoints"] else {}),
    }


def _values(space: Mapping[str, Any], options: dict[str, Any]) -> dict[str, object]:
    """Returns the values of each variable, one for each trial."""
    if not isinstance(space, Mapping) or not space:
        raise MesonError('its space is empty, or not a dict; write {"rate": meson.log_uniform(0.001, 1)}')
    if options["sampler"] not in SAMPLERS:
        raise MesonError(f'unknown sampler {options["sampler"]!r}; write "quasi-random" or "random"')
    trials, seed = _integer(options, "trials", 1, _MAX_TRIALS), _integer(options, "seed", 0)
    ranges = {name: _range(name, it) for name, it in space.items() if not isinstance(it, Placeholder)}
    sampled = sample(list(ranges.values()), options["sampler"], seed, trials)
    if len(ranges) == len(space) and (points := len(set(map(repr, zip(*sampled))))) < trials:
        remedy = f"write trials={points}, or add values to the space"
        warn_user(f"the {trials} trials have only {points} different settings; {remedy}")
    return {**space, **dict(zip(ranges, sampled))}


def _range(name: str, values: Any) -> Range:
    if isinstance(values, Range):
        return values
    if isinstance(values, tuple) and len(values) == 2 and all(isinstance(it, float) for it in values):
        raise MesonError(f"`{name}` is {values}; write uniform{values} for a range, or {list(values)} for two values")
    values = values.tolist() if hasattr(values, "tolist") else values
    if not isinstance(values, (list, tuple, range)) or not values:
        raise MesonError(
            f"`{name}` has no values; write a list, or uniform(), log_uniform() or integers(); "
            "for one value, use partial()"
        )
    return choice(values)
