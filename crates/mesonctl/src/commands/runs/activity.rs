//! The prints and the last metrics of a run, for a terminal. The number of requests does not grow with a loop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_protocol::api::{LogView, RunCurves, RunDetail};
use tokio::time::Instant;

use crate::api::client::Client;
use crate::commands::runs::log_order::read;
use crate::output::show;
use crate::output::values::metric;

/// Iterations are added while fewer tasks are followed.
const MAX_TASKS: usize = 4;
/// Of more new bytes in a stream, only the end is shown.
const MAX_BYTES: u64 = 32 << 10;
const MAX_METRICS: usize = 6;
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Activity {
    /// By task id.
    followed: BTreeMap<String, Task>,
    /// The tasks that were followed, or had ended before.
    known: BTreeSet<String>,
    read_at: Option<Instant>,
}

#[derive(Default)]
struct Task {
    step: String,
    /// Empty outside of loops.
    iteration: String,
    attempt: u64,
    streams: BTreeMap<String, Stream>,
    metrics: String,
    has_ended: bool,
}

#[derive(Default)]
struct Stream {
    offset: u64,
    /// The line that has no end yet, like a progress bar.
    rest: Vec<u8>,
}

impl Activity {
    /// Returns the new lines, each with the name of its step.
    pub(crate) async fn read(&mut self, client: &Client, detail: &RunDetail) -> Vec<String> {
        self.follow(detail);
        let is_over = !show::is_active(&detail.run.state);
        let mut lines = Vec::new();
        if !is_over && self.read_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return lines;
        }
        for (id, mut task) in std::mem::take(&mut self.followed) {
            let mut new = task.read_logs(client, &id).await;
            task.read_metrics(client, detail.run.id.as_str()).await;
            // The last lines can arrive after the end, so a task stays for one more round.
            let is_last = is_over || task.has_ended;
            if is_last {
                new.extend(task.status());
            }
            lines.extend(new.iter().map(|line| format!("{} | {line}", task.name())));
            task.has_ended = !detail.live.iter().any(|it| {
                it.step == task.step
                    && it.iteration.as_deref().unwrap_or_default() == task.iteration
                    && u64::from(it.attempt) == task.attempt
            });
            if !is_last {
                self.followed.insert(id, task);
            }
        }
        self.read_at = Some(Instant::now());
        lines
    }

    /// Returns the last metrics and the unfinished lines of a step or iteration, like `fit[3]`.
    pub(crate) fn status(&self, name: &str) -> String {
        let found = self
            .followed
            .values()
            .find(|it| !it.has_ended && it.name() == name);
        found.map(|it| it.status().join("  ")).unwrap_or_default()
    }

    fn follow(&mut self, detail: &RunDetail) {
        let running = detail.live.iter().filter(|it| it.state == "running");
        let running = running.map(|it| {
            (
                &it.step,
                it.iteration.as_deref(),
                u64::from(it.attempt),
                true,
            )
        });
        let ended =
            detail.run.steps.iter().filter(|it| {
                it.iterations.is_none() && it.attempts > 0 && show::is_done(&it.state)
            });
        let is_new = self.read_at.is_some();
        for (step, iteration, attempt, is_new) in
            running.chain(ended.map(|it| (&it.name, None, it.attempts, is_new)))
        {
            let place = iteration.map(|it| format!(".{it}")).unwrap_or_default();
            let id = format!("{}.{step}{place}.{attempt}", detail.run.id);
            if (iteration.is_none() || self.followed.len() < MAX_TASKS)
                && self.known.insert(id.clone())
                && is_new
            {
                let (step, iteration) = (step.clone(), iteration.unwrap_or_default().to_owned());
                self.followed.insert(
                    id,
                    Task {
                        step,
                        iteration,
                        attempt,
                        ..Task::default()
                    },
                );
            }
        }
    }
}

impl Task {
    fn name(&self) -> String {
        show::step_name(&self.step, &self.iteration)
    }

    fn status(&self) -> Vec<String> {
        let rests = self.streams.values().map(|it| plain(&it.rest));
        std::iter::once(self.metrics.clone())
            .chain(rests)
            .filter(|it| !it.is_empty())
            .collect()
    }

    async fn read_logs(&mut self, client: &Client, id: &str) -> Vec<String> {
        let (path, mut lines) = (format!("/v1/tasks/{id}/logs"), Vec::new());
        let mut logs: Vec<LogView> = client.try_get(&path, TIMEOUT).await.unwrap_or_default();
        // A traceback follows the prints.
        logs.sort_by_key(|it| it.stream != "stdout");
        for log in logs {
            let path = format!("{path}/{}", log.stream);
            let stream = self.streams.entry(log.stream).or_default();
            if log.bytes > stream.offset + MAX_BYTES {
                lines.push("(`mesonctl logs` has the lines that are left out here)".to_owned());
                *stream = Stream {
                    offset: log.bytes - MAX_BYTES,
                    rest: Vec::new(),
                };
            }
            while stream.offset < log.bytes
                && let Ok((bytes, next)) = read(client, &path, stream.offset).await
                && next > stream.offset
            {
                let text = [&stream.rest[..], &bytes[..]].concat();
                let mut parts = text.split(|byte| *byte == b'\n');
                let rest = parts.next_back().unwrap_or_default();
                let rest = rest[rest.len().saturating_sub(MAX_BYTES as usize)..].to_vec();
                lines.extend(parts.map(plain));
                *stream = Stream { offset: next, rest };
            }
        }
        lines
    }

    async fn read_metrics(&mut self, client: &Client, run: &str) {
        let path = format!(
            "/v1/runs/{run}/curves?step={}&iterations={}",
            self.step, self.iteration
        );
        if let Some(found) = client.try_get::<RunCurves>(&path, TIMEOUT).await {
            let shown = found.curves.iter().take(MAX_METRICS);
            let texts = shown.map(|it| format!("{}={}", it.name, metric(it.last)));
            self.metrics = plain(Vec::from_iter(texts).join(" ").as_bytes());
        }
    }
}

/// Returns the text after the last carriage return, without characters that control the terminal.
fn plain(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    let text = console::strip_ansi_codes(&text);
    let last = text.trim_end().rsplit('\r').next().unwrap_or_default();
    last.replace(char::is_control, " ")
}
