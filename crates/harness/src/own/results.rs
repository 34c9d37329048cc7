//! Reads the outputs and the curves of a run.

use std::collections::BTreeMap;

use anyhow::Result;
use meson_core::ids::TaskId;
use meson_core::run::view::{IterationPage, RunView};
use meson_protocol::api::RunCurves;
use meson_protocol::curves::{METRICS, parse_line};
use serde_json::Value;

use super::aim::Place;
use crate::observe::Asker;

/// Further iterations of a step are not compared.
pub(super) const MOST_ITERATIONS: usize = 1_000;
/// Further values of an attempt are not compared.
const MOST_METRIC_BYTES: usize = 16 << 20;

/// The value of a metric at each step.
pub(super) type Curve = BTreeMap<i64, f64>;

/// What a step has left in one iteration.
#[derive(Clone, Debug, Default)]
pub(super) struct Left {
    pub(super) has_succeeded: bool,
    pub(super) has_failed: bool,
    /// An object.
    pub(super) outputs: Value,
    pub(super) curves: BTreeMap<String, Curve>,
    pub(super) pool: Option<String>,
    /// RFC 3339.
    pub(super) finished_at: Option<String>,
}

pub(super) type Results = BTreeMap<Place, Left>;

pub(super) async fn read(asker: &Asker<'_>, run: &RunView) -> Result<Results> {
    let (id, mut results) = (&run.id, Results::new());
    for step in &run.steps {
        let name = &step.name;
        let place = |iteration: &str| Place {
            step: name.clone(),
            iteration: iteration.to_owned(),
        };
        let left = |state: &str,
                    outputs: &BTreeMap<String, Value>,
                    pool: &Option<String>,
                    at: &Option<String>| Left {
            has_succeeded: state == "succeeded",
            has_failed: state == "failed",
            outputs: Value::Object(outputs.clone().into_iter().collect()),
            curves: BTreeMap::new(),
            pool: pool.clone(),
            finished_at: at.clone(),
        };
        if step.iterations.is_none() {
            results.insert(
                place(""),
                left(&step.state, &step.outputs, &step.pool, &step.finished_at),
            );
        } else {
            let path = format!("/v1/runs/{id}/steps/{name}/iterations?limit={MOST_ITERATIONS}");
            for it in asker.ask::<IterationPage>(&path).await?.items {
                results.insert(
                    place(&it.iteration),
                    left(&it.state, &it.outputs, &it.pool, &it.finished_at),
                );
            }
        }
        let curves: RunCurves = asker
            .ask(&format!("/v1/runs/{id}/curves?step={name}"))
            .await?;
        for task in &curves.tasks {
            let iteration = task.parse::<TaskId>()?.path.to_string();
            // The view of a step in a `repeat` has only its last round.
            let round = Left {
                finished_at: step.finished_at.clone(),
                ..Left::default()
            };
            let left = results.entry(place(&iteration)).or_insert(round);
            continue_curves(&mut left.curves, &metrics(asker, task).await?);
        }
    }
    Ok(results)
}

async fn metrics(asker: &Asker<'_>, task: &str) -> Result<String> {
    let mut bytes = Vec::new();
    while bytes.len() < MOST_METRIC_BYTES {
        let path = format!("/v1/tasks/{task}/logs/{METRICS}?offset={}", bytes.len());
        let answer = asker.any(&path).await?;
        if answer.status != 200 || answer.body.is_empty() {
            break;
        }
        bytes.extend_from_slice(&answer.body);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Adds the lines of an attempt. As in a chart, it replaces the values of earlier attempts from its first step on.
fn continue_curves(curves: &mut BTreeMap<String, Curve>, lines: &str) {
    let mut own = BTreeMap::<&str, Curve>::new();
    // A line that is not a value states that a part of the stream is missing.
    let points = lines
        .split_inclusive('\n')
        .map_while(|it| parse_line(it.strip_suffix('\n')?));
    for (name, (step, value)) in points {
        own.entry(name).or_default().insert(step, value);
    }
    for (name, mut new) in own {
        let curve = curves.entry(name.to_owned()).or_default();
        curve.retain(|step, _| new.keys().next().is_some_and(|first| step < first));
        curve.append(&mut new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_attempt_replaces_the_repeated_steps() {
        let mut curves = BTreeMap::new();
        continue_curves(&mut curves, "1 loss 9\n2 loss 8\n3 loss 7\n");
        continue_curves(&mut curves, "2 loss 8.5\n3 loss 7.");
        assert_eq!(curves["loss"], [(1, 9.0), (2, 8.5)].into());
    }
}
