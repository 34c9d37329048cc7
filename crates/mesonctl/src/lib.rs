//! `mesonctl`: the command line of a Meson cluster, a client of its HTTP API.
//!
//! This file lists the commands and calls them. `docs/reference/cli.md` is generated from their help texts.
//! Imports point down this list:
//!
//! * [`grammar`]: the groups of the help, and other spellings.
//! * [`commands`]: the arguments and the code of each.
//! * [`api`]: HTTP requests with retries on other coordinators. [`output`]: tables, JSON and questions.
//! * [`clock`]. [`failure`]: errors and exit codes.

// Its macros apply only to the modules after it.
#[macro_use]
mod output;

mod api;
mod clock;
#[cfg(test)]
#[path = "../../../docs/reference/commands.rs"]
mod command_reference;
mod commands;
mod failure;
mod grammar;
#[cfg(test)]
#[path = "../../../docs/reference/generate.rs"]
mod reference;
#[cfg(test)]
mod snapshots;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use meson_protocol::api::{RunDetail, Verdict};

use crate::api::client::{Client, SharedContact};
use crate::api::paths::run_path;
use crate::commands::access::{contexts, local, login, target, tokens};
use crate::commands::admin::{backup, certs, chaos, cluster, limits, owners, pool, secrets};
use crate::commands::data::{aliases, artifacts, checkpoint, fetch, store};
use crate::commands::runs::{
    self, compare, explain, gates, logs, run_names, stacks, status, training, watch,
};
use crate::commands::workflows::{
    compile, days, pause, profile, registry, script, start, step, workflow,
};
use crate::failure::Failure;
use crate::output::show;

/// Submit machine-learning workflows to a Meson cluster, follow them, and manage the cluster.
///
/// Exit codes: 0 success, 1 the run failed, 2 wrong input, 3 the cluster cannot be reached, is overloaded, or lacks disk space.
#[derive(Parser)]
#[command(name = "mesonctl", version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    connection: target::Connection,
    /// Time limit for each request, in seconds. It includes retries on other coordinators. It does not limit a run.
    #[arg(
        long,
        global = true,
        help_heading = target::GLOBAL,
        default_value_t = 30,
        value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(1..=86_400)
    )]
    timeout: u64,
    /// Print JSON instead of text.
    #[arg(long, global = true, help_heading = target::GLOBAL)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Compile a workflow, report mistakes and draw its graph. Runs nothing.
    Check(workflow::CheckArgs),
    /// Run a command or a workflow. For a command, follow its log. For a workflow, print the run's id.
    Run(workflow::RunArgs),
    /// Download the files of a run, or the model that an alias names.
    Fetch(fetch::FetchArgs),
    /// Run one step of a workflow file alone, and print its log and its outputs.
    Step(step::StepArgs),
    /// Register a new version of a workflow, with its schedule.
    Deploy(registry::DeployArgs),
    /// List registered workflows.
    Workflows,
    /// Show, compare and delete registered workflows.
    #[command(subcommand)]
    Workflow(registry::WorkflowCommand),
    /// Show and pause the schedules of workflows.
    #[command(subcommand)]
    Schedule(registry::ScheduleCommand),
    /// Show the outcome of each past time of a workflow's schedule.
    Days(days::DaysArgs),
    /// Start the missing times of a schedule, or repeat the failed, stale or all.
    Backfill(days::BackfillArgs),
    /// Show and set concurrency limits: how many slots steps can take with `limits = {"NAME": 1}`.
    #[command(subcommand)]
    Limit(limits::LimitCommand),
    /// List the newest runs, or rank them by a metric or a result.
    Runs(runs::RunsArgs),
    /// Show the state of a run and of its steps.
    Status(status::StatusArgs),
    /// Print the output of a run's steps: standard output and standard error.
    Logs(logs::LogsArgs),
    /// Explain why a run or a step has failed, or why it waits.
    Explain(explain::ExplainArgs),
    /// Compare the requested and the used resources of steps, and suggest values.
    Profile(profile::ProfileArgs),
    /// Show the curves of the metrics that the steps of a run have logged.
    Metrics(training::MetricsArgs),
    /// Compare the parameters, results, curves and code of two runs.
    Compare(compare::CompareArgs),
    /// Show the stacks of the running Python steps of a run. The steps continue.
    Stacks(stacks::StacksArgs),
    /// Download the newest checkpoint of a step that has not succeeded.
    Checkpoint(checkpoint::CheckpointArgs),
    /// Show what a run has reserved, how much of that it has not used, and the price.
    Cost(training::CostArgs),
    /// Promote a result to an alias, and list aliases. Each names one version of an artifact. In Python,
    /// `meson.alias("model@champion")` loads it.
    Alias {
        #[command(subcommand)]
        command: Option<aliases::AliasCommand>,
    },
    /// Cancel runs and kill their tasks.
    Cancel(runs::CancelArgs),
    /// Pause a run: running steps continue, and no others start.
    Pause(pause::PauseArgs),
    /// End the pause of a run.
    Resume(pause::PauseTarget),
    /// Skip a step that is not running. A failed run then continues after the step with `retry`.
    Skip(pause::SkipArgs),
    /// Retry finished runs: the steps that did not succeed, or everything from a step on. Also resumes stuck
    /// runs.
    Retry(runs::RetryArgs),
    /// Delete a finished run with its history and logs. Its artifacts are kept.
    Delete(runs::DeleteArgs),
    /// List all events of a run.
    History(runs::HistoryArgs),
    /// Send a signal to waiting steps, and to workflows that it triggers.
    Signal(gates::SignalArgs),
    /// List the steps that wait for a decision.
    Approvals,
    /// Approve a step that waits for a decision.
    Approve(gates::ApproveArgs),
    /// Reject a step that waits for a decision. The step fails.
    Reject(gates::Decided),
    /// List, show and download artifacts.
    Artifacts {
        #[command(subcommand)]
        command: Option<artifacts::ArtifactCommand>,
    },
    /// Show what uses the store of artifacts, checkpoints and logs, and free unused data.
    Store {
        #[command(subcommand)]
        command: Option<store::StoreCommand>,
    },
    /// Show and manage pools: the Kubernetes namespaces, Slurm partitions and Mesos clusters that run tasks.
    Pool {
        #[command(subcommand)]
        command: Option<pool::PoolCommand>,
    },
    /// Back up the cluster's state into a new folder, while the cluster runs. Restore it with `mesond
    /// restore`.
    Backup(backup::BackupArgs),
    /// Inject faults into a cluster under load, and check the promises of Meson.
    ///
    /// Starts its own cluster on this machine, unless `--faults` is given. Exit codes: 0 all promises were kept, 1 a promise
    /// was broken, 2 the test could not be done, 3 `--scenario all` has skipped a scenario or the verdict is
    /// unclear, 4 your layout or workflow has a mistake.
    Chaos(Box<chaos::ChaosArgs>),
    /// Show and manage coordinators and shards.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Start and stop a coordinator on this machine. `run`, `step` and `submit()` in Python start it if no cluster is configured.
    #[command(subcommand)]
    Local(local::LocalCommand),
    /// Sign on with OpenID Connect (SSO), and save the token in the context.
    Login(login::Login),
    /// Save the addresses of clusters, and switch between them.
    #[command(subcommand)]
    Context(contexts::ContextCommand),
    /// Create and inspect the certificates of coordinators. Needs no running cluster.
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Separate owners from each other: make them private or closed, and share their artifacts.
    #[command(subcommand)]
    Owner(owners::OwnerCommand),
    /// Create, list and revoke access tokens.
    #[command(subcommand)]
    Token(tokens::TokenCommand),
    /// Set, list and remove secrets: values that steps get as environment variables.
    #[command(subcommand)]
    Secret(secrets::SecretCommand),
    /// Print a completion script for your shell.
    Completions {
        /// Shell.
        shell: clap_complete::Shell,
    },
}

/// Runs the command line. `sdk` has the path and the content of each file of the Python package.
pub fn main(sdk: &'static [(&str, &[u8])]) -> ExitCode {
    compile::python::set_files(sdk);
    let parsed = grammar::parse(Cli::command(), &Vec::from_iter(std::env::args_os()));
    let matches = parsed.matches.inspect_err(|error| drop(error.print()));
    if let Some(note) = parsed.note {
        eprintln!("note: {note}");
    }
    let read = |it: ArgMatches| Cli::from_arg_matches(&it).unwrap_or_else(|error| error.exit());
    let cli = read(matches.unwrap_or_else(|error| std::process::exit(error.exit_code())));
    let otherwise = parsed.otherwise.map(|it| read(it).command);
    meson_procfs::exit_if_output_is_closed();
    meson_certs::install_crypto();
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
    match runtime.block_on(Box::pin(run(cli, otherwise))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Runs the command. `otherwise` replaces a `run` whose workflow does not exist.
async fn run(mut cli: Cli, otherwise: Option<Command>) -> Result<(), Failure> {
    let get = |name: &str| std::env::var(name).ok();
    let contexts = contexts::file(get);
    let target = || target::find(&cli.connection, get, &contexts);
    let timeout = Duration::from_secs(cli.timeout);
    let contact = SharedContact::default();
    let client = || Client::new(&target()?, timeout).map(|it| it.sharing(&contact));
    let json = cli.json;
    if let (Command::Run(args), Some(otherwise)) = (&cli.command, otherwise)
        && let Some(name) = &args.workflow
        && !std::path::Path::new(name).is_file()
    {
        local::start_if_needed(&target()?, timeout).await?;
        if !script::is_registered(&client()?, name).await? {
            cli.command = otherwise;
        }
    }
    if let Some((run, purpose)) = named_run(&mut cli.command) {
        *run = run_names::resolve(&client()?, run, purpose).await?;
    }
    match cli.command {
        Command::Check(args) => {
            // The cluster only adds the memory usage of earlier runs. `check` works without it.
            let client = Client::new(&target()?, profile::TIMEOUT)?;
            workflow::check(&client, args, json).await
        }
        Command::Run(args) => {
            let options = workflow::SubmitOptions {
                json,
                ..args.options
            };
            local::start_if_needed(&target()?, timeout).await?;
            let (workflow, script, params) = (args.workflow, args.script, args.params.params);
            match workflow.or(script::as_workflow(&client()?, &script).await?) {
                Some(file) if workflow::is_file(&file) => {
                    workflow::submit(&client()?, file.as_ref(), &params, options).await
                }
                None if !script.command.is_empty() => {
                    Box::pin(script::run(&client()?, &script, &params, options)).await
                }
                name => Box::pin(start::run(&client()?, name.as_deref(), &params, options)).await,
            }
        }
        Command::Fetch(args) => fetch::run(&client()?, args).await,
        Command::Step(args) => {
            local::start_if_needed(&target()?, timeout).await?;
            step::run(&client()?, args, json).await
        }
        Command::Deploy(args) => registry::deploy(&client()?, args, json).await,
        Command::Workflows => registry::list(&client()?, json).await,
        Command::Workflow(command) => registry::run(command, &client()?, json).await,
        Command::Schedule(command) => registry::schedule(command, &client()?, json).await,
        Command::Days(args) => days::list(&client()?, args, json).await,
        Command::Backfill(backfill) => days::backfill(&client()?, backfill, json).await,
        Command::Limit(command) => limits::run(command, &client()?, json).await,
        Command::Runs(args) => runs::print(&client()?, args, json).await,
        Command::Status(args) => {
            let client = client()?;
            if args.watch {
                if !json && std::io::stderr().is_terminal() {
                    eprintln!("{}", client.page(&args.run));
                }
                return watch::follow(&client, &args.run, json, args.verbose)
                    .await
                    .map(drop);
            }
            let detail: RunDetail = client.get(&run_path(&args.run)?, &[]).await?;
            status::print(&client, &detail, json, args.verbose).await
        }
        Command::Logs(args) => logs::run(&client()?, args, json).await,
        Command::Explain(args) => explain::print(&client()?, args, json).await,
        Command::Metrics(args) => training::metrics(&client()?, args, json).await,
        Command::Compare(args) => compare::print(&client()?, args, json).await,
        Command::Stacks(args) => stacks::print(&client()?, args, json).await,
        Command::Checkpoint(args) => checkpoint::fetch(&client()?, args, json).await,
        Command::Cost(args) => training::cost(&client()?, &args.run, json).await,
        Command::Alias { command } => aliases::run(command, &client()?, json).await,
        Command::Profile(args) => {
            let profile = profile::fetch(&client()?, &args.workflow, args.owner).await?;
            show::warn_missing_shards("attempts", &profile.missing);
            show::print(json, &profile, profile::table)
        }
        Command::Cancel(args) => runs::cancel(&client()?, args, json).await,
        Command::Pause(args) => pause::pause(&client()?, args, json).await,
        Command::Resume(target) => pause::resume(&client()?, target, json).await,
        Command::Skip(args) => pause::skip(&client()?, args, json).await,
        Command::Retry(args) => runs::retry(&client()?, args, json).await,
        Command::Delete(args) => runs::delete(&client()?, args, json).await,
        Command::History(args) => {
            let events = runs::history(&client()?, &args.run, 0).await?;
            show::print(json, &events, |events| show::history(events, args.verbose))
        }
        Command::Signal(args) => gates::signal(&client()?, args, json).await,
        Command::Approvals => gates::list(&client()?, json).await,
        Command::Approve(args) => {
            gates::decide(&client()?, args.step, Verdict::Approve, args.choice, json).await
        }
        Command::Reject(step) => gates::decide(&client()?, step, Verdict::Reject, None, json).await,
        Command::Artifacts { command } => artifacts::run(command, &client()?, json).await,
        Command::Store { command } => store::run(command, &client()?, json).await,
        Command::Pool { command } => {
            let command = command.unwrap_or(pool::PoolCommand::List);
            pool::run(command, &client()?, json).await
        }
        Command::Backup(args) => backup::run(&client()?, &args.dir, args.partial, json).await,
        Command::Chaos(_) => unreachable!("`main` runs it"),
        Command::Cluster(cluster::ClusterCommand::Prepare(options)) => {
            Box::pin(commands::admin::prepare::run(
                *options, &contexts, timeout, json,
            ))
            .await
        }
        Command::Cluster(command) => cluster::run(command, &client()?, json).await,
        Command::Token(command) => tokens::run(command, client, json).await,
        Command::Login(login) => login::run(login, &cli.connection, &contexts, timeout, json).await,
        Command::Owner(command) => owners::run(command, &client()?, json).await,
        Command::Secret(command) => secrets::run(command, &client()?, json).await,
        Command::Local(command) => local::run(command, timeout).await,
        Command::Context(command) => contexts::run(command, &contexts, target, json),
        Command::Certs(command) => certs::run(command, json),
        Command::Completions { shell } => {
            let mut stdout = std::io::stdout();
            clap_complete::generate(shell, &mut Cli::command(), "mesonctl", &mut stdout);
            Ok(())
        }
    }
}

/// Returns the argument that names a run.
fn named_run(command: &mut Command) -> Option<(&mut String, run_names::Purpose)> {
    use run_names::Purpose::{Change, Read};
    Some(match command {
        Command::Status(args) => (&mut args.run, Read),
        Command::Logs(args) => (&mut args.run, Read),
        Command::Explain(args) => (&mut args.run, Read),
        Command::Metrics(args) => (&mut args.run, Read),
        Command::Cost(args) => (&mut args.run, Read),
        Command::History(args) => (&mut args.run, Read),
        Command::Stacks(args) => (&mut args.run, Read),
        Command::Checkpoint(args) => (&mut args.run, Read),
        Command::Skip(args) => (&mut args.run, Change),
        Command::Cancel(args) => (args.run.as_mut()?, Change),
        Command::Retry(args) => (args.run.as_mut()?, Change),
        Command::Pause(args) => (args.target.run.as_mut()?, Change),
        Command::Resume(target) => (target.run.as_mut()?, Change),
        Command::Approve(args) => (&mut args.step.run, Change),
        Command::Reject(step) => (&mut step.run, Change),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definitions_are_valid() {
        grammar::complete(Cli::command()).debug_assert();
    }

    #[test]
    fn cli_reference_matches_mesonctl() {
        let text = command_reference::describe(Cli::command());
        reference::check("cli.md", "mesonctl", &text);
    }
}
