//! `mesonctl metrics` and `mesonctl cost`.

use meson_core::run::view::{RunCost, StepCost};
use meson_protocol::api::{CurveView, RunCurves};

use crate::client::Client;
use crate::failure::Failure;
use crate::paths::segment;
use crate::show;
use crate::values::digits;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The number of bars in a curve.
const WIDTH: usize = 16;

pub(crate) async fn metrics(
    client: &Client,
    run: &str,
    step: Option<String>,
    json: bool,
) -> Result<(), Failure> {
    let path = format!("/v1/runs/{}", segment(run)?);
    // The curves of an unknown run are empty.
    let _: serde_json::Value = client.get(&path, &[]).await?;
    let query = Vec::from_iter(step.map(|step| ("step", step)));
    let found: RunCurves = client.get(&format!("{path}/curves"), &query).await?;
    show::print(json, &found, curves)
}

pub(crate) async fn cost(client: &Client, run: &str, json: bool) -> Result<(), Failure> {
    let found: RunCost = client
        .get(&format!("/v1/runs/{}/cost", segment(run)?), &[])
        .await?;
    show::print(json, &found, costs)
}

pub(crate) fn curves(found: &RunCurves) -> String {
    if found.curves.is_empty() {
        return "no metrics; a step logs them with meson.log(), or in the file $MESON_METRICS"
            .to_owned();
    }
    let mut table = show::table(&["STEP", "METRIC", "CURVE", "LAST", "LOWEST", "HIGHEST"]);
    table.add_rows(found.curves.iter().map(curve));
    match found.omitted {
        0 => table.to_string(),
        more => format!("{table}\nand {more} more steps or iterations"),
    }
}

fn curve(curve: &CurveView) -> [String; 6] {
    let extreme = |values: &[f64], of: fn(f64, f64) -> f64| values.iter().copied().reduce(of);
    let (low, high) = (
        extreme(&curve.values, f64::min),
        extreme(&curve.values, f64::max),
    );
    let bar = |part: &[f64]| {
        let share = (extreme(part, f64::max)? - low?) / (high? - low?).max(f64::MIN_POSITIVE);
        BARS.get((share * (BARS.len() - 1) as f64).round() as usize)
    };
    let parts = curve
        .values
        .chunks(curve.values.len().div_ceil(WIDTH).max(1));
    let number = |value: Option<f64>| value.map_or_else(|| "NaN".to_owned(), digits);
    let step = match curve.iteration.as_str() {
        "" => curve.step.clone(),
        iteration => format!("{}[{iteration}]", curve.step),
    };
    let name = curve.name.replace(char::is_control, " ");
    [
        step,
        name,
        parts.filter_map(bar).collect(),
        number(curve.last),
        number(low),
        number(high),
    ]
}

pub(crate) fn costs(found: &RunCost) -> String {
    if found.steps.is_empty() {
        return "the run has launched nothing".to_owned();
    }
    let share = |unused: f64, all: f64| {
        (all > 0.0).then(|| format!("{} ({:.0}%)", digits(all), unused / all * 100.0))
    };
    let row = |it: &StepCost| {
        let amounts = [
            share(it.unused.cpu, it.reserved.cpu),
            share(it.unused.mem_gib, it.reserved.mem_gib),
            share(it.unused.gpu, it.reserved.gpu),
            it.unused_cost
                .zip(it.cost)
                .and_then(|(unused, all)| share(unused, all)),
        ];
        std::iter::once(it.step.clone()).chain(amounts.map(Option::unwrap_or_default))
    };
    let mut table = show::table(&["STEP", "CPU HOURS", "GIB HOURS", "GPU HOURS", "COST"]);
    table.add_rows(found.steps.iter().map(row));
    let total = match found.cost.zip(found.unused_cost) {
        Some((all, unused)) => format!(
            "the run costs {}, and {} of that was unused",
            digits(all),
            digits(unused)
        ),
        None => "its pools have no prices; an operator sets them in [pool.prices]".to_owned(),
    };
    format!("{table}\nin parentheses: the share that was reserved and not used\n{total}")
}
