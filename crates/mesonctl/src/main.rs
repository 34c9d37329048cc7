//! `mesonctl`: the command line of a Meson cluster, a client of its HTTP API.
//!
//! `main` parses the arguments and calls one function for each command. Imports point down this list:
//!
//! * [`args`]: the list of commands.
//! * [`commands`]: the arguments and the code of each.
//! * [`api`]: HTTP requests with retries on other coordinators. [`output`]: tables, JSON and questions.
//! * [`clock`]. [`failure`]: errors and exit codes.

mod api;
mod args;
mod clock;
#[cfg(test)]
#[path = "../../../docs/reference/commands.rs"]
mod command_reference;
mod commands;
mod failure;
mod output;
#[cfg(test)]
#[path = "../../../docs/reference/generate.rs"]
mod reference;
#[cfg(test)]
mod snapshots;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser};
use meson_protocol::api::{CancelRun, EventView, RetryRun, RunDetail, RunRetried, Verdict};
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::args::{Cli, Command, PoolCommand};
use crate::commands::access::{contexts, local, login, target, tokens};
use crate::commands::admin::{backup, certs, chaos, cluster, limits, owners, pool, secrets};
use crate::commands::data::{aliases, artifacts, checkpoint, fetch, store};
use crate::commands::runs;
use crate::commands::runs::Action;
use crate::commands::runs::{
    explain, gates, logs, run_names, stacks, status, takeover, training, watch,
};
use crate::commands::workflows::{pause, profile, registry, script, step, workflow};
use crate::failure::Failure;
use crate::output::show;

fn main() -> ExitCode {
    let cli = Cli::parse();
    exit_if_output_is_closed();
    // rustls needs a default crypto provider before the first connection.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // The harness has a runtime with more threads.
    if let Command::Chaos(args) = &cli.command {
        return chaos::run(args, &cli.connection, cli.json).unwrap_or_else(Failure::report);
    }
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return Failure::unreachable(format!("cannot start: {error}")).report(),
    };
    match runtime.block_on(run(cli)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Ends the program silently if the reader of its output has ended, as `head` does. `println!` panics then.
fn exit_if_output_is_closed() {
    /// The exit code of a process that SIGPIPE has ended.
    const CLOSED: i32 = 141;
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if message.starts_with("failed printing to stdout: Broken pipe") {
            std::process::exit(CLOSED);
        }
        usual(panic);
    }));
}

async fn run(mut cli: Cli) -> Result<(), Failure> {
    let get = |name: &str| std::env::var(name).ok();
    let contexts = contexts::file(get);
    let target = || target::find(&cli.connection, get, &contexts);
    let timeout = Duration::from_secs(cli.timeout);
    let client = || Client::new(&target()?, timeout);
    let json = cli.json;
    if let Some(run) = named_run(&mut cli.command) {
        *run = run_names::resolve(&client()?, run).await?;
    }
    match cli.command {
        Command::Check { file, params } => {
            // The cluster only adds the memory usage of earlier runs. `check` works without it.
            let client = Client::new(&target()?, profile::TIMEOUT)?;
            workflow::check(&client, &file, &params.params, json).await
        }
        Command::Run {
            workflow,
            params,
            tags,
            key,
            wait,
            force,
            pause_before,
            script,
            from,
        } => {
            let mut options = workflow::SubmitOptions {
                wait,
                force,
                pause_before,
                from,
                json,
                tags: tags.into_iter().collect(),
                key,
            };
            local::start_if_needed(&target()?, timeout).await?;
            if let Some(run) = &mut options.from.from {
                *run = run_names::resolve(&client()?, run).await?;
            }
            let Some(workflow) = workflow.or(script::as_workflow(&client()?, &script).await?)
            else {
                return Box::pin(script::run(&client()?, &script, &params.params, options)).await;
            };
            workflow::start(&client()?, &workflow, &params.params, options).await
        }
        Command::Fetch(args) => fetch::run(&client()?, args).await,
        Command::Step(args) => {
            local::start_if_needed(&target()?, timeout).await?;
            step::run(&client()?, args, json).await
        }
        Command::Deploy { file, note } => registry::deploy(&client()?, &file, note, json).await,
        Command::Workflows => registry::list(&client()?, json).await,
        Command::Workflow { command } => registry::run(command, &client()?, json).await,
        Command::Schedule { command } => registry::schedule(command, &client()?, json).await,
        Command::Backfill(backfill) => registry::backfill(&client()?, backfill, json).await,
        Command::Limit { command } => limits::run(command, &client()?, json).await,
        Command::Runs {
            workflow,
            state,
            condition,
            limit,
            ranking,
        } => {
            let filter = runs::RunFilter {
                workflow,
                state,
                condition,
            };
            if ranking.is_wanted() {
                return ranking.print(&client()?, &filter, limit, json).await;
            }
            let page = runs::list(&client()?, &filter, limit, true).await?;
            show::warn_missing_shards("runs", &page.missing);
            show::print(json, &page, show::runs)
        }
        Command::Status {
            run,
            watch,
            verbose,
        } => {
            let client = client()?;
            if watch {
                if !json && std::io::stderr().is_terminal() {
                    eprintln!("{}", client.page(&run));
                }
                return watch::follow(&client, &run, json, verbose).await.map(drop);
            }
            let detail: RunDetail = client.get(&run_path(&run)?, &[]).await?;
            status::print(&client, &detail, json, verbose).await
        }
        Command::Logs {
            run,
            step,
            iteration,
            attempt,
            stream,
            follow,
            search,
            errors,
        } => {
            let filter = logs::LogFilter {
                step,
                iteration,
                attempt,
                stream,
            };
            let errors = errors.then(|| ("errors", "true".to_owned()));
            if let Some(pattern) = search.map(|text| ("text", text)).or(errors) {
                return logs::search(&client()?, &run, &filter, pattern, json).await;
            }
            match follow {
                true => logs::follow(&client()?, &run, &filter).await,
                false => logs::print(&client()?, &run, &filter, false).await,
            }
        }
        Command::Explain {
            run,
            step,
            iteration,
            verbose,
        } => match step {
            None => explain::print_run(&client()?, &run, json, verbose).await,
            Some(step) => {
                explain::print_step(&client()?, &run, &step, iteration, json, verbose).await
            }
        },
        Command::Metrics { run, step } => training::metrics(&client()?, &run, step, json).await,
        Command::Stacks(args) => stacks::print(&client()?, args, json).await,
        Command::Checkpoint(args) => checkpoint::fetch(&client()?, args, json).await,
        Command::Cost { run } => training::cost(&client()?, &run, json).await,
        Command::Alias { command } => aliases::run(command, &client()?, json).await,
        Command::Profile { workflow, owner } => {
            let profile = profile::fetch(&client()?, &workflow, owner).await?;
            show::warn_missing_shards("attempts", &profile.missing);
            show::print(json, &profile, profile::table)
        }
        Command::Cancel {
            run,
            condition,
            yes,
            force,
            reason,
        } => {
            let (client, request) = (client()?, CancelRun { force, reason });
            let Some(run) = run else {
                return runs::change_all(&client, Action::Cancel(request), condition, yes, json)
                    .await;
            };
            let path = format!("{}/cancel", run_path(&run)?);
            let answer: Value = client.post(&path, &request).await?;
            show::print(json, &answer, |_| format!("run {run} is being cancelled"))
        }
        Command::Pause { target, note } => pause::pause(&client()?, target, note, json).await,
        Command::Resume { target } => pause::resume(&client()?, target, json).await,
        Command::Skip {
            run,
            step,
            iteration,
        } => pause::skip(&client()?, &run, &step, iteration, json).await,
        Command::Retry {
            run,
            from,
            condition,
            yes,
        } => {
            let client = client()?;
            let Some(run) = run else {
                return runs::change_all(&client, Action::Retry, condition, yes, json).await;
            };
            let path = format!("{}/retry", run_path(&run)?);
            let answer: RunRetried = client.post(&path, &RetryRun { from, condition }).await?;
            if !json {
                takeover::note_retry(&run);
            }
            show::print(json, &answer, |answer| match answer.iterations {
                Some(1) => format!("run {run} retries 1 iteration"),
                Some(count) => format!("run {run} retries {count} iterations"),
                None => format!("run {run} continues"),
            })
        }
        Command::Delete {
            run,
            condition,
            yes,
        } => {
            let Some(run) = run else {
                return runs::change_all(&client()?, Action::Delete, condition, yes, json).await;
            };
            let answer: Value = client()?.delete(&run_path(&run)?).await?;
            show::print(json, &answer, |_| format!("run {run} is deleted"))
        }
        Command::History { run, verbose } => {
            let events = history(&client()?, &run).await?;
            show::print(json, &events, |events| show::history(events, verbose))
        }
        Command::Signal {
            name,
            values,
            owner,
        } => gates::signal(&client()?, &name, &values, owner, json).await,
        Command::Approvals => gates::list(&client()?, json).await,
        Command::Approve { step, choice } => {
            let request = step.request(Verdict::Approve, choice);
            gates::decide(&client()?, step, request, json).await
        }
        Command::Reject { step } => {
            let request = step.request(Verdict::Reject, None);
            gates::decide(&client()?, step, request, json).await
        }
        Command::Artifacts { command } => artifacts::run(command, &client()?, json).await,
        Command::Store { command } => store::run(command, &client()?, json).await,
        Command::Pool { command } => {
            let command = command.unwrap_or(PoolCommand::List);
            pool::run(command, &client()?, json).await
        }
        Command::Backup { dir, partial } => backup::run(&client()?, &dir, partial, json).await,
        Command::Chaos(_) => unreachable!("`main` runs it"),
        Command::Cluster { command } => cluster::run(command, &client()?, json).await,
        Command::Token { command } => tokens::run(command, client, json).await,
        Command::Login(login) => login::run(login, &cli.connection, &contexts, timeout, json).await,
        Command::Owner { command } => owners::run(command, &client()?, json).await,
        Command::Secret { command } => secrets::run(command, &client()?, json).await,
        Command::Local { command } => local::run(command, timeout).await,
        Command::Context { command } => contexts::run(command, &contexts, target, json),
        Command::Certs { command } => certs::run(command, json),
        Command::Completions { shell } => {
            let mut stdout = std::io::stdout();
            clap_complete::generate(shell, &mut Cli::command(), "mesonctl", &mut stdout);
            Ok(())
        }
    }
}

/// Returns the argument that names a run.
fn named_run(command: &mut Command) -> Option<&mut String> {
    match command {
        Command::Status { run, .. }
        | Command::Logs { run, .. }
        | Command::Explain { run, .. }
        | Command::Metrics { run, .. }
        | Command::Cost { run }
        | Command::Skip { run, .. }
        | Command::History { run, .. } => Some(run),
        Command::Cancel { run, .. } | Command::Retry { run, .. } | Command::Delete { run, .. } => {
            run.as_mut()
        }
        Command::Pause { target, .. } | Command::Resume { target } => target.run.as_mut(),
        Command::Fetch(args) => Some(&mut args.run),
        Command::Stacks(args) => Some(&mut args.run),
        Command::Checkpoint(args) => Some(&mut args.run),
        Command::Approve { step, .. } | Command::Reject { step } => Some(&mut step.run),
        _ => None,
    }
}

async fn history(client: &Client, run: &str) -> Result<Vec<EventView>, Failure> {
    let path = format!("{}/events", run_path(run)?);
    let mut all: Vec<EventView> = Vec::new();
    loop {
        let after = all.last().map_or(0, |event| event.seq);
        let query = [("after", after.to_string()), ("limit", "1000".to_owned())];
        let page: Vec<EventView> = client.get(&path, &query).await?;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn cli_reference_matches_mesonctl() {
        reference::check(
            "cli.md",
            "mesonctl",
            &command_reference::describe(Cli::command()),
        );
    }
}
