//! `mesonctl days` and `mesonctl backfill`: shows and mends the past times of a schedule.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::automation::days::{DayState, Repeat};
use meson_protocol::api::{BackfillStarted, DayList, StartBackfill};
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::escape;
use crate::api::paths::workflow_path;
use crate::failure::Failure;
use crate::output::show;
use crate::output::table::Cell;

/// The number of first and last times that `backfill` prints.
const SHOWN_TIMES: usize = 10;
/// A coordinator ends its check of the data before this time.
const CHECK_TIMEOUT: Duration = Duration::from_secs(330);

#[derive(clap::Args)]
pub(crate) struct DaysArgs {
    /// Workflow name.
    name: String,
    /// First time, like `2026-12-01`. Default: the last 30 times.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// Last time. A date includes the whole day. Default: now.
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Also find the days whose `external` data has changed since their runs.
    #[arg(long)]
    stale: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Which {
    Failed,
    Stale,
    All,
}

#[derive(clap::Args)]
pub(crate) struct BackfillArgs {
    /// Workflow name.
    name: String,
    /// First time, like `2026-12-01` or `2026-12-01T06:00:00Z`. A date is a day in the time zone of the schedule.
    #[arg(
        long,
        visible_alias = "from-time",
        value_name = "TIME",
        required_unless_present = "stop",
        requires = "to"
    )]
    from: Option<String>,
    /// Last time. A date includes the whole day.
    #[arg(
        long,
        value_name = "TIME",
        required_unless_present = "stop",
        requires = "from"
    )]
    to: Option<String>,
    /// Repeat these days with the deployed code, instead of starting those without a run. `all` does both.
    #[arg(long, value_name = "DAYS", value_delimiter = ',')]
    repeat: Vec<Which>,
    /// Run all steps, and reuse nothing.
    #[arg(long)]
    force: bool,
    /// Start the workflows that follow, even for a day that has succeeded before.
    #[arg(long)]
    trigger: bool,
    /// Count the days, and start nothing.
    #[arg(long)]
    dry_run: bool,
    /// Maximum number of runs at the same time.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    max_parallel: u32,
    /// Start no more runs of the backfill with this id, or of all backfills of the workflow.
    #[arg(long, value_name = "ID", num_args = 0..=1, default_missing_value = "", conflicts_with_all = ["from", "to", "repeat", "dry_run"])]
    stop: Option<String>,
}

pub(crate) async fn list(client: &Client, args: DaysArgs, json: bool) -> Result<(), Failure> {
    let limits = [("from", args.from), ("to", args.to)].into_iter();
    let limits = Vec::from_iter(
        limits.filter_map(|(name, time)| Some(format!("{name}={}", escape(&time?)))),
    );
    let (path, query) = (workflow_path(&args.name)?, limits.join("&"));
    let found: DayList = match args.stale {
        true => {
            let patient = client.for_slow_requests(CHECK_TIMEOUT)?;
            patient
                .post(&format!("{path}/days/check?{query}"), &json!({}))
                .await?
        }
        false => client.get(&format!("{path}/days?{query}"), &[]).await?,
    };
    show::print(json, &found, |found| table(&args.name, found))?;
    show::require_all_shards("days", &found.missing)
}

fn table(workflow: &str, found: &DayList) -> String {
    if found.days.is_empty() {
        return format!(
            "the schedule of {workflow} has no time in this period; without --from, it begins at the deployment"
        );
    }
    let (mut table, mut counts) = (show::table(&["TIME", "STATE", "RUN", ""]), BTreeMap::new());
    for day in &found.days {
        *counts.entry(day.state).or_default() += 1;
        table.add_row([
            Cell::new(&day.time),
            show::state_cell(day.state.name(), day.state.name()),
            Cell::new(day.run.as_ref().map_or("", |it| it.as_str())),
            Cell::new(day.note.as_deref().unwrap_or_default()),
        ]);
    }
    format!("{table}\n{}", counted(&counts))
}

fn counted(counts: &BTreeMap<DayState, u32>) -> String {
    Vec::from_iter(
        counts
            .iter()
            .map(|(state, count)| format!("{count} {}", state.name())),
    )
    .join(", ")
}

pub(crate) async fn backfill(
    client: &Client,
    args: BackfillArgs,
    json: bool,
) -> Result<(), Failure> {
    let (name, path) = (
        &args.name,
        format!("{}/backfills", workflow_path(&args.name)?),
    );
    if let Some(id) = &args.stop {
        let (query, line) = match id.as_str() {
            "" => (
                String::new(),
                format!("the backfills of {name} are stopped"),
            ),
            id => (
                format!("?id={}", escape(id)),
                format!("backfill {id} of {name} is stopped"),
            ),
        };
        let response: Value = client.delete(&(path + &query)).await?;
        return show::print(json, &response, |_| line);
    }
    let repeat = args.repeat.iter().map(|it| match it {
        Which::Failed => Repeat::Failed,
        Which::Stale => Repeat::Stale,
        Which::All => Repeat::All,
    });
    let request = StartBackfill {
        from: args.from.unwrap_or_default(),
        to: args.to.unwrap_or_default(),
        max_parallel: args.max_parallel,
        repeat: repeat.collect(),
        force: args.force,
        trigger: args.trigger,
        dry_run: args.dry_run,
    };
    let started: BackfillStarted = match request.repeat.contains(&Repeat::Stale) {
        true => {
            client
                .for_slow_requests(CHECK_TIMEOUT)?
                .post(&path, &request)
                .await?
        }
        false => client.post(&path, &request).await?,
    };
    for warning in &started.warnings {
        eprintln!("warning: {}", crate::output::plain::text(warning));
    }
    show::print(json, &started, |started| report(name, &request, started))
}

fn report(workflow: &str, request: &StartBackfill, started: &BackfillStarted) -> String {
    let mut lines = started.starts.clone();
    if lines.len() > SHOWN_TIMES + 1 {
        let (first, more) = (SHOWN_TIMES / 2, lines.len() - SHOWN_TIMES);
        lines.splice(first..first + more, [format!("… {more} more times")]);
    }
    let skips = match started.skips.values().sum::<u32>() {
        0 => "0 to skip".to_owned(),
        all => format!("{all} to skip ({})", counted(&started.skips)),
    };
    lines.push(format!("{} to start, {skips}", started.starts.len()));
    let has_ended =
        |it: &DayState| [DayState::Succeeded, DayState::Failed, DayState::Cancelled].contains(it);
    lines.push(match &started.id {
        Some(id) => format!("the backfill has started; see `mesonctl workflow show {workflow}`, where it has the id {id}"),
        None if request.repeat.is_empty() && started.starts.is_empty() && started.skips.keys().any(has_ended) => {
            "nothing was started; to repeat days, add --repeat with failed, stale or all".to_owned()
        }
        None => "nothing was started".to_owned(),
    });
    lines.join("\n")
}
