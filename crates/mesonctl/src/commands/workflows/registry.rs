//! Registered workflows: deploy, list, compare versions, and schedules.

use std::path::PathBuf;

use meson_core::definition::Definition;
use meson_protocol::api::{
    PauseWorkflow, ScheduleTimes, VersionDetail, VersionView, WorkflowDeployed, WorkflowView,
};
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::workflow_path;
use crate::commands::code_diff::{self, Files};
use crate::commands::workflows::compile::{Workflow, compile, warn};
use crate::failure::Failure;
use crate::output::show;
use crate::output::table::Cell;

/// Workflows per request.
const PAGE: usize = 200;

#[derive(clap::Args)]
pub(crate) struct DeployArgs {
    /// Workflow file, like `train.star`, `pipeline.py` or `pipeline.py:train`.
    #[arg(value_hint = clap::ValueHint::FilePath)]
    pub(crate) file: PathBuf,
    /// What has changed, for the list of versions.
    #[arg(long, default_value = "")]
    pub(crate) note: String,
}

#[derive(clap::Subcommand)]
pub(crate) enum WorkflowCommand {
    /// Show a workflow with its schedule and its newest runs.
    Show {
        /// Workflow name.
        name: String,
    },
    /// List the versions of a workflow.
    Versions {
        /// Workflow name.
        name: String,
    },
    /// Show the differences between two versions: the definition and all files.
    Diff {
        /// Workflow name.
        name: String,
        /// Older version. Default: the one before the newer version.
        from: Option<u32>,
        /// Newer version. Default: the newest.
        to: Option<u32>,
    },
    /// Delete a workflow with its versions and its schedule. Its runs are kept.
    Delete {
        /// Workflow name.
        name: String,
    },
}

#[derive(clap::Subcommand)]
pub(crate) enum ScheduleCommand {
    /// List all schedules with their next runs.
    List,
    /// Print the next times of a schedule.
    Next {
        /// Workflow name.
        name: String,
        /// Number of times.
        #[arg(long, default_value_t = 10)]
        limit: usize,
    },
    /// Start no more runs. `run` still works.
    Pause {
        /// Workflow name.
        name: String,
        /// Why, for other users.
        #[arg(long, default_value = "")]
        note: String,
    },
    /// Start runs again. Times during the pause get no runs.
    Resume {
        /// Workflow name.
        name: String,
    },
}

/// Prints one line, or with `json` the response of the server.
fn confirm(json: bool, response: &Value, line: String) -> Result<(), Failure> {
    show::print(json, response, |_| line)
}

pub(crate) async fn deploy(client: &Client, args: DeployArgs, json: bool) -> Result<(), Failure> {
    let compiled = compile(client, &args.file, None).await?;
    register(client, compiled, args.note, json).await
}

pub(crate) async fn register(
    client: &Client,
    compiled: Workflow,
    note: String,
    json: bool,
) -> Result<(), Failure> {
    warn(&compiled.warnings);
    let (deployed, frozen) = compiled.deploy(client, note).await?;
    for warning in deployed.warnings.iter().chain(&frozen) {
        eprintln!("warning: {warning}");
    }
    show::print(json, &deployed, |deployed| {
        let WorkflowDeployed {
            workflow, version, ..
        } = deployed;
        let state = if deployed.is_new {
            "deployed"
        } else {
            "unchanged"
        };
        let next = deployed.next_run.as_ref();
        let next = next.map_or_else(String::new, |next| format!(", next run {next}"));
        format!("{workflow}@{version} {state}{next}")
    })
}

/// Returns the definition of a version. `None`: the current one.
pub(crate) async fn definition(
    client: &Client,
    name: &str,
    version: Option<u32>,
) -> Result<Definition, Failure> {
    let path = workflow_path(name)?;
    let current: WorkflowView = match client.get(&path, &[("local", "true".to_owned())]).await {
        // A region that is cut off does not know new workflows.
        Err(Failure::Input(_)) => client.get(&path, &[]).await?,
        found => found?,
    };
    let path = format!("{path}/versions/{}", version.unwrap_or(current.version));
    let detail: VersionDetail = client.get(&path, &[]).await?;
    Ok(Definition {
        owner: current.owner,
        ..detail.definition
    })
}

/// Reads all registered workflows.
async fn all(client: &Client) -> Result<Vec<WorkflowView>, Failure> {
    let page = client.list("/v1/workflows", &[], PAGE, usize::MAX).await?;
    show::warn_missing_shards("recent runs", &page.missing);
    Ok(page.items)
}

pub(crate) async fn list(client: &Client, json: bool) -> Result<(), Failure> {
    show::print(json, &all(client).await?, |workflows| table(workflows))
}

fn table(workflows: &[WorkflowView]) -> String {
    if workflows.is_empty() {
        return "no workflows; register one with `mesonctl deploy FILE`".to_owned();
    }
    let mut table = show::table(&[
        "WORKFLOW",
        "VERSION",
        "RECENT RUNS",
        "NEXT RUN",
        "OWNER",
        "",
    ]);
    for workflow in workflows {
        let next = workflow
            .schedule
            .as_ref()
            .and_then(|it| it.next_run.clone());
        table.add_row([
            Cell::new(&workflow.name),
            Cell::new(workflow.version),
            Cell::new(recent(workflow)),
            Cell::new(next.unwrap_or_default()),
            Cell::new(&workflow.owner),
            Cell::new(remark(workflow)),
        ]);
    }
    table.to_string()
}

/// The states of the newest runs as symbols, the oldest first.
fn recent(workflow: &WorkflowView) -> String {
    let runs = workflow.recent.iter().rev();
    runs.map(|run| show::mark(&run.state)).collect()
}

/// Returns what a user should know first about a workflow.
fn remark(workflow: &WorkflowView) -> String {
    let pause = workflow.paused.as_ref().map(|it| match it.note.as_str() {
        "" => "paused".to_owned(),
        note => format!("paused: {note}"),
    });
    let problem = workflow.problem.as_ref();
    let problem = problem.map(|problem| format!("cannot start: {problem}"));
    Vec::from_iter(pause.into_iter().chain(problem)).join("; ")
}

pub(crate) async fn run(
    command: WorkflowCommand,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    match command {
        WorkflowCommand::Show { name } => {
            let view: WorkflowView = client.get(&workflow_path(&name)?, &[]).await?;
            show::print(json, &view, details)
        }
        WorkflowCommand::Versions { name } => {
            let path = format!("{}/versions", workflow_path(&name)?);
            let versions: Vec<VersionView> = client.get(&path, &[]).await?;
            show::print(json, &versions, |versions| version_table(versions))
        }
        WorkflowCommand::Diff { name, from, to } => diff(client, &name, from, to, json).await,
        WorkflowCommand::Delete { name } => {
            let response = client.delete(&workflow_path(&name)?).await?;
            confirm(json, &response, format!("workflow {name} is deleted"))
        }
    }
}

fn details(workflow: &WorkflowView) -> String {
    let mut lines = vec![format!("{}@{}", workflow.name, workflow.version)];
    let mut add = |name: &str, value: &str| {
        if !value.is_empty() {
            lines.push(format!("  {name:<10} {value}"));
        }
    };
    add("about", &workflow.doc);
    add("owner", workflow.owner.as_str());
    add("deployed", &workflow.deployed_at);
    if let Some(schedule) = &workflow.schedule {
        add("schedule", &schedule.times);
        add("overlap", &schedule.overlap);
        add("next run", schedule.next_run.as_deref().unwrap_or_default());
        if let Some(omitted) = &schedule.omitted {
            let reason = match &*omitted.reason {
                "overlap" => "the previous run was still running",
                _ => "no coordinator could start it in time",
            };
            add("omitted", &format!("{}, because {reason}", omitted.time));
        }
    }
    for trigger in &workflow.triggers {
        add("starts", &trigger.to_string());
    }
    for backfill in &workflow.backfills {
        let text = format!(
            "{}: {} to {}, {} of {} started, {} running",
            backfill.id,
            backfill.from,
            backfill.to,
            backfill.started,
            backfill.total,
            backfill.running
        );
        add("backfill", &text);
    }
    add("remark", &remark(workflow));
    for run in &workflow.recent {
        let mark = show::mark(&run.state);
        let time = run
            .time
            .as_ref()
            .map(|it| format!(", for {it}"))
            .unwrap_or_default();
        lines.push(format!(
            "  {mark} {} {} {}{time}",
            run.id, run.state, run.created_at
        ));
    }
    lines.join("\n")
}

fn version_table(versions: &[VersionView]) -> String {
    let mut table = show::table(&["VERSION", "DEPLOYED", "AUTHOR", "NOTE"]);
    for version in versions {
        table.add_row([
            Cell::new(version.version),
            Cell::new(&version.deployed_at),
            Cell::new(&version.author),
            Cell::new(&version.note),
        ]);
    }
    table.to_string()
}

/// Shows what changed between two versions: the definition and the files. By default compares the
/// newest version with the one before it.
async fn diff(
    client: &Client,
    name: &str,
    from: Option<u32>,
    to: Option<u32>,
    json: bool,
) -> Result<(), Failure> {
    let path = format!("{}/versions", workflow_path(name)?);
    let versions: Vec<VersionView> = client.get(&path, &[]).await?;
    let numbers: Vec<u32> = versions.iter().map(|version| version.version).collect();
    let to = to.or_else(|| numbers.first().copied()).unwrap_or(1);
    let from = from.or_else(|| numbers.iter().copied().find(|number| *number < to));
    let Some(from) = from else {
        return Err(Failure::input(format!(
            "workflow {name} has only one version; deploy another one first"
        )));
    };
    let read = async |number: u32| {
        let found: VersionDetail = client.get(&format!("{path}/{number}"), &[]).await?;
        let holder = ("workflow", found.definition.name.clone());
        let files = Files::read(client, found.version.bundle.as_deref(), holder).await?;
        Ok::<_, Failure>((found.definition, files))
    };
    let (old, new) = (read(from).await?, read(to).await?);
    let labels = [from, to].map(|it| format!("version {it}"));
    let differences = code_diff::of_definitions([&old.0, &new.0], &labels)?
        + &code_diff::of_files(&[old.1, new.1], &labels, |_| true)?;
    show::print(
        json,
        &json!({ "from": from, "to": to, "diff": differences }),
        |_| match differences.is_empty() {
            true => format!("versions {from} and {to} are equal"),
            false => differences.clone(),
        },
    )
}

pub(crate) async fn schedule(
    command: ScheduleCommand,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    match command {
        ScheduleCommand::List => {
            let mut workflows = all(client).await?;
            workflows.retain(|workflow| workflow.schedule.is_some());
            show::print(json, &workflows, |workflows| schedule_table(workflows))
        }
        ScheduleCommand::Next { name, limit } => {
            let path = format!("{}/schedule", workflow_path(&name)?);
            let query = [("limit", limit.to_string())];
            let times: ScheduleTimes = client.get(&path, &query).await?;
            show::print(json, &times, |times| match times.next.is_empty() {
                true => format!("workflow {name} has no schedule"),
                false => times.next.join("\n"),
            })
        }
        ScheduleCommand::Pause { name, note } => pause(client, &name, note, json).await,
        ScheduleCommand::Resume { name } => resume(client, &name, json).await,
    }
}

fn schedule_table(workflows: &[WorkflowView]) -> String {
    if workflows.is_empty() {
        return "no workflow has a schedule".to_owned();
    }
    let mut table = show::table(&[
        "WORKFLOW", "SCHEDULE", "NEXT RUN", "LAST RUN", "OVERLAP", "",
    ]);
    for workflow in workflows {
        let Some(schedule) = &workflow.schedule else {
            continue;
        };
        table.add_row([
            Cell::new(&workflow.name),
            Cell::new(&schedule.times),
            Cell::new(schedule.next_run.as_deref().unwrap_or_default()),
            Cell::new(schedule.last_run.as_deref().unwrap_or_default()),
            Cell::new(&schedule.overlap),
            Cell::new(remark(workflow)),
        ]);
    }
    table.to_string()
}

pub(crate) async fn pause(
    client: &Client,
    name: &str,
    note: String,
    json: bool,
) -> Result<(), Failure> {
    let path = format!("{}/pause", workflow_path(name)?);
    let response = client.post(&path, &PauseWorkflow { note }).await?;
    confirm(json, &response, format!("workflow {name} is paused"))
}

pub(crate) async fn resume(client: &Client, name: &str, json: bool) -> Result<(), Failure> {
    let path = format!("{}/resume", workflow_path(name)?);
    let response = client.post(&path, &json!({})).await?;
    confirm(
        json,
        &response,
        format!("workflow {name} starts runs again"),
    )
}
