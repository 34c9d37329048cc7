//! `mesonctl metrics` and `mesonctl cost`.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::run::view::{IterationPage, RunCost, StepCost};
use meson_protocol::api::{CurveView, RunCurves, RunDetail};

use crate::api::client::Client;
use crate::api::paths::segment;
use crate::commands::runs::results::flat;
use crate::failure::Failure;
use crate::output::show;
use crate::output::values::{metric, outputs};

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const TITLES: [&str; 7] = [
    "STEP", "METRIC", "CURVE", "LAST", "LOWEST", "HIGHEST", "NAN/INF",
];
/// The number of bars in a curve.
const WIDTH: usize = 16;
/// The number of iterations in one request.
const PAGE: usize = 1_000;

#[derive(clap::Args)]
pub(crate) struct MetricsArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Show only this step.
    pub(crate) step: Option<String>,
}

#[derive(clap::Args)]
pub(crate) struct CostArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
}

pub(crate) async fn metrics(client: &Client, args: MetricsArgs, json: bool) -> Result<(), Failure> {
    let (run, step) = (&args.run, args.step);
    let path = format!("/v1/runs/{}", segment(run)?);
    // The curves of an unknown run are empty.
    let detail: RunDetail = client.get(&path, &[]).await?;
    let steps = detail.run.steps.iter();
    let chosen = steps.filter(|it| step.as_ref().is_none_or(|name| *name == it.name));
    for elsewhere in chosen.filter_map(show::called_run) {
        eprintln!("{elsewhere}");
    }
    let query = Vec::from_iter(step.map(|step| ("step", step)));
    let found: RunCurves = client.get(&format!("{path}/curves"), &query).await?;
    if let Some(missing) = &found.missing {
        eprintln!("warning: {missing}");
    }
    let variables = match json {
        true => String::new(),
        false => variables(client, &path, &found).await?,
    };
    show::print(json, &found, |it| curves(it) + &variables)
}

/// Returns a table with the loop variables of the iterations that have curves, such as the parameters of trials.
async fn variables(client: &Client, run: &str, found: &RunCurves) -> Result<String, Failure> {
    let in_loops = found.curves.iter().filter(|it| !it.iteration.is_empty());
    let mut missing = BTreeSet::from_iter(in_loops.map(|it| (&it.step, it.iteration.clone())));
    let mut rows = Vec::new();
    for step in BTreeSet::from_iter(missing.iter().map(|it| it.0)) {
        let path = format!("{run}/steps/{}/iterations", segment(step)?);
        let limit = ("limit", PAGE.to_string());
        let mut query = vec![limit.clone()];
        while missing.iter().any(|it| it.0 == step) {
            let page: IterationPage = client.get(&path, &query).await?;
            for it in &page.items {
                if missing.remove(&(step, it.iteration.clone())) && !it.items.is_empty() {
                    rows.push([
                        format!("{step}[{}]", it.iteration),
                        outputs(&flat(&it.items), false),
                    ]);
                }
            }
            let Some(next) = page.next else { break };
            query = vec![limit.clone(), ("after", next)];
        }
    }
    if rows.is_empty() {
        return Ok(String::new());
    }
    let mut table = show::table(&["STEP", "PARAMETERS"]);
    table.add_rows(rows);
    Ok(format!("\n\n{table}"))
}

pub(crate) async fn cost(client: &Client, run: &str, json: bool) -> Result<(), Failure> {
    let found: RunCost = client
        .get(&format!("/v1/runs/{}/cost", segment(run)?), &[])
        .await?;
    show::print(json, &found, costs)
}

pub(crate) fn curves(found: &RunCurves) -> String {
    if found.curves.is_empty() {
        return "no metrics; a step logs them with meson.log(step=0, loss=0.4), or in the file $MESON_METRICS"
            .to_owned();
    }
    let mut table = show::table(&TITLES).named_by(2);
    table.add_rows(found.curves.iter().map(|it| curve(it, &it.values)));
    match found.omitted {
        0 => table.to_string(),
        more => format!("{table}\nand {more} more steps or iterations"),
    }
}

/// Returns a table in which the curves of two runs with the same name are neighbors, and have one scale.
pub(crate) fn compared(names: [&str; 2], curves: [&[CurveView]; 2]) -> String {
    let mut metrics = BTreeMap::<_, Vec<_>>::new();
    for (run, curves) in names.into_iter().zip(curves) {
        for it in curves {
            let metric = metrics.entry((&it.step, &it.name)).or_default();
            metric.push((run, it));
        }
    }
    if metrics.is_empty() {
        return String::new();
    }
    let mut table = show::table(&[&TITLES[..2], &["RUN"], &TITLES[2..]].concat()).named_by(3);
    for both in metrics.values() {
        let scale = Vec::from_iter(both.iter().flat_map(|it| &it.1.values).copied());
        for (run, it) in both {
            let mut cells = curve(it, &scale).to_vec();
            cells.insert(2, (*run).to_owned());
            table.add_row(cells);
        }
    }
    table.to_string()
}

/// The bars span the values in `scale`.
fn curve(curve: &CurveView, scale: &[f64]) -> [String; TITLES.len()] {
    let extreme = |values: &[f64], of: fn(f64, f64) -> f64| values.iter().copied().reduce(of);
    let (low, high) = (extreme(scale, f64::min), extreme(scale, f64::max));
    let bar = |part: &[f64]| {
        let share = (extreme(part, f64::max)? - low?) / (high? - low?).max(f64::MIN_POSITIVE);
        BARS.get((share * (BARS.len() - 1) as f64).round() as usize)
    };
    let parts = curve
        .values
        .chunks(curve.values.len().div_ceil(WIDTH).max(1));
    let name = curve.name.replace(char::is_control, " ");
    [
        show::step_name(&curve.step, &curve.iteration),
        name,
        parts.filter_map(bar).collect(),
        metric(curve.last),
        metric(extreme(&curve.values, f64::min)),
        metric(extreme(&curve.values, f64::max)),
        match curve.not_finite {
            0 => String::new(),
            count => count.to_string(),
        },
    ]
}

pub(crate) fn costs(found: &RunCost) -> String {
    if found.steps.is_empty() {
        return "the run has launched nothing".to_owned();
    }
    let mut table = show::table(&["STEP", "CPU HOURS", "GIB HOURS", "GPU HOURS", "COST"]);
    let each = found.steps.iter();
    table.add_rows(each.map(|it| cost_row(&it.step, std::slice::from_ref(it))));
    if found.steps.len() > 1 {
        table.add_row(cost_row("all steps", &found.steps));
    }
    let total = match found.cost.zip(found.unused_cost) {
        Some((all, unused)) => format!(
            "the run costs {}, and {} of that was unused",
            amount(all),
            amount(unused)
        ),
        None => "its pools have no prices; an operator sets them in [pool.prices]".to_owned(),
    };
    format!("{table}\nin parentheses: the share that was reserved and not used\n{total}")
}

/// Returns the sums of these steps.
fn cost_row(name: &str, steps: &[StepCost]) -> [String; 5] {
    let cell = |of: fn(&StepCost) -> (f64, f64)| {
        let all: f64 = steps.iter().map(|it| of(it).0).sum();
        let unused: f64 = steps.iter().map(|it| of(it).1).sum();
        match all > 0.0 {
            true => format!("{} ({:.0}%)", amount(all), unused / all * 100.0),
            false => String::new(),
        }
    };
    [
        name.to_owned(),
        cell(|it| (it.reserved.cpu, it.unused.cpu)),
        cell(|it| (it.reserved.mem_gib, it.unused.mem_gib)),
        cell(|it| (it.reserved.gpu, it.unused.gpu)),
        cell(|it| it.cost.zip(it.unused_cost).unwrap_or_default()),
    ]
}

/// Returns hours or money without an exponent.
fn amount(value: f64) -> String {
    match value {
        0.0 => "0".to_owned(),
        ..0.0001 => "<0.0001".to_owned(),
        ..1.0 => format!("{value:.4}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_name_and_count_of_nan_stay_in_their_row() {
        let mut found: RunCurves = crate::snapshots::answer("curves");
        found.curves[0].name = "validation/mean_average_precision".to_owned();
        found.curves[0].values = (0..16).map(f64::from).collect();
        found.curves[0].not_finite = 3;
        crate::output::terminal::WIDTH.set(Some(80));
        let text = curves(&found);
        let row = text.lines().nth(1).unwrap();
        assert!(row.contains("precision") && row.ends_with(" 3"), "{text}");
    }

    #[test]
    fn amounts_keep_their_cents_and_have_no_exponent() {
        let shown = [0.0, 7.472e-5, 0.012_34, 12_345.678].map(amount);
        assert_eq!(shown, ["0", "<0.0001", "0.0123", "12345.68"]);
    }
}
