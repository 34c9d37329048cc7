//! `mesonctl check` and `mesonctl run`: compiles a workflow here, and submits it with its files.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use meson_core::definition::Replication;
use meson_core::run::MAX_TAGS;
use meson_dsl::DrawOptions;
use meson_protocol::api::{AskVerdicts, RunAccepted, StartRun, SubmitRun};
use meson_protocol::shell::Receiver;
use serde_json::json;

use crate::api::client::Client;
use crate::api::paths::workflow_path;
use crate::api::transfers::place_of;
use crate::commands::runs::gates::parameter;
use crate::commands::runs::takeover::{self, FromArgs, Printed};
use crate::commands::runs::{verdicts, watch};
use crate::commands::workflows::compile::arguments::{Arguments, Params};
use crate::commands::workflows::compile::{Workflow, compile, python_file, warn};
use crate::commands::workflows::registry;
use crate::commands::workflows::shell::Shell;
use crate::failure::Failure;
use crate::output::{plain, show, terminal};

#[derive(clap::Args)]
pub(crate) struct CheckArgs {
    /// Workflow file, like `train.star`, `pipeline.py` or `pipeline.py:train`.
    #[arg(value_hint = clap::ValueHint::FilePath)]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) params: Params,
}

#[derive(clap::Args)]
pub(crate) struct RunArgs {
    /// Workflow file, like `train.star` or `pipeline.py`, or the name of a registered workflow: `train` or `train@3`.
    #[arg(value_name = "FILE|NAME[@VERSION]", value_hint = clap::ValueHint::FilePath, required_unless_present = "command")]
    pub(crate) workflow: Option<String>,
    #[command(flatten)]
    pub(crate) params: Params,
    /// Add a tag to the run, for filters. Can be repeated.
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) tags: Vec<(String, String)>,
    /// Start at most one run with this idempotency key. A repeated command prints the id of the same run.
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// Wait until the run has ended, and exit with 1 if it did not succeed.
    #[arg(long)]
    pub(crate) wait: bool,
    /// Run all steps, even if their artifacts exist already.
    #[arg(long)]
    pub(crate) force: bool,
    /// Pause the run when it reaches this step. Can be repeated.
    #[arg(long, value_name = "STEP")]
    pub(crate) pause_before: Vec<String>,
    #[command(flatten)]
    pub(crate) from: FromArgs,
    #[command(flatten)]
    pub(crate) script: Box<super::script_args::ScriptArgs>,
}

#[derive(Default)]
pub(crate) struct SubmitOptions {
    pub(crate) wait: bool,
    pub(crate) force: bool,
    pub(crate) json: bool,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) key: Option<String>,
    /// Steps before which the run pauses.
    pub(crate) pause_before: Vec<String>,
    pub(crate) from: FromArgs,
}

impl SubmitOptions {
    /// Adds the tags of a project if they fit. A run with a key gets none, because it may be submitted again after a commit.
    fn tags_with(&self, project: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut both = project.clone();
        both.extend(self.tags.clone());
        match self.key.is_none() && both.len() <= MAX_TAGS {
            true => both,
            false => self.tags.clone(),
        }
    }
}

/// Compiles a file, and reads the values of its parameters.
pub(crate) async fn prepare(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    has_key: bool,
) -> Result<(Workflow, Arguments), Failure> {
    let workflow = compile(client, file, Some(params), has_key).await?;
    let (known, project) = (&workflow.definition.params, file.parent());
    let arguments = Arguments::read(params, known, &workflow.params, project).await?;
    workflow.check(file, &arguments.values)?;
    Ok((workflow, arguments))
}

pub(crate) async fn check(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    json: bool,
) -> Result<(), Failure> {
    let compiled = match params {
        [] => compile(client, file, None, false).await?,
        _ => prepare(client, file, params, false).await?.0,
    };
    if json {
        let warnings: Vec<String> = compiled.warnings.iter().map(ToString::to_string).collect();
        let files: Vec<String> = compiled
            .files
            .iter()
            .map(|file| file.display().to_string())
            .collect();
        let all =
            json!({ "definition": compiled.definition, "files": files, "warnings": warnings });
        return show::print(true, &all, |_| String::new());
    }
    let width = terminal::width().unwrap_or(0);
    let graph = plain::colored(std::io::stdout().is_terminal(), |color| {
        meson_dsl::draw(&compiled.definition, &DrawOptions { color, width })
    });
    println!("{}", graph.trim_end());
    warn(&compiled.warnings);
    Ok(())
}

/// Starts a run of a workflow file, or of a registered workflow like `train` or `train@3`.
pub(crate) async fn start(
    client: &Client,
    workflow: &str,
    params: &[(String, String)],
    options: SubmitOptions,
) -> Result<(), Failure> {
    let file = Path::new(workflow);
    if file.is_file()
        || workflow.ends_with(".star")
        || workflow.contains('/')
        || python_file(file).is_some()
    {
        return submit(client, file, params, options).await;
    }
    if options.from.from.is_some() {
        return Err(Failure::input(format!(
            "cannot use --from with {workflow}: it is not a file; name the workflow file with the new code"
        )));
    }
    let (name, version) = match workflow.split_once('@') {
        None => (workflow, None),
        Some((name, version)) => {
            let number = version.parse().map_err(|_| {
                Failure::input(format!(
                    "invalid version {version:?}: write a number, like {name}@3"
                ))
            })?;
            (name, Some(number))
        }
    };
    let path = format!("{}/runs", workflow_path(name)?);
    let definition = match params.iter().any(|(_, text)| text.starts_with('@')) {
        true => Some(registry::definition(client, name, version).await?),
        false => None,
    };
    let known = definition.as_ref().map_or(&[][..], |it| &it.params);
    let arguments = Arguments::read(params, known, &BTreeMap::new(), None).await?;
    if let Some(definition) = &definition {
        arguments.upload(client, definition).await?;
    }
    // Without a key, a repeated request after a lost response would start a second run.
    let key = options.key.clone();
    let shell = Shell::of(client, None).await?;
    let request = StartRun {
        variables_of: shell.lend()?,
        version,
        params: arguments.values,
        force: options.force,
        tags: options.tags.clone(),
        key: Some(key.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()))),
        pause_before: options.pause_before.clone(),
    };
    shell.give(Receiver::Workflow(name))?;
    let accepted: RunAccepted = client.post(&path, &request).await?;
    shell.give(Receiver::Run(&accepted.id))?;
    report(client, &accepted, &options).await
}

async fn submit(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    options: SubmitOptions,
) -> Result<(), Failure> {
    let (compiled, arguments) = prepare(client, file, params, options.key.is_some()).await?;
    warn(&compiled.warnings);
    let printed = &mut Printed::default();
    match send(client, compiled, arguments, &options, printed).await? {
        Some(accepted) => report(client, &accepted, &options).await,
        None => Ok(()),
    }
}

/// Starts a run of a compiled workflow. A dry run only prints its verdicts, and returns `None`.
pub(crate) async fn send(
    client: &Client,
    compiled: Workflow,
    arguments: Arguments,
    options: &SubmitOptions,
    printed: &mut Printed,
) -> Result<Option<RunAccepted>, Failure> {
    let (is_dry, key) = (options.from.dry_run, options.key.clone());
    let key = key.filter(|_| !is_dry);
    // The client gets the run id first, so that it can repeat the submission without starting a second run.
    let definition = &compiled.definition;
    let replication = match definition.replication {
        Replication::Regional => "regional",
        Replication::Global => "global",
    };
    let query = [
        ("workflow", definition.name.clone()),
        ("region", definition.region.clone()),
        ("replication", replication.to_owned()),
    ];
    let id = match key {
        Some(_) => None,
        None => {
            let RunAccepted { id } = client.get("/v1/run-id", &query).await?;
            Some(id)
        }
    };
    let shell = Shell::of(client, compiled.variables.clone()).await?;
    if !is_dry {
        shell.give_to_all(definition)?;
    }
    let variables_of = match &id {
        Some(id) => shell.give(Receiver::Run(id)).map(|()| None)?,
        None => shell.lend()?,
    };
    let uploaded = compiled.upload(client, &place_of(definition)).await?;
    arguments.upload(client, definition).await?;
    let tags = options.tags_with(&compiled.tags);
    let mut request = SubmitRun {
        id,
        params: arguments.values,
        bundle: uploaded.bundle,
        force: options.force,
        tags,
        key,
        variables_of,
        pause_before: options.pause_before.clone(),
        ..SubmitRun::new(compiled.definition)
    };
    options
        .from
        .add_to(client, &mut request, uploaded.code)
        .await?;
    if let Some(from) = request.from.clone().filter(|_| is_dry) {
        let ask = AskVerdicts {
            new_run: Some(request),
            ..AskVerdicts::default()
        };
        verdicts::print(client, from.as_str(), &ask, options.json).await?;
        return Ok(None);
    }
    let accepted: RunAccepted = client.post("/v1/runs", &request).await?;
    if request.id.is_none() {
        shell.give(Receiver::Run(&accepted.id))?;
    }
    if request.from.is_some() && !options.json {
        takeover::print_start(client, accepted.id.as_str(), &request, printed).await;
    }
    Ok(Some(accepted))
}

/// Prints the id of a new run. With `--wait`, follows the run.
pub(crate) async fn report(
    client: &Client,
    accepted: &RunAccepted,
    options: &SubmitOptions,
) -> Result<(), Failure> {
    if !options.json && std::io::stderr().is_terminal() {
        eprintln!("{}", client.page(accepted.id.as_str()));
    }
    if !options.wait {
        if options.from.from.is_some() && !options.json {
            eprintln!(
                "`mesonctl status {}` shows what later steps reuse",
                accepted.id
            );
        }
        return show::print(options.json, accepted, |accepted| accepted.id.to_string());
    }
    if !options.json {
        println!("{}", accepted.id);
    }
    watch::until_success(client, accepted.id.as_str(), options.json).await
}
