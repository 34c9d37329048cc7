//! Lists runs, and cancels, retries or deletes all runs that match an expression.

pub(crate) mod activity;
pub(crate) mod explain;
pub(crate) mod failures;
pub(crate) mod gates;
pub(crate) mod log_order;
pub(crate) mod logs;
pub(crate) mod ranking;
pub(crate) mod ranking_args;
pub(crate) mod run_names;
pub(crate) mod stacks;
pub(crate) mod status;
pub(crate) mod takeover;
pub(crate) mod training;
pub(crate) mod waiting;
pub(crate) mod watch;

use futures::StreamExt;
use meson_protocol::api::{CancelRun, Page, RetryRun, RunSummary};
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

/// Which runs to list.
#[derive(Debug, Default)]
pub(crate) struct RunFilter {
    pub(crate) workflow: Option<String>,
    /// One or more states, separated by commas.
    pub(crate) state: Option<String>,
    /// A CEL expression.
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
