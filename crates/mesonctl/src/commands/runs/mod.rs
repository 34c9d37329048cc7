//! Commands for runs. This file lists runs and their events, and cancels, retries or deletes them.

pub(crate) mod activity;
pub(crate) mod compare;
pub(crate) mod explain;
pub(crate) mod failures;
pub(crate) mod gates;
pub(crate) mod log_order;
pub(crate) mod logs;
pub(crate) mod ranking;
pub(crate) mod results;
pub(crate) mod run_names;
pub(crate) mod stacks;
pub(crate) mod start_order;
pub(crate) mod status;
pub(crate) mod takeover;
pub(crate) mod training;
pub(crate) mod verdicts;
pub(crate) mod waiting;
pub(crate) mod watch;

use futures::StreamExt;
use meson_protocol::api::{
    AskVerdicts, CancelRun, EventView, Page, RetryRun, RunRetried, RunSummary,
};
use serde::Serialize;
use serde_json::Value;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::failure::Failure;
use crate::output::confirm::confirm;
use crate::output::show;

/// Maximum number of runs per request.
const PAGE: usize = 1_000;
/// Number of runs that are changed at the same time.
const PARALLEL: usize = 16;
/// Number of runs that are named before the confirmation.
const NAMED: usize = 5;

#[derive(clap::Args)]
pub(crate) struct RunsArgs {
    #[command(flatten)]
    filter: RunFilter,
    /// Maximum number of runs to show.
    #[arg(long, default_value_t = 20)]
    limit: usize,
    #[command(flatten)]
    ranking: ranking::Ranking,
}

pub(crate) async fn print(client: &Client, args: RunsArgs, json: bool) -> Result<(), Failure> {
    let filter = args.filter;
    if args.ranking.is_wanted() {
        return args.ranking.print(client, &filter, args.limit, json).await;
    }
    let page = list(client, &filter, args.limit, true).await?;
    show::print(json, &page, show::runs)?;
    show::require_all_shards("runs", &page.missing)
}

#[derive(clap::Args)]
pub(crate) struct CancelArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    #[arg(required_unless_present = "condition", conflicts_with = "condition")]
    pub(crate) run: Option<String>,
    /// Cancel all active runs for which this expression is true, like `workflow == 'train'`.
    #[arg(long = "where", value_name = "EXPRESSION")]
    condition: Option<String>,
    /// Also kill cleanup steps, and start no further one.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Reason, for the run's history.
    #[arg(long, default_value = "")]
    reason: String,
}

pub(crate) async fn cancel(client: &Client, args: CancelArgs, json: bool) -> Result<(), Failure> {
    let (force, reason) = (args.force, args.reason);
    let action = Action::Cancel(CancelRun { force, reason });
    let Some(run) = args.run else {
        return change_all(client, action, args.condition, args.yes, json).await;
    };
    let answer = action.apply(client, &run).await?;
    show::print(json, &answer, |_| format!("run {run} is being cancelled"))
}

#[derive(clap::Args)]
pub(crate) struct RetryArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    #[arg(required_unless_present = "condition")]
    pub(crate) run: Option<String>,
    /// Run this step and all steps after it again.
    #[arg(
        long,
        visible_alias = "from-step",
        value_name = "STEP",
        requires = "run"
    )]
    from: Option<String>,
    /// Keep the result of this step in spite of changes. Can be repeated.
    #[arg(
        long,
        value_name = "STEP",
        requires = "run",
        conflicts_with = "condition"
    )]
    reuse: Vec<String>,
    /// List what the retry would reuse and repeat, with the reasons, and do not start it.
    #[arg(long, requires = "run", conflicts_with_all = ["condition", "wait"])]
    dry_run: bool,
    /// With a run id: repeat only the iterations of a loop for which this expression is true, like `lr >
    /// 0.1`. Without: retry all runs for which it is true, like `workflow == 'train'`.
    #[arg(long = "where", value_name = "EXPRESSION")]
    condition: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Show progress until the run has ended. The exit code is 1 if it fails.
    #[arg(long, requires = "run")]
    wait: bool,
}

pub(crate) async fn retry(client: &Client, args: RetryArgs, json: bool) -> Result<(), Failure> {
    let (from, condition) = (args.from, args.condition);
    let Some(run) = args.run else {
        return change_all(client, Action::Retry, condition, args.yes, json).await;
    };
    let retry = RetryRun {
        from,
        condition,
        reuse: args.reuse,
    };
    if args.dry_run {
        let ask = AskVerdicts {
            start: None,
            retry,
            new_run: None,
        };
        return verdicts::show(verdicts::ask(client, &run, &ask).await?, json);
    }
    let path = format!("{}/retry", run_path(&run)?);
    let answer: RunRetried = client.post(&path, &retry).await?;
    if !json {
        takeover::note_retry(client, &run).await;
    }
    if args.wait {
        return watch::until_success(client, &run, json).await;
    }
    show::print(json, &answer, |answer| match answer.iterations {
        Some(1) => format!("run {run} retries 1 iteration"),
        Some(count) => format!("run {run} retries {count} iterations"),
        None => format!("run {run} continues"),
    })
}

#[derive(clap::Args)]
pub(crate) struct DeleteArgs {
    /// Run id, short id or `last`.
    #[arg(required_unless_present = "condition", conflicts_with = "condition")]
    pub(crate) run: Option<String>,
    /// Delete all finished runs for which this expression is true, like `state == 'failed'`.
    #[arg(long = "where", value_name = "EXPRESSION")]
    condition: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn delete(client: &Client, args: DeleteArgs, json: bool) -> Result<(), Failure> {
    let Some(run) = args.run else {
        return change_all(client, Action::Delete, args.condition, args.yes, json).await;
    };
    let (name, run) = (
        &run,
        run_names::resolve(client, &run, run_names::Purpose::Change).await?,
    );
    if name.contains('@') {
        return Err(Failure::input(format!(
            "cannot delete {name}: it can mean the alias or its run; use `mesonctl alias delete {name}` or `mesonctl delete {run}`"
        )));
    }
    let answer = Action::Delete.apply(client, &run).await?;
    show::print(json, &answer, |_| format!("run {run} is deleted"))
}

#[derive(clap::Args)]
pub(crate) struct HistoryArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Also show the states of Mesos.
    #[arg(short, long)]
    pub(crate) verbose: bool,
}

/// Returns the events whose numbers are above `after`.
pub(crate) async fn history(
    client: &Client,
    run: &str,
    after: u64,
) -> Result<Vec<EventView>, Failure> {
    let path = format!("{}/events", run_path(run)?);
    let mut all: Vec<EventView> = Vec::new();
    loop {
        let after = all.last().map_or(after, |event| event.seq);
        let query = [("after", after.to_string()), ("limit", "1000".to_owned())];
        let page: Vec<EventView> = client.get(&path, &query).await?;
        if page.is_empty() {
            return Ok(all);
        }
        all.extend(page);
    }
}

/// Which runs to list. Code can give several states, separated by commas.
#[derive(clap::Args, Debug, Default)]
pub(crate) struct RunFilter {
    /// Show only runs of this workflow.
    #[arg(long)]
    pub(crate) workflow: Option<String>,
    /// Show only runs in this state.
    #[arg(long, value_parser = ["queued", "running", "paused", "succeeded", "failed", "cancelled", "stuck"])]
    pub(crate) state: Option<String>,
    /// Show only runs for which this expression is true, like `tags.team == 'ads' && seconds > 3600`.
    #[arg(long = "where", value_name = "EXPRESSION")]
    pub(crate) condition: Option<String>,
}

/// Returns up to `limit` runs, the newest first. `partial`: leave out shards that cannot be reached.
pub(crate) async fn list(
    client: &Client,
    filter: &RunFilter,
    limit: usize,
    partial: bool,
) -> Result<Page<RunSummary>, Failure> {
    let mut query = vec![("partial", partial.to_string())];
    for (name, value) in [
        ("workflow", &filter.workflow),
        ("state", &filter.state),
        ("where", &filter.condition),
    ] {
        query.extend(value.clone().map(|value| (name, value)));
    }
    client.list("/v1/runs", &query, PAGE, limit).await
}

/// A change to many runs.
#[derive(Debug, Clone)]
pub(crate) enum Action {
    Cancel(CancelRun),
    Retry,
    Delete,
}

impl Action {
    fn verb(&self) -> &'static str {
        match self {
            Self::Cancel(_) => "cancel",
            Self::Retry => "retry",
            Self::Delete => "delete",
        }
    }

    /// Returns the states in which this is possible.
    fn states(&self) -> &'static str {
        match self {
            Self::Cancel(_) => "queued,running,paused,stuck",
            Self::Retry => "failed,cancelled,stuck",
            Self::Delete => "succeeded,failed,cancelled",
        }
    }

    async fn apply(&self, client: &Client, run: &str) -> Result<Value, Failure> {
        let path = format!("{}/{}", run_path(run)?, self.verb());
        match self {
            Self::Cancel(request) => client.post(&path, request).await,
            Self::Retry => client.post(&path, &RetryRun::default()).await,
            Self::Delete => client.delete(&run_path(run)?).await,
        }
    }
}

/// The result of a change to many runs, as JSON.
#[derive(Debug, Default, Serialize)]
struct Changed {
    succeeded: Vec<String>,
    failed: Vec<NotChanged>,
}

#[derive(Debug, Serialize)]
struct NotChanged {
    run: String,
    error: String,
}

/// Changes all runs that match an expression, after a confirmation.
pub(crate) async fn change_all(
    client: &Client,
    action: Action,
    condition: Option<String>,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let filter = RunFilter {
        state: Some(action.states().to_owned()),
        condition,
        ..RunFilter::default()
    };
    let found = list(client, &filter, usize::MAX, false).await?.items;
    let runs: Vec<String> = found.into_iter().map(|run| run.id.to_string()).collect();
    let mut changed = Changed::default();
    if !runs.is_empty() {
        let warning = warning(&action, &runs);
        if yes {
            eprintln!("{warning}");
        } else {
            confirm(&describe(&action, runs.len()), &warning)?;
        }
    }
    let action = &action;
    let results = futures::stream::iter(runs).map(|run| async move {
        let result = action.apply(client, &run).await;
        (run, result)
    });
    let mut results = results.buffered(PARALLEL);
    while let Some((run, result)) = results.next().await {
        match result {
            Ok(_) => changed.succeeded.push(run),
            Err(failure) => changed.failed.push(NotChanged {
                run,
                error: failure.reason().to_owned(),
            }),
        }
    }
    show::print(json, &changed, |changed| text(action, changed))?;
    match changed.failed.len() {
        0 => Ok(()),
        failed => Err(Failure::RunFailed(format!(
            "error: cannot {} {failed} of {} runs",
            action.verb(),
            failed + changed.succeeded.len()
        ))),
    }
}

/// Returns the action with the number of runs: `cancel 3 runs`.
fn describe(action: &Action, runs: usize) -> String {
    let noun = if runs == 1 { "run" } else { "runs" };
    format!("{} {runs} {noun}", action.verb())
}

/// Returns what will happen, with the names of some runs.
fn warning(action: &Action, runs: &[String]) -> String {
    let named = runs[..runs.len().min(NAMED)].join(", ");
    let more = match runs.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!("this will {}: {named}{more}", describe(action, runs.len()))
}

fn text(action: &Action, changed: &Changed) -> String {
    if changed.succeeded.is_empty() && changed.failed.is_empty() {
        return format!("no runs to {}", action.verb());
    }
    let done = match (action, changed.succeeded.len()) {
        (Action::Cancel(_), 1) => "1 run is being cancelled".to_owned(),
        (Action::Cancel(_), count) => format!("{count} runs are being cancelled"),
        (Action::Retry, 1) => "1 run continues".to_owned(),
        (Action::Retry, count) => format!("{count} runs continue"),
        (Action::Delete, 1) => "1 run is deleted".to_owned(),
        (Action::Delete, count) => format!("{count} runs are deleted"),
    };
    let failed = changed.failed.iter();
    let failed = failed.map(|failed| format!("\nrun {}: {}", failed.run, failed.error));
    done + &failed.collect::<String>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_the_first_runs() {
        let runs: Vec<String> = (1..=7).map(|n| format!("w-{n}")).collect();
        assert_eq!(
            warning(&Action::Retry, &runs),
            "this will retry 7 runs: w-1, w-2, w-3, w-4, w-5 and 2 more"
        );
        assert_eq!(
            warning(&Action::Retry, &runs[..1]),
            "this will retry 1 run: w-1"
        );
    }

    #[test]
    fn result_names_runs_that_were_not_changed() {
        let cancel = Action::Cancel(CancelRun {
            force: false,
            reason: String::new(),
        });
        let changed = Changed {
            succeeded: vec!["w-1".to_owned()],
            failed: vec![NotChanged {
                run: "w-2".to_owned(),
                error: "it has ended".to_owned(),
            }],
        };
        assert_eq!(
            text(&cancel, &changed),
            "1 run is being cancelled\nrun w-2: it has ended"
        );
        assert_eq!(text(&cancel, &Changed::default()), "no runs to cancel");
    }
}
