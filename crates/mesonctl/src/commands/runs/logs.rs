//! `mesonctl logs`: prints the output of steps.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_core::ids::IterPath;
use meson_protocol::api::{LogMatch, LogMatches, LogView, RunDetail};
use serde_json::json;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::runs::log_order::Printed;
use crate::commands::runs::start_order::StartOrder;
use crate::commands::runs::waiting::Waiting;
use crate::failure::Failure;
use crate::output::show;

/// Interval between requests with `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Number of requests after the end of a run. The last lines can arrive shortly after it.
const POLLS_AFTER_END: u32 = 2;

#[derive(clap::Args)]
pub(crate) struct LogsArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    #[command(flatten)]
    filter: LogFilter,
    /// Print new output as it arrives, until the run has ended.
    #[arg(short, long)]
    follow: bool,
    /// Print only lines with this text, in upper or lower case.
    #[arg(long, value_name = "TEXT", conflicts_with = "follow")]
    search: Option<String>,
    /// Print only lines that report errors.
    #[arg(long, conflicts_with_all = ["follow", "search"])]
    errors: bool,
}

pub(crate) async fn run(client: &Client, args: LogsArgs, json: bool) -> Result<(), Failure> {
    let filter = args.filter;
    let errors = args.errors.then(|| ("errors", "true".to_owned()));
    match args.search.map(|text| ("text", text)).or(errors) {
        Some(pattern) => search(client, &args.run, &filter, pattern, json).await,
        None if args.follow => follow(client, &args.run, &filter).await,
        None => print(client, &args.run, &filter, false).await,
    }
}

/// Selects logs of a run. `None` selects all, but only the last attempt of each iteration.
#[derive(clap::Args, Debug, Default)]
pub(crate) struct LogFilter {
    /// Step name. Default: all steps.
    pub(crate) step: Option<String>,
    /// Iteration of a loop, like `3`, or `2-17` in nested loops.
    #[arg(long)]
    pub(crate) iteration: Option<String>,
    /// Attempt number. Default: the last attempt.
    #[arg(long)]
    pub(crate) attempt: Option<u32>,
    /// Print only this stream.
    #[arg(long, value_parser = ["stdout", "stderr"])]
    pub(crate) stream: Option<String>,
}

impl LogFilter {
    fn select(&self, logs: Vec<LogView>) -> Vec<LogView> {
        let matches = |filter: &Option<String>, value: &str| {
            filter.as_deref().is_none_or(|filter| filter == value)
        };
        let mut last: BTreeMap<(String, String), u32> = BTreeMap::new();
        let mut logs: Vec<LogView> = logs
            .into_iter()
            .filter(|log| {
                matches(&self.step, &log.step)
                    && matches(&self.iteration, &log.iteration)
                    && matches(&self.stream, &log.stream)
            })
            .filter(|log| self.attempt.is_none_or(|attempt| attempt == log.attempt))
            .collect();
        logs.sort_by_cached_key(|it| (it.step.clone(), it.iteration.parse::<IterPath>().ok()));
        for log in &logs {
            let newest = last
                .entry((log.step.clone(), log.iteration.clone()))
                .or_default();
            *newest = log.attempt.max(*newest);
        }
        logs.into_iter()
            .filter(|log| last[&(log.step.clone(), log.iteration.clone())] == log.attempt)
            .collect()
    }
}

pub(crate) async fn print(
    client: &Client,
    run: &str,
    filter: &LogFilter,
    follow: bool,
) -> Result<(), Failure> {
    Box::pin(print_with(client, run, filter, follow, None)).await
}

/// Prints the logs until the run ends. Also explains why steps wait, and names the run after Ctrl-C.
pub(crate) async fn follow(client: &Client, run: &str, filter: &LogFilter) -> Result<(), Failure> {
    let client = &client.waiting_for(run);
    Box::pin(print_with(
        client,
        run,
        filter,
        true,
        Some(Waiting::new(run)),
    ))
    .await
}

async fn print_with(
    client: &Client,
    run: &str,
    filter: &LogFilter,
    follow: bool,
    mut waiting: Option<Waiting>,
) -> Result<(), Failure> {
    let run_path = run_path(run)?;
    let mut printed: BTreeMap<String, Printed> = BTreeMap::new();
    let mut order = StartOrder::default();
    let mut last_header = None;
    let mut is_first = true;
    let mut polls_left = POLLS_AFTER_END;
    loop {
        let detail: RunDetail = client.get(&run_path, &[]).await?;
        if let Some(step) = &filter.step
            && !detail.run.steps.iter().any(|known| known.name == *step)
        {
            let names: Vec<&str> = detail
                .run
                .steps
                .iter()
                .map(|step| step.name.as_str())
                .collect();
            return Err(Failure::input(format!(
                "run {run} has no step {step:?}; its steps are {}",
                names.join(", ")
            )));
        }
        if std::mem::take(&mut is_first) {
            let steps = detail.run.steps.iter();
            let named = steps.filter(|it| filter.step.as_ref() == Some(&it.name));
            named
                .filter_map(show::called_run)
                .for_each(|it| eprintln!("{it}"));
        }
        if follow && !show::is_active(&detail.run.state) {
            client.wait_for_late_logs().await;
        }
        let logs: Vec<LogView> = client.get(&format!("{run_path}/logs"), &[]).await?;
        let mut chosen = filter.select(logs);
        order.sort(client, run, &mut chosen).await?;
        if !show::is_active(&detail.run.state) {
            polls_left -= 1;
            waiting = None;
        } else if let Some(waiting) = &mut waiting {
            for line in waiting.reasons(client, &detail).await {
                eprintln!("{line}");
            }
        }
        let is_last = !follow || polls_left == 0;
        let tasks: Vec<_> = chosen.chunk_by(|a, b| a.task == b.task).collect();
        for logs in &tasks {
            let LogView {
                task,
                has_order,
                missing,
                ..
            } = &logs[0];
            let size = |stream: &str| {
                logs.iter()
                    .find(|it| it.stream == stream)
                    .map_or(0, |it| it.bytes)
            };
            let (sizes, printed) = (
                ["stdout", "stderr"].map(size),
                printed.entry(task.clone()).or_default(),
            );
            if printed.has_more(sizes) {
                if tasks.len() > 1 && last_header.replace(task.clone()).as_ref() != Some(task) {
                    let streams: Vec<_> = logs.iter().rev().map(|it| it.stream.as_str()).collect();
                    eprintln!("==> {task} {}", streams.join(" and "));
                }
                let has_order = *has_order && filter.stream.is_none();
                printed
                    .print(client, task, sizes, has_order, is_last || missing.is_some())
                    .await?;
            }
            if let Some(missing) = missing.as_ref().filter(|_| is_last) {
                eprintln!("warning: {task}: {missing}");
            }
        }
        if is_last {
            if printed.is_empty() && (filter.attempt.is_some() || filter.iteration.is_some()) {
                eprintln!(
                    "note: run {run} has no such log; the attempt has printed nothing, or does not exist"
                );
            }
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints the lines of logs that match `pattern`, a parameter of the request.
pub(crate) async fn search(
    client: &Client,
    run: &str,
    filter: &LogFilter,
    pattern: (&'static str, String),
    json: bool,
) -> Result<(), Failure> {
    let logs: Vec<LogView> = client.get(&format!("{}/logs", run_path(run)?), &[]).await?;
    let mut all = Vec::new();
    let mut chosen = filter.select(logs);
    StartOrder::default().sort(client, run, &mut chosen).await?;
    for log in chosen {
        let (task, stream) = (&log.task, &log.stream);
        let path = format!("/v1/tasks/{task}/logs/{stream}/search");
        let mut query = vec![pattern.clone()];
        loop {
            let found: LogMatches = client.get(&path, &query).await?;
            for LogMatch { line, text, .. } in found.matches {
                if json {
                    all.push(json!({"task": task, "stream": stream, "line": line, "text": text}));
                    continue;
                }
                let line = line.map_or_else(String::new, |line| format!("{line}:"));
                show::print(false, &text, |text| {
                    format!("{task} {stream}:{line} {text}")
                })?;
            }
            if found.ended {
                break;
            }
            query.truncate(1);
            query.push(("offset", found.next_offset.to_string()));
            query.extend(found.next_line.map(|line| ("line", line.to_string())));
        }
    }
    if json {
        show::print(true, &all, |_| String::new())?;
    }
    Ok(())
}
