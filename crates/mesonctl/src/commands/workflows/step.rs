//! `mesonctl step`: runs one step of a workflow file alone.

use std::collections::BTreeMap;
use std::path::PathBuf;

use meson_core::alone;
use meson_core::definition::Definition;
use meson_core::run::view::IterationView;
use meson_protocol::api::RunDetail;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::runs::gates::{self, parameter, value};
use crate::commands::runs::logs::{self, LogFilter, Purpose};
use crate::commands::runs::results::iterations;
use crate::commands::runs::run_names;
use crate::commands::runs::takeover::Printed;
use crate::commands::runs::watch;
use crate::commands::workflows::compile;
use crate::commands::workflows::compile::arguments::Params;
use crate::commands::workflows::workflow::{self, SubmitOptions};
use crate::failure::Failure;

#[derive(clap::Args)]
pub(crate) struct StepArgs {
    /// Workflow file, like `train.star`, `pipeline.py` or `pipeline.py:train`.
    #[arg(value_hint = clap::ValueHint::FilePath)]
    pub(crate) file: PathBuf,
    /// Step name.
    pub(crate) step: String,
    /// Set a loop variable, like `region=eu`, or an output of an earlier step, like `split.rows=100`. JSON
    /// values keep their type, everything else is text. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) set: Vec<(String, String)>,
    /// Take all other outputs of earlier steps from this run.
    #[arg(long, visible_alias = "from-run", value_name = "RUN")]
    pub(crate) from: Option<String>,
    #[command(flatten)]
    pub(crate) params: Params,
}

/// Runs the step, and prints its log and its outputs.
pub(crate) async fn run(client: &Client, args: StepArgs, json: bool) -> Result<(), Failure> {
    let StepArgs {
        file,
        step,
        set,
        from,
        params,
    } = args;
    let (mut compiled, arguments) = workflow::prepare(client, &file, &params.params, false).await?;
    compile::warn(&compiled.warnings);
    let mut values = gates::values(&set);
    let refuse = |error: alone::AloneError| Failure::input(error.to_string());
    let needs = alone::needs(&compiled.definition, &step).map_err(refuse)?;
    if let Some(run) = from {
        let run = run_names::resolve(client, &run, run_names::Purpose::Change).await?;
        let detail: RunDetail = client.get(&run_path(&run)?, &[]).await?;
        confine_like(client, &run, &mut compiled.definition).await?;
        for name in needs {
            if !values.contains_key(&name)
                && let Some(value) = output(client, &detail, &name, &set).await?
            {
                values.insert(name, value);
            }
        }
    }
    compiled.definition = alone::alone(&compiled.definition, &step, &values).map_err(refuse)?;
    let (options, mut printed) = (SubmitOptions::default(), Printed::default());
    let accepted = workflow::send(client, compiled, arguments, &options, &mut printed).await?;
    let Some(accepted) = accepted else {
        return Ok(());
    };
    let id = accepted.id.as_str();
    let patient = client.waiting_for(id);
    let detail = if json {
        watch::follow(client, id, true, false).await?
    } else {
        eprintln!("run {id}; if the step does not start: mesonctl explain {id}");
        let filter = LogFilter {
            step: Some(step.clone()),
            ..LogFilter::default()
        };
        Box::pin(logs::follow(client, id, &filter, Purpose::Step)).await?;
        patient.get(&run_path(id)?, &[]).await?
    };
    let (outputs, error) = result(&patient, &detail, &step).await?;
    if !json {
        for (name, value) in outputs {
            println!("{name} = {}", crate::output::values::text(&value, true));
        }
    }
    match detail.run.state.as_str() {
        "succeeded" => Ok(()),
        state => Err(Failure::RunFailed(match error {
            Some(error) => format!("step {step} {state}: {error}"),
            None => format!("run {id} {state}"),
        })),
    }
}

/// Keeps a definition that gets the outputs of `run` in the regions of that run.
async fn confine_like(
    client: &Client,
    run: &str,
    definition: &mut Definition,
) -> Result<(), Failure> {
    let earlier: Definition = client
        .get(&format!("{}/definition", run_path(run)?), &[])
        .await?;
    definition.residency = definition.residency.and(&earlier.residency).ok_or_else(|| {
        Failure::input(format!(
            "cannot use the outputs of run {run}: they are confined to {}; change `residency` of the workflow", earlier.residency
        ))
    })?;
    if definition.region.is_empty() && !earlier.residency.is_anywhere() {
        definition.region = earlier.region;
    }
    Ok(())
}

/// Returns the outputs of the step, or why it has failed.
async fn result(
    client: &Client,
    detail: &RunDetail,
    step: &str,
) -> Result<(BTreeMap<String, Value>, Option<String>), Failure> {
    let Some(view) = detail.run.steps.iter().find(|view| view.name == step) else {
        return Ok(Default::default());
    };
    if view.iterations.is_none() {
        return Ok((view.outputs.clone(), view.error.clone()));
    }
    let mut all = iterations(client, &detail.run.id, step).await?;
    let own = all.pop();
    Ok(own.map_or_else(Default::default, |own| (own.outputs, own.error)))
}

/// Returns an output of an earlier run, like `split.data`. `None`: the run does not have it. For a step in a loop, `set`
/// has the variables of the iteration.
async fn output(
    client: &Client,
    detail: &RunDetail,
    name: &str,
    set: &[(String, String)],
) -> Result<Option<Value>, Failure> {
    let Some((step, output)) = name.split_once('.') else {
        return Ok(None);
    };
    let Some(view) = detail.run.steps.iter().find(|view| view.name == step) else {
        return Ok(None);
    };
    if view.iterations.is_none() {
        return Ok(view.outputs.get(output).cloned());
    }
    let is_set = |name: &String| set.iter().any(|(known, _)| known == name);
    let has_value = |(name, text): &(String, String), it: &IterationView| {
        it.items.get(name).is_none_or(|item| *item == value(text))
    };
    let mut found = iterations(client, &detail.run.id, step).await?;
    found.retain(|it| set.iter().all(|given| has_value(given, it)));
    let Some(first) = found.first() else {
        return Ok(None);
    };
    let others = first.items.keys().filter(|name| !is_set(name)).count();
    let is_nested = first.iteration.contains('-');
    if others == 0 {
        return Ok(first.outputs.get(output).cloned());
    }
    if is_nested {
        return Err(Failure::input(format!(
            "cannot read {name} from run {}: step {step} is in nested loops; add --set {name}=…",
            detail.run.id
        )));
    }
    let values = found
        .iter()
        .map(|it| it.outputs.get(output).cloned().unwrap_or_default());
    Ok(Some(values.collect()))
}
