//! `mesonctl run -- COMMAND`: runs a command in the current folder, or in a copy. `meson._entry.command` builds its workflow.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use meson_core::definition::KEPT_FILES;
use meson_protocol::api::{RunDetail, VersionView};
use meson_protocol::real_folder::Ticket;
use serde::Deserialize;
use serde_json::json;

use crate::api::client::Client;
use crate::api::paths::{run_path, workflow_path};
use crate::commands::runs::logs::{self, LogFilter, Purpose};
use crate::commands::runs::takeover::Printed;
use crate::commands::workflows::compile;
use crate::commands::workflows::compile::arguments::Arguments;
use crate::commands::workflows::registry;
use crate::commands::workflows::script_args::ScriptArgs;
use crate::commands::workflows::shell::Shell;
use crate::commands::workflows::workflow::{self, SubmitOptions};
use crate::failure::Failure;
use crate::output::errors;

/// After this time, a run has usually decided what it takes over.
const PATIENCE: Duration = Duration::from_secs(5);

/// What Python has found out about a command.
#[derive(Deserialize)]
struct Facts {
    tags: BTreeMap<String, String>,
    /// `None`: it runs in a copy.
    ticket: Option<Ticket>,
    /// The word that identifies its script.
    script: String,
}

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

pub(crate) async fn is_registered(client: &Client, word: &str) -> Result<bool, Failure> {
    let Ok(path) = workflow_path(word) else {
        return Ok(false);
    };
    let local = [("local", "true".to_owned())];
    match client.get::<serde_json::Value>(&path, &local).await {
        Err(Failure::Input(_)) => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// Returns the note of the current version of a workflow. That of a command is its text.
async fn deployed_note(client: &Client, name: &str) -> Result<Option<String>, Failure> {
    let path = format!("{}/versions", workflow_path(name)?);
    match client.get::<Vec<VersionView>>(&path, &[]).await {
        Err(Failure::Input(_)) => Ok(None),
        versions => Ok(versions?.into_iter().next().map(|it| it.note)),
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
    let is_for_one_run = options.force
        || options.at.is_some()
        || options.key.is_some()
        || options.from.from.is_some()
        || !options.tags.is_empty()
        || !options.pause_before.is_empty();
    if args.schedule.is_some() && is_for_one_run {
        return Err(Failure::input(
            "cannot use --at, --from, --force, --key, --tag or --pause-before with --schedule: it starts no run; remove them",
        ));
    }
    let shell = Shell::of(client).await?;
    let is_waited_for = !args.detach && args.schedule.is_none() && !options.from.keep_checkpoints;
    let mut script = json!(args);
    script["may_use_folder"] = json!(is_waited_for && shell.is_at_home());
    let (compiled, mut facts): (_, Facts) = compile::from_python(
        &json!({ "script": script }),
        "pack the project",
        "install it",
    )?;
    options.from.script = Some(facts.script);
    let compiled = compile::validated(compiled)?;
    if args.schedule.is_some() {
        let note = facts.tags.remove("command").unwrap_or_default();
        let name = compiled.definition.name.clone();
        let replaced = deployed_note(client, &name).await?.filter(|it| *it != note);
        if let Some(old) = replaced.filter(|_| args.name.is_none()) {
            let old = format!(" `{}`", old.replace(char::is_control, " ")).replace(" ``", "");
            return Err(Failure::input(format!(
                "cannot schedule the command: it would replace the deployment{old}; to do that, add --name {name}; to keep both, choose another name"
            )));
        }
        return registry::register(client, compiled, note, options.json).await;
    }
    // The last tag with a name counts, so those of the user come last.
    options.tags = facts.tags.into_iter().chain(options.tags).collect();
    let offer = facts
        .ticket
        .map(|it| shell.offer(&it))
        .transpose()?
        .flatten();
    options.variables_of = offer.as_ref().map(|it| it.0.clone());
    let arguments = Arguments::default();
    let mut printed = Printed::default();
    let accepted = workflow::send(client, compiled, arguments, &options, &mut printed).await?;
    let Some(accepted) = accepted else {
        return Ok(());
    };
    if args.detach || options.json {
        options.wait = !args.detach;
        return workflow::report(client, &accepted, &options).await;
    }
    let id = accepted.id.as_str();
    eprintln!("run {id}: {}", client.page(id));
    Box::pin(follow(client, id, printed)).await?;
    if let Some(alias) = &args.promote {
        eprintln!("{alias} names these files");
    }
    Ok(())
}

/// Prints the log until the run ends, and then its result. Only the stdout of the command goes to the standard output.
async fn follow(client: &Client, id: &str, mut printed: Printed) -> Result<(), Failure> {
    let all = LogFilter::default();
    let mut log = Box::pin(logs::follow(client, id, &all, Purpose::Command));
    tokio::select! {
        ended = &mut log => ended?,
        _ = print_taken_over(client, id, &mut printed) => log.await?,
    }
    let detail: RunDetail = client.waiting_for(id).get(&run_path(id)?, &[]).await?;
    printed.print_new(&detail.taken_over);
    let run = detail.run;
    let warnings = run.warnings.iter().map(|it| format!("warning: {it}"));
    printed.print_new(&Vec::from_iter(warnings));
    // Such a command has printed nothing.
    let cached = run.steps.iter().filter(|it| it.state == "memoized");
    let cached = cached.filter_map(|it| Some(format!("{}: {}", it.name, it.reuse.as_ref()?)));
    printed.print_new(&Vec::from_iter(cached));
    let has_files = run
        .steps
        .iter()
        .any(|it| it.outputs.contains_key(KEPT_FILES));
    let fetch = has_files.then(|| format!("to get its files: mesonctl fetch {id}"));
    if run.state != "succeeded" {
        let hints = fetch.map(|it| it + "\n").unwrap_or_default();
        let cause = run.error.as_deref().filter(|it| !it.is_empty());
        let cause = cause
            .map(|it| format!(": {}", errors::line(it, false)))
            .unwrap_or_default();
        return Err(Failure::RunFailed(format!(
            "run {id} {}{cause}\n{hints}to continue from its checkpoint, if it has one: mesonctl run --from {id} …",
            run.state
        )));
    }
    if let Some(step) = run
        .steps
        .iter()
        .rfind(|it| it.outputs.contains_key("trial"))
        && let [Some(trial), Some(score), Some(params)] =
            ["trial", "score", "params"].map(|it| step.outputs.get(it))
    {
        eprintln!("trial {trial} is the best, with the score {score}: {params}");
    }
    let fetch = fetch.map(|it| format!("; {it}")).unwrap_or_default();
    eprintln!("run {id} succeeded{fetch}");
    Ok(())
}

/// Prints what the run has taken over from an earlier one.
async fn print_taken_over(client: &Client, id: &str, printed: &mut Printed) -> Result<(), Failure> {
    tokio::time::sleep(PATIENCE).await;
    let path = run_path(id)?;
    let detail: RunDetail = client.get(&path, &[]).await?;
    printed.print_new(&detail.taken_over);
    Ok(())
}
