//! `mesonctl logs`: prints the output of steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_core::ids::IterPath;
use meson_protocol::api::{LogChanges, LogMatch, LogMatches, LogView, RunDetail};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::runs::log_order::Printed;
use crate::commands::runs::start_order::StartOrder;
use crate::commands::runs::waiting::Waiting;
use crate::failure::Failure;
use crate::output::show;

/// The longest wait for new output. After it, the command explains why steps wait.
const WAIT: Duration = Duration::from_secs(3);
/// A busy run always has new output. After a burst of this length, the requests keep this distance.
const BURST: Duration = Duration::from_secs(1);
const DISTANCE: Duration = Duration::from_millis(100);
/// The pause where no event announces output: after a kill, and while the shard of the run does not answer.
const BLIND_PAUSE: Duration = Duration::from_millis(500);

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
        None if args.follow => Box::pin(follow(client, &args.run, &filter, Purpose::Log)).await,
        None => print(client, &args.run, &filter).await,
    }
}

/// Why logs are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The user reads them, so a closed pipe ends the wait.
    Log,
    /// The user waits for the result of a step.
    Step,
    /// The run stands for a command in a shell, so its stderr stays apart.
    Command,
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
    /// Returns the parameters that let a coordinator list less.
    fn query(&self) -> Vec<(&'static str, String)> {
        let named = [("step", &self.step), ("iteration", &self.iteration)];
        let named = named
            .into_iter()
            .filter_map(|(name, it)| Some((name, it.clone()?)));
        named.collect()
    }

    /// Returns the run, or fails if it lacks the step.
    async fn run(&self, client: &Client, run: &str, is_first: bool) -> Result<RunDetail, Failure> {
        let detail: RunDetail = client.get(&run_path(run)?, &[]).await?;
        let Some(name) = self.step.as_ref().filter(|_| is_first) else {
            return Ok(detail);
        };
        let steps = &detail.run.steps;
        let Some(step) = steps.iter().find(|it| it.name == *name) else {
            let names = Vec::from_iter(steps.iter().map(|it| it.name.as_str())).join(", ");
            return Err(Failure::input(format!(
                "run {run} has no step {name:?}; its steps are {names}"
            )));
        };
        show::called_run(step).inspect(|it| eprintln!("{it}"));
        Ok(detail)
    }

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

async fn print(client: &Client, run: &str, filter: &LogFilter) -> Result<(), Failure> {
    filter.run(client, run, true).await?;
    let logs = client
        .get(&format!("{}/logs", run_path(run)?), &filter.query())
        .await?;
    Box::pin(Output::new(client, run, filter, Purpose::Log).print(logs, true)).await
}

/// Prints the logs until the run ends. Also explains why steps wait, and names the run after Ctrl-C.
pub(crate) async fn follow(
    client: &Client,
    run: &str,
    filter: &LogFilter,
    purpose: Purpose,
) -> Result<(), Failure> {
    let (client, path) = (
        &client.waiting_for(run),
        format!("{}/logs/changes", run_path(run)?),
    );
    let (mut output, mut waiting) = (Output::new(client, run, filter, purpose), Waiting::new(run));
    // The client allows each coordinator at least this part of its time limit.
    let wait = WAIT.min(client.timeout() / 4).as_secs().to_string();
    let (mut after, mut allowed_at) = (None, Instant::now());
    let mut detail = filter.run(client, run, true).await?;
    while show::is_active(&detail.run.state) {
        for line in waiting.reasons(client, &detail).await {
            eprintln!("{line}");
        }
        let mut query = filter.query();
        query.extend(
            after
                .into_iter()
                .flat_map(|it| [("after", it), ("wait", wait.clone())]),
        );
        let changes: LogChanges = client.get(&path, &query).await?;
        Box::pin(output.print(changes.logs, false)).await?;
        if output.is_closed && purpose == Purpose::Log {
            return Ok(());
        }
        after = changes.next;
        allowed_at = allowed_at.max(Instant::now()) + DISTANCE;
        match after {
            Some(_) => sleep_until(allowed_at - BURST).await,
            None => sleep(BLIND_PAUSE).await,
        }
        detail = filter.run(client, run, false).await?;
    }
    drop(waiting);
    client.wait_for_late_logs().await;
    let mut last: LogChanges = client.get(&path, &filter.query()).await?;
    let has_killed = detail.run.state == "cancelled"
        || detail.run.steps.iter().any(|it| it.state == "cancelled");
    if has_killed || last.logs.iter().any(|it| it.missing.is_some()) {
        sleep(BLIND_PAUSE).await;
        last = client.get(&path, &filter.query()).await?;
    }
    Box::pin(output.print(last.logs, true)).await
}

/// What is printed of a run.
struct Output<'o> {
    client: &'o Client,
    run: &'o str,
    filter: &'o LogFilter,
    purpose: Purpose,
    /// By task.
    printed: BTreeMap<String, Printed>,
    order: StartOrder,
    /// The task of the last header.
    named: Option<String>,
    is_closed: bool,
}

impl<'o> Output<'o> {
    fn new(client: &'o Client, run: &'o str, filter: &'o LogFilter, purpose: Purpose) -> Self {
        Self {
            client,
            run,
            filter,
            purpose,
            printed: BTreeMap::new(),
            order: StartOrder::default(),
            named: None,
            is_closed: false,
        }
    }

    /// Prints the new bytes of these logs. With `is_last`, they are all logs, and none will grow.
    async fn print(&mut self, logs: Vec<LogView>, is_last: bool) -> Result<(), Failure> {
        let (client, filter, is_command) =
            (self.client, self.filter, self.purpose == Purpose::Command);
        let mut chosen = filter.select(logs);
        self.order.sort(client, self.run, &mut chosen).await?;
        let is_new = |it: &&LogView| !self.printed.contains_key(&it.task);
        let new = BTreeSet::from_iter(chosen.iter().filter(is_new).map(|it| &it.task));
        let has_headers = self.printed.len() + new.len() > 1;
        for logs in chosen.chunk_by(|a, b| a.task == b.task) {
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
            let sizes = ["stdout", "stderr"].map(size);
            let printed = self
                .printed
                .entry(task.clone())
                .or_insert_with(|| Printed::new(is_command));
            if printed.has_more(sizes) && !self.is_closed {
                if has_headers && self.named.replace(task.clone()).as_ref() != Some(task) {
                    let streams: Vec<_> = logs.iter().rev().map(|it| it.stream.as_str()).collect();
                    eprintln!("==> {task} {}", streams.join(" and "));
                }
                let has_order = *has_order && filter.stream.is_none();
                printed
                    .print(client, task, sizes, has_order, is_last || missing.is_some())
                    .await?;
                self.is_closed = printed.is_closed() && !is_command;
            }
            if let Some(missing) = missing.as_ref().filter(|_| is_last) {
                eprintln!("warning: {task}: {missing}");
            }
        }
        if is_last
            && self.printed.is_empty()
            && (filter.attempt.is_some() || filter.iteration.is_some())
        {
            let run = self.run;
            eprintln!(
                "note: run {run} has no such log; the attempt has printed nothing, or does not exist"
            );
        }
        Ok(())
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
    let logs: Vec<LogView> = client
        .get(&format!("{}/logs", run_path(run)?), &filter.query())
        .await?;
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
