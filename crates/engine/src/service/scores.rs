//! The logged metrics of a run as its results: one last, lowest and highest value for each step and metric.

use std::collections::BTreeMap;

use meson_artifacts::{Error, LogKey, LogScope, Store, Stores};
use meson_core::definition::{Definition, NodeKind};
use meson_core::ids::{NodeId, RunId, TaskId};
use meson_core::run::Reuse;
use meson_core::run::view::{RunView, StepView};
use meson_protocol::api::{CurveView, RunScores, ScoreView};
use serde_json::Value;

use super::Engine;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::runs::curves::views;

/// Maximum number of runs through which a reused result is followed.
const MAX_REUSES: usize = 32;

/// A step outside of loops, or one iteration.
struct Execution {
    iteration: String,
    items: BTreeMap<String, Value>,
    outputs: BTreeMap<String, Value>,
    reuse: Option<String>,
}

impl Engine {
    /// Returns the settings and the scores of a run. The iteration of `task` represents the steps of its loop.
    ///
    /// # Errors
    /// The run does not exist, or a shard or a store is unavailable.
    #[boxed]
    pub async fn scores(
        &self,
        stores: Option<&Stores>,
        run: &RunId,
        task: Option<TaskId>,
    ) -> Result<RunScores, EngineError> {
        read(self, stores, run.clone(), task).await
    }
}

async fn read(
    engine: &Engine,
    stores: Option<&Stores>,
    id: RunId,
    task: Option<TaskId>,
) -> Result<RunScores, EngineError> {
    let run = engine.run(&id).await?.run;
    let keys = summaries(stores, &run.id, None).await?;
    let lost = engine.attempts_without_store(&id).await?;
    let mut found = RunScores {
        settings: run
            .params
            .clone()
            .into_iter()
            .chain(run.flags.clone())
            .collect(),
        missing: lost
            .first()
            .map(|(task, problem)| format!("the values of {task} are missing: {problem}")),
        ..RunScores::default()
    };
    // Commands can also differ in other words than flags.
    if let Some(command) = run.tags.get("command").filter(|_| run.params.is_empty()) {
        found
            .settings
            .insert("command".to_owned(), command.as_str().into());
    }
    let mut winners = best_trials(engine, &id, &run).await?;
    if let Some(task) = task {
        let definition = engine.definition(&id).await?;
        let own = loop_of(&definition, &task.step);
        let neighbors = run
            .steps
            .iter()
            .filter(|it| own.is_some() && loop_of(&definition, &it.name) == own);
        winners.extend(neighbors.map(|it| (it.name.clone(), task.path.to_string())));
    }
    for step in &run.steps {
        let execution = match winners.remove(&step.name) {
            Some(trial) => iteration(engine, &id, step, &trial).await?,
            None => only_execution(engine, &id, step).await?,
        };
        let mut curves = Vec::new();
        if let Some(execution) = execution {
            let items = execution.items.clone();
            curves = curves_of(&keys, &step.name, &execution).await?;
            if curves.is_empty() {
                curves = reused_curves(engine, stores, &run, &step.name, execution).await?;
            }
            for (name, value) in items.into_iter().filter(|_| !curves.is_empty()) {
                let name = match found.settings.get(&name).is_some_and(|it| *it != value) {
                    true => format!("{}.{name}", step.name),
                    false => name,
                };
                found.settings.insert(name, value);
            }
        }
        if curves.is_empty() && keys.iter().any(|(it, _)| it.step == step.name) {
            found.omitted.push(step.name.clone());
        }
        found.scores.extend(curves.into_iter().map(score));
    }
    Ok(found)
}

fn unreadable(error: Error) -> EngineError {
    EngineError::Unavailable {
        action: "read metrics",
        reason: error.to_string(),
    }
}

async fn summaries(
    stores: Option<&Stores>,
    run: &str,
    step: Option<&str>,
) -> Result<Vec<(LogKey, Store)>, EngineError> {
    let scope = LogScope { step, ..run.into() };
    match stores {
        Some(stores) => stores.summaries(scope).await.map_err(unreadable),
        None => Ok(Vec::new()),
    }
}

/// Returns the innermost loop around a step.
fn loop_of(definition: &Definition, step: &str) -> Option<NodeId> {
    let (mut id, _) = definition.step_named(step)?;
    loop {
        let node = definition.nodes.get(id.0 as usize)?;
        if matches!(
            node.kind,
            NodeKind::ForEach { .. } | NodeKind::Repeat { .. }
        ) {
            return Some(id);
        }
        id = node.parent?;
    }
}

/// Returns the best iteration of each finished search by its step.
async fn best_trials(
    engine: &Engine,
    id: &RunId,
    run: &RunView,
) -> Result<BTreeMap<String, String>, EngineError> {
    let mut found = BTreeMap::new();
    for chooser in run
        .steps
        .iter()
        .filter(|it| it.program == meson_core::definition::Program::BestTrial)
    {
        let definition = engine.definition(id).await?;
        let search = definition
            .step_named(&chooser.name)
            .and_then(|(_, it)| definition.trials_of(it));
        let Some(((_, trials, _), best)) = search.zip(only_execution(engine, id, chooser).await?)
        else {
            continue;
        };
        let Some(trial) = best.outputs.get("trial").and_then(Value::as_u64) else {
            continue;
        };
        found.insert(trials.name.clone(), inside(&best.iteration, trial));
    }
    Ok(found)
}

/// Returns the position of an iteration in an outer one, which is empty outside of loops.
fn inside(outer: &str, number: u64) -> String {
    match outer {
        "" => number.to_string(),
        _ => format!("{outer}-{number}"),
    }
}

/// Returns the step itself, its last round, or its only iteration. `None`: it has several iterations, or none.
async fn only_execution(
    engine: &Engine,
    id: &RunId,
    step: &StepView,
) -> Result<Option<Execution>, EngineError> {
    match (&step.iterations, step.round) {
        (None, None) => iteration(engine, id, step, "").await,
        (None, Some(round)) => {
            iteration(engine, id, step, &round.saturating_sub(1).to_string()).await
        }
        (Some(all), None) if all.total == 1 => next_iteration(engine, id, step, None).await,
        (Some(_), _) => Ok(None),
    }
}

async fn iteration(
    engine: &Engine,
    id: &RunId,
    step: &StepView,
    position: &str,
) -> Result<Option<Execution>, EngineError> {
    if position.is_empty() {
        return Ok(Some(Execution {
            iteration: String::new(),
            items: BTreeMap::new(),
            outputs: step.outputs.clone(),
            reuse: step.reuse.clone(),
        }));
    }
    let (outer, last) = position.rsplit_once('-').unwrap_or(("", position));
    let before = last.parse::<u64>().ok().and_then(|it| it.checked_sub(1));
    // An outer position sorts before all positions in it.
    let after = before.map_or_else(|| outer.to_owned(), |it| inside(outer, it));
    let next = next_iteration(
        engine,
        id,
        step,
        Some(after.as_str()).filter(|it| !it.is_empty()),
    )
    .await?;
    Ok(next.filter(|it| it.iteration == position))
}

async fn next_iteration(
    engine: &Engine,
    id: &RunId,
    step: &StepView,
    after: Option<&str>,
) -> Result<Option<Execution>, EngineError> {
    let page = engine.iterations(id, &step.name, after, 1).await?;
    Ok(page.items.into_iter().next().map(|it| Execution {
        iteration: it.iteration,
        items: it.items,
        outputs: it.outputs,
        reuse: it.reuse,
    }))
}

async fn curves_of(
    keys: &[(LogKey, Store)],
    step: &str,
    execution: &Execution,
) -> Result<Vec<CurveView>, EngineError> {
    let own = keys
        .iter()
        .filter(|(it, _)| it.step == step && it.iteration == execution.iteration);
    let mut attempts: Vec<_> = own.cloned().collect();
    attempts.sort_by_key(|(it, _)| it.attempt);
    views(&attempts).await.map_err(unreadable)
}

/// Returns the curves from the run that has computed a reused result, if that run still has the same result.
async fn reused_curves(
    engine: &Engine,
    stores: Option<&Stores>,
    run: &RunView,
    step: &str,
    mut execution: Execution,
) -> Result<Vec<CurveView>, EngineError> {
    let prefix = Reuse::From(String::new()).to_string();
    for _ in 0..MAX_REUSES {
        let source = execution
            .reuse
            .as_deref()
            .and_then(|it| it.strip_prefix(&prefix));
        let Some(id) = source.and_then(|it| it.parse::<RunId>().ok()) else {
            break;
        };
        let source = match engine.run(&id).await {
            Err(error) if error.kind() == ErrorKind::NotFound => break,
            source => source?.run,
        };
        // The run of another owner may be private.
        let same = source
            .steps
            .iter()
            .find(|it| it.name == step && source.owner == run.owner);
        let Some(same) = same else { break };
        let earlier = iteration(engine, &id, same, &execution.iteration).await?;
        let Some(earlier) = earlier.filter(|it| it.outputs == execution.outputs) else {
            break;
        };
        let keys = summaries(stores, &source.id, Some(step)).await?;
        let curves = curves_of(&keys, step, &earlier).await?;
        if !curves.is_empty() {
            return Ok(curves);
        }
        execution = earlier;
    }
    Ok(Vec::new())
}

fn score(curve: CurveView) -> ScoreView {
    ScoreView {
        min: curve.values.iter().copied().reduce(f64::min),
        max: curve.values.iter().copied().reduce(f64::max),
        last: curve.last,
        step: curve.step,
        iteration: curve.iteration,
        name: curve.name,
    }
}
