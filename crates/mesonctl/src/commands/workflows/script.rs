//! `mesonctl run -- COMMAND`: runs a command in a copy of the current folder. `meson._scripts.command` builds its workflow.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use meson_protocol::api::RunDetail;
use serde_json::json;

use crate::api::client::Client;
use crate::api::paths::{run_path, workflow_path};
use crate::commands::runs::logs::{self, LogFilter};
use crate::commands::workflows::compile;
use crate::commands::workflows::compile::arguments::Arguments;
use crate::commands::workflows::compile::python;
use crate::commands::workflows::script_args::ScriptArgs;
use crate::commands::workflows::workflow::{self, SubmitOptions};
use crate::failure::Failure;
use crate::output::errors;

/// After this time, a run has usually decided what it takes over.
const PATIENCE: Duration = Duration::from_secs(5);

/// Returns the workflow in `mesonctl run -- train.star`: a single word that names a workflow, or is not a program.
pub(crate) async fn as_workflow(
    client: &Client,
    args: &ScriptArgs,
) -> Result<Option<String>, Failure> {
    let without_options = ScriptArgs {
        command: args.command.clone(),
        ..ScriptArgs::default()
    };
    match &args.command[..] {
        [word]
            if *args == without_options
                && (!is_program(word) || is_registered(client, word).await?) =>
        {
            Ok(Some(word.clone()))
        }
        _ => Ok(None),
    }
}

async fn is_registered(client: &Client, word: &str) -> Result<bool, Failure> {
    let Ok(path) = workflow_path(word) else {
        return Ok(false);
    };
    let local = [("local", "true".to_owned())];
    match client.get::<serde_json::Value>(&path, &local).await {
        Err(Failure::Input(_)) => Ok(false),
        answer => answer.map(|_| true),
    }
}

fn is_program(word: &str) -> bool {
    let has_workflow = |text: String| {
        ["@workflow", "@meson.workflow"]
            .iter()
            .any(|it| text.contains(it))
    };
    if word.ends_with(".star")
        || (word.ends_with(".py") && std::fs::read_to_string(word).is_ok_and(has_workflow))
    {
        return false;
    }
    let is_executable = |path: &Path| {
        (path.metadata()).is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    match word.contains('/') {
        true => is_executable(Path::new(word)),
        false => std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
            .any(|folder| is_executable(&folder.join(word))),
    }
}

pub(crate) async fn run(
    client: &Client,
    args: &ScriptArgs,
    params: &[(String, String)],
    mut options: SubmitOptions,
) -> Result<(), Failure> {
    if !params.is_empty() {
        return Err(Failure::input(
            "cannot use --param with a command; write its arguments after `--`",
        ));
    }
    let (mut answer, folder) = python::ask(&json!({ "script": args }))?.ok_or_else(|| {
        Failure::input("cannot pack the project: there is no python3, version 3.9 or later, in the PATH; install it")
    })?;
    for (name, value) in std::mem::take(&mut answer.tags) {
        options.tags.entry(name).or_insert(value);
    }
    let compiled = compile::validated(compile::packed((answer, folder)))?;
    let arguments = Arguments::read(&[], &[], &compiled.params).await?;
    let accepted = workflow::send(client, compiled, arguments, &options).await?;
    if args.detach || options.json {
        options.wait = !args.detach;
        return workflow::report(client, &accepted, &options).await;
    }
    let id = accepted.id.as_str();
    eprintln!("run {id}: {}", client.page(id));
    Box::pin(follow(client, id)).await
}

/// Prints the log until the run ends, and then its result. Only the log goes to the standard output.
async fn follow(client: &Client, id: &str) -> Result<(), Failure> {
    let all = LogFilter::default();
    let mut shown = Vec::new();
    let mut log = Box::pin(logs::follow(client, id, &all));
    tokio::select! {
        printed = &mut log => printed?,
        _ = print_taken_over(client, id, &mut shown) => log.await?,
    }
    let RunDetail {
        run, taken_over, ..
    } = client.waiting_for(id).get(&run_path(id)?, &[]).await?;
    print_new(taken_over, &mut shown);
    if run.state != "succeeded" {
        let cause = run.error.as_deref().filter(|it| !it.is_empty());
        let cause = cause
            .map(|it| format!(": {}", errors::line(it, false)))
            .unwrap_or_default();
        return Err(Failure::RunFailed(format!(
            "run {id} {}{cause}\nto continue from its checkpoint, if it has one: mesonctl run --from {id} …",
            run.state
        )));
    }
    if let Some(step) = run.steps.last()
        && let [Some(trial), Some(score), Some(params)] =
            ["trial", "score", "params"].map(|it| step.outputs.get(it))
    {
        eprintln!("trial {trial} is the best, with the score {score}: {params}");
    }
    eprintln!("run {id} succeeded; to get its files: mesonctl fetch {id}");
    Ok(())
}

/// Prints what the run has taken over from an earlier one.
async fn print_taken_over(
    client: &Client,
    id: &str,
    shown: &mut Vec<String>,
) -> Result<(), Failure> {
    tokio::time::sleep(PATIENCE).await;
    let path = run_path(id)?;
    let detail: RunDetail = client.get(&path, &[]).await?;
    print_new(detail.taken_over, shown);
    Ok(())
}

fn print_new(lines: Vec<String>, shown: &mut Vec<String>) {
    for line in lines.iter().filter(|it| !shown.contains(it)) {
        eprintln!("{line}");
    }
    *shown = lines;
}
