//! `mesonctl check` and `mesonctl run`: compiles a workflow here, and submits it with its files.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use meson_dsl::DrawOptions;
use meson_protocol::api::{RunAccepted, SubmitRun};
use serde_json::json;

use crate::api::client::Client;
use crate::commands::runs::gates::parameter;
use crate::commands::runs::takeover::{self, FromArgs, Printed};
use crate::commands::runs::{verdicts, watch};
use crate::commands::workflows::compile::arguments::{Arguments, Params};
use crate::commands::workflows::compile::{Workflow, compile, python_file, warn};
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
    /// In place of the graph, list the lines whose steps behave differently than in release 0.6.
    #[arg(long)]
    pub(crate) upgrade: bool,
}

#[derive(clap::Args)]
pub(crate) struct RunArgs {
    /// Workflow file, like `train.star` or `pipeline.py`, or the name of a registered workflow: `train` or `train@3`.
    /// Without it, --from repeats a run with its own code.
    #[arg(value_name = "FILE|NAME[@VERSION]", value_hint = clap::ValueHint::FilePath, required_unless_present_any = ["command", "from"])]
    pub(crate) workflow: Option<String>,
    #[command(flatten)]
    pub(crate) params: Params,
    #[command(flatten)]
    pub(crate) options: SubmitOptions,
    #[command(flatten)]
    pub(crate) script: Box<super::script_args::ScriptArgs>,
}

#[derive(clap::Args, Default)]
pub(crate) struct SubmitOptions {
    /// Add a tag to the run, for filters. Can be repeated.
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) tags: Vec<(String, String)>,
    /// Start at most one run with this idempotency key. A repeated command prints the id of the same run.
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// Wait until the run has ended, and exit with 1 if it did not succeed.
    #[arg(long)]
    pub(crate) wait: bool,
    /// The time of the run, like `2026-12-01`. A date is a day in the time zone of the schedule.
    #[arg(long, value_name = "TIME", conflicts_with = "from")]
    pub(crate) at: Option<String>,
    /// For a repeat of a registered workflow: start the workflows that follow, even if it has succeeded before.
    #[arg(long)]
    pub(crate) trigger: bool,
    /// Run all steps, and reuse nothing.
    #[arg(long)]
    pub(crate) force: bool,
    /// Pause the run when it reaches this step. Can be repeated.
    #[arg(long, value_name = "STEP")]
    pub(crate) pause_before: Vec<String>,
    #[command(flatten)]
    pub(crate) from: FromArgs,
    #[arg(skip)]
    pub(crate) json: bool,
    #[arg(skip)]
    pub(crate) variables_of: Option<meson_core::ids::RunId>,
}

/// Compiles a file, and reads the values of its parameters. A repeat gets further ones from its earlier run.
pub(crate) async fn prepare(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    is_repeat: bool,
) -> Result<(Workflow, Arguments), Failure> {
    let workflow = compile(client, file, Some(params)).await?;
    let (known, project) = (&workflow.definition.params, file.parent());
    let arguments = Arguments::read(params, known, project).await?;
    if !is_repeat {
        workflow.check(file, &arguments.values)?;
    }
    Ok((workflow, arguments))
}

pub(crate) async fn check(client: &Client, args: CheckArgs, json: bool) -> Result<(), Failure> {
    let (file, params) = (&args.file, args.params.params.as_slice());
    let compiled = match params {
        [] => compile(client, file, None).await?,
        _ => prepare(client, file, params, false).await?.0,
    };
    if args.upgrade {
        let lines = super::upgrade::lines(&compiled);
        return show::print(json, &lines, |it| match it.is_empty() {
            true => "no step is affected".to_owned(),
            false => it.join("\n"),
        });
    }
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

/// Returns false for the name of a registered workflow, like `train` or `train@3`.
pub(crate) fn is_file(workflow: &str) -> bool {
    let file = Path::new(workflow);
    file.is_file()
        || workflow.ends_with(".star")
        || workflow.contains('/')
        || python_file(file).is_some()
}

pub(crate) async fn submit(
    client: &Client,
    file: &Path,
    params: &[(String, String)],
    options: SubmitOptions,
) -> Result<(), Failure> {
    let (compiled, arguments) = prepare(client, file, params, options.from.from.is_some()).await?;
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
    if options.trigger {
        return Err(Failure::input(
            "cannot use --trigger: only a registered workflow starts others; deploy it, and run it by its name",
        ));
    }
    let shell = Shell::of(client).await?;
    let request = SubmitRun {
        at: options.at.clone(),
        from: options
            .from
            .resolve(client, Some(&compiled.definition.name))
            .await?,
        keep_checkpoints: options.from.keep_checkpoints,
        repeat: options.from.repeat.clone(),
        reuse: options.from.reuse.clone(),
        params: arguments.values.clone(),
        force: options.force,
        tags: options.tags.iter().cloned().collect(),
        key: options.key.clone(),
        pause_before: options.pause_before.clone(),
        variables_of: options.variables_of.clone(),
        ..SubmitRun::new(compiled.definition.clone())
    };
    arguments.upload(client, &compiled.definition).await?;
    let from = request.from.clone();
    if let Some(from) = from.as_ref().filter(|_| options.from.dry_run) {
        let found = compiled
            .preview(client, &shell, request, from.as_str())
            .await?;
        return verdicts::show(found, options.json).map(|()| None);
    }
    let accepted = compiled.submit(client, &shell, request).await?;
    if from.is_some() && !options.json && !options.force {
        takeover::print_start(client, accepted.id.as_str(), printed).await;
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
