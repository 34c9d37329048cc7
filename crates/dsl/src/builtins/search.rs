//! `search` with its ranges, and `best_trial`.

use std::collections::BTreeMap;

use meson_core::definition::{Builtin, Items, StepKind};
use meson_core::expression::Template;
use meson_core::search::{MAX_TRIALS, Search};
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Heap, Value, ValueLike as _};

use super::flows::{items, loop_over};
use super::gates::step;
use crate::arguments::{Arguments, number};
use crate::fault::Fault;
use crate::flow::FlowKind;
use crate::model::placeholder;
use crate::names::check_name;
use crate::sampling::{Range, Sampler, sample};
use crate::values::{FlowValue, RangeValue, StepValue};

const DEFAULT_TRIALS: u32 = 20;
/// The largest end of a range. Floats have all integers up to it.
const LARGEST: f64 = 1e15;

fn wrong(argument: &str, message: impl Into<String>, help: &str) -> Fault {
    Fault::new("value", message).help(help).arg(argument)
}

fn ends<'v>(
    function: &'static str,
    positional: &[Value<'v>],
    named: SmallMap<String, Value<'v>>,
    rule: &str,
    fits: fn(f64) -> bool,
) -> Result<(f64, f64), Fault> {
    let args = Arguments::new(function, positional, named, 2)?;
    let end = |name: &str| {
        Ok::<_, Fault>(number(args.required(name)?).filter(|it| it.abs() <= LARGEST && fits(*it)))
    };
    let ends = end("low")?
        .zip(end("high")?)
        .filter(|(low, high)| low <= high);
    ends.ok_or_else(|| {
        wrong(
            "low",
            format!("{function}() needs two {rule}"),
            "write the lower one first",
        )
    })
}

/// Returns the values of each variable, one for each trial.
fn space<'v>(args: &Arguments<'v>, heap: Heap<'v>) -> Result<Vec<(String, Items)>, Fault> {
    let sampler = match args.string("sampler")?.as_deref() {
        None | Some("quasi-random") => Sampler::QuasiRandom,
        Some("random") => Sampler::Random,
        Some(other) => {
            return Err(wrong(
                "sampler",
                format!("unknown sampler {other:?}"),
                "write \"quasi-random\" or \"random\"",
            ));
        }
    };
    let trials = args.integer("trials", 1)?.unwrap_or(DEFAULT_TRIALS);
    if trials > MAX_TRIALS {
        return Err(wrong(
            "trials",
            format!("a search has at most {MAX_TRIALS} trials"),
            "use several searches",
        ));
    }
    let seed = args.integer("seed", 0)?.unwrap_or(0);
    let (mut variables, mut ranges) = (Vec::new(), Vec::new());
    args.required("space")?;
    for (name, value) in args.dict("space")? {
        check_name("loop variable", &name).map_err(|fault| fault.arg("space"))?;
        let mut sample_later = |range| {
            ranges.push(range);
            Items::Literal(Vec::new())
        };
        let items = match value.downcast_ref::<RangeValue>() {
            Some(RangeValue(range)) => sample_later(range.clone()),
            None => match items(&name, value, heap).map_err(|fault| fault.arg("space"))? {
                Items::Literal(values) if values.is_empty() => {
                    return Err(wrong(
                        "space",
                        format!("`{name}` has no values"),
                        "add one, or remove it",
                    ));
                }
                Items::Literal(values) => sample_later(Range::Choice(values)),
                proposed @ Items::Computed(_) => proposed,
            },
        };
        variables.push((name, items));
    }
    let mut sampled = sample(&ranges, sampler, seed.into(), trials.into()).into_iter();
    for (_, items) in &mut variables {
        if let Items::Literal(values) = items {
            *values = sampled.next().unwrap_or_default();
        }
    }
    match variables.is_empty() {
        true => Err(wrong(
            "space",
            "the space of the search is empty",
            "write {\"rate\": log_uniform(0.001, 1)}",
        )),
        false => Ok(variables),
    }
}

fn settings(args: &Arguments<'_>) -> Result<Search, Fault> {
    let (metric, maximize) = match (args.string("minimize")?, args.string("maximize")?) {
        (Some(metric), None) => (metric, false),
        (None, Some(metric)) => (metric, true),
        _ => {
            let fault = Fault::new(
                "arguments",
                "search() needs either `minimize` or `maximize`",
            );
            return Err(fault.help("name a metric that the trials log: minimize = \"loss\""));
        }
    };
    Ok(Search {
        metric,
        maximize,
        first_rung: args.integer("first_rung", 0)?.unwrap_or(1),
        reduction: args.integer("reduction", 2)?.unwrap_or(3),
        without_checkpoints: args.boolean("without_checkpoints")?,
        names: Default::default(),
    })
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Runs a step for several points of a space, and stops bad trials early.
    fn search<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<FlowValue> {
        let args = Arguments::new("search", &positional.items, named, 2)?;
        let (over, search) = (space(&args, eval.heap())?, settings(&args)?);
        let trials = loop_over(&args, over, true, Some(search), eval)?;
        if !matches!(trials.0.parts()[0].flow.kind, FlowKind::Step(_)) {
            let message = "the trials of a search must be a single step";
            return Err(wrong("do", message, "do all work of a trial in one step").into());
        }
        Ok(trials)
    }

    /// Returns the outputs, the values and the score of the best trial of a search.
    fn best_trial<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("best_trial", &positional.items, named, 1)?;
        let flow = args.required("search")?.downcast_ref::<FlowValue>();
        let flow =
            flow.filter(|it| matches!(&it.0.kind, FlowKind::Function(it) if it.search.is_some()));
        let trial = flow.and_then(|it| it.0.last_step());
        let trial = trial.ok_or_else(|| {
            wrong(
                "search",
                "best_trial() needs a search",
                "pass the result of search()",
            )
        })?;
        let mut outputs = trial.step.outputs.clone();
        let own = Builtin::BestTrial.outputs().iter().map(ToString::to_string);
        outputs.extend(own.filter(|it| !trial.step.outputs.contains(it)));
        let input = Template(format!("${{{{ {} }}}}", placeholder("step", trial.id)));
        let inputs = BTreeMap::from([(Builtin::INPUT.to_owned(), input)]);
        Ok(step(
            &args,
            StepKind::Builtin(Builtin::BestTrial),
            outputs,
            inputs,
            eval,
        )?)
    }

    /// Numbers from `low` to `high`, for a search.
    fn uniform<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<RangeValue> {
        let (low, high) = ends("uniform", &positional.items, named, "numbers", |_| true)?;
        Ok(RangeValue(Range::Uniform(low, high)))
    }

    /// The same, with equally many numbers in each order of magnitude.
    fn log_uniform<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<RangeValue> {
        let (low, high) = ends(
            "log_uniform",
            &positional.items,
            named,
            "numbers above 0",
            |it| it > 0.0,
        )?;
        Ok(RangeValue(Range::LogUniform(low, high)))
    }

    /// Integers from `low` up to and including `high`, for a search.
    fn integers<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<RangeValue> {
        let (low, high) = ends("integers", &positional.items, named, "integers", |it| {
            it.fract() == 0.0
        })?;
        Ok(RangeValue(Range::Integers(low as i64, high as i64)))
    }
}
