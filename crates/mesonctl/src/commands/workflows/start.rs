//! `mesonctl run NAME` and `mesonctl run --from RUN`: starts a run with code that the cluster has.

use meson_core::definition::Definition;
use meson_protocol::api::{AskVerdicts, RunAccepted, StartRun};
use meson_protocol::shell::Receiver;

use crate::api::client::Client;
use crate::api::paths::{run_path, workflow_path};
use crate::commands::runs::takeover::{self, Printed};
use crate::commands::runs::verdicts;
use crate::commands::workflows::compile::arguments::Arguments;
use crate::commands::workflows::registry;
use crate::commands::workflows::shell::Shell;
use crate::commands::workflows::workflow::{SubmitOptions, report};
use crate::failure::Failure;

/// Starts a registered workflow like `train` or `train@3`. Without one, repeats the run in `--from` with its own code.
pub(crate) async fn run(
    client: &Client,
    workflow: Option<&str>,
    params: &[(String, String)],
    options: SubmitOptions,
) -> Result<(), Failure> {
    let (name, version) = workflow.map(split).transpose()?.unzip();
    let (version, from) = (version.flatten(), options.from.resolve(client, name).await?);
    let earlier = from.as_ref().map_or("", |it| it.as_str());
    let definition: Option<Definition> = match name {
        _ if params.iter().all(|(_, text)| !text.starts_with('@')) => None,
        Some(name) => Some(registry::definition(client, name, version).await?),
        None => Some(
            client
                .get(&format!("{}/definition", run_path(earlier)?), &[])
                .await?,
        ),
    };
    let known = definition.as_ref().map_or(&[][..], |it| &it.params);
    let arguments = Arguments::read(params, known, None).await?;
    if let Some(definition) = &definition {
        arguments.upload(client, definition).await?;
    }
    let shell = Shell::of(client).await?;
    let request = StartRun {
        variables_of: shell.lend()?,
        version,
        params: arguments.values,
        force: options.force,
        tags: options.tags.iter().cloned().collect(),
        // Without a key, a repeated request after a lost response would start a second run.
        key: Some(
            options
                .key
                .clone()
                .unwrap_or_else(|| format!("{:032x}", rand::random::<u128>())),
        ),
        pause_before: options.pause_before.clone(),
        at: options.at.clone(),
        from: from.clone().filter(|_| name.is_some()),
        keep_checkpoints: options.from.keep_checkpoints,
        repeat: options.from.repeat.clone(),
        reuse: options.from.reuse.clone(),
        trigger: options.trigger,
    };
    if options.from.dry_run {
        let ask = AskVerdicts {
            start: Some(request),
            ..AskVerdicts::default()
        };
        return verdicts::show(verdicts::ask(client, earlier, &ask).await?, options.json);
    }
    let path = match name {
        Some(name) => {
            shell.give(Receiver::Workflow(name))?;
            format!("{}/runs", workflow_path(name)?)
        }
        None => format!("{}/again", run_path(earlier)?),
    };
    let accepted: RunAccepted = client.post(&path, &request).await?;
    shell.give(Receiver::Run(&accepted.id))?;
    if from.is_some() && !options.json && !options.force {
        takeover::print_start(client, accepted.id.as_str(), &mut Printed::default()).await;
    }
    report(client, &accepted, &options).await
}

/// Returns the name and the version in a text like `train@3`.
fn split(workflow: &str) -> Result<(&str, Option<u32>), Failure> {
    let Some((name, version)) = workflow.split_once('@') else {
        return Ok((workflow, None));
    };
    let invalid = |_| {
        Failure::input(format!(
            "invalid version {version:?}: write a number, like {name}@3"
        ))
    };
    Ok((name, Some(version.parse().map_err(invalid)?)))
}
