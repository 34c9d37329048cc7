//! Shows the progress of a run until it ends: the prints of its steps, a progress bar, and a line for each running attempt.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use meson_protocol::api::{EventView, RunDetail};
use tokio::time::Instant;

use crate::api::client::Client;
use crate::api::paths::run_path;
use crate::commands::runs::activity::Activity;
use crate::commands::runs::status;
use crate::commands::runs::waiting::Waiting;
use crate::failure::Failure;
use crate::output::{plain, show};

/// Maximum time that a request waits for new events.
const POLL_SECONDS: u64 = 1;
/// Minimum time between two updates of the screen, because a large run has new events all the time. At first it is a tenth
/// of the time since the start, so that the end of a short run is shown at once.
const INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of attempts that are shown.
const MAX_LINES: usize = 20;

/// Shows the run until it has ended. Fails unless it has succeeded.
pub(crate) async fn until_success(client: &Client, run: &str, json: bool) -> Result<(), Failure> {
    match follow(client, run, json, false).await?.run.state.as_str() {
        "succeeded" => Ok(()),
        state => Err(Failure::RunFailed(format!("run {run} {state}"))),
    }
}

/// Shows the run until it has ended, and returns its final state.
pub(crate) async fn follow(
    client: &Client,
    run: &str,
    json: bool,
    verbose: bool,
) -> Result<RunDetail, Failure> {
    let path = run_path(run)?;
    // The prints of steps are optional, so a failed object store must not delay the end.
    let patient = client.waiting_for(run);
    let mut screen = Screen::new(json);
    // The client allows each coordinator at least this part of its time limit.
    let wait = POLL_SECONDS.min(client.timeout().as_secs() / 4);
    let mut after = 0;
    let (mut waiting, mut activity) = (Waiting::new(run), Activity::default());
    let start = Instant::now();
    loop {
        let detail: RunDetail = patient.get(&path, &[]).await?;
        if let Screen::Bars { .. } = screen {
            client.wait_for_late_logs().await;
            screen.print(&activity.read(client, &detail).await);
        }
        screen.draw(&detail, &activity);
        if !json {
            screen.print(&waiting.reasons(client, &detail).await);
        }
        if !show::is_active(&detail.run.state) {
            screen.finish();
            status::print(client, &detail, json, verbose).await?;
            return Ok(detail);
        }
        tokio::time::sleep(INTERVAL.min(start.elapsed() / 10)).await;
        let query = [
            ("after", after.to_string()),
            ("limit", "1000".to_owned()),
            ("wait", wait.to_string()),
        ];
        let events: Vec<EventView> = patient.get(&format!("{path}/events"), &query).await?;
        after = events.last().map_or(after, |event| event.seq);
    }
}

/// How progress is shown.
enum Screen {
    /// On a terminal: a progress bar, and a line for each running attempt.
    Bars {
        all: MultiProgress,
        whole: ProgressBar,
        lines: BTreeMap<String, ProgressBar>,
    },
    /// Without a terminal: a line for each change of a step.
    Lines {
        /// The last line of each step, by name.
        last: BTreeMap<String, String>,
    },
    /// With `--json`: only the final state is printed.
    Silent,
}

impl Screen {
    fn new(json: bool) -> Self {
        if json {
            return Self::Silent;
        }
        if !std::io::stderr().is_terminal() {
            return Self::Lines {
                last: BTreeMap::new(),
            };
        }
        let all = MultiProgress::new();
        let whole = all.add(ProgressBar::new(1));
        if let Ok(style) = ProgressStyle::with_template(
            "{prefix:.bold} [{bar:20.green/white}] {pos}/{len} steps {msg}",
        ) {
            whole.set_style(style.progress_chars("█▓░"));
        }
        Self::Bars {
            all,
            whole,
            lines: BTreeMap::new(),
        }
    }

    /// Prints lines above the progress bar.
    fn print(&self, lines: &[String]) {
        let print = || eprintln!("{}", lines.join("\n"));
        match self {
            _ if lines.is_empty() => {}
            Self::Bars { all, .. } => all.suspend(print),
            Self::Lines { .. } | Self::Silent => print(),
        }
    }

    fn draw(&mut self, detail: &RunDetail, activity: &Activity) {
        match self {
            Self::Silent => {}
            Self::Lines { last } => {
                for step in &detail.run.steps {
                    let text = show::step_line(step);
                    if last.get(&step.name) != Some(&text) {
                        eprintln!("{text}");
                        last.insert(step.name.clone(), text);
                    }
                }
                // No step has an empty name.
                let pause = show::pause(&detail.run).unwrap_or_default();
                if !pause.is_empty() && last.get("") != Some(&pause) {
                    eprintln!("{pause}");
                }
                last.insert(String::new(), pause);
            }
            Self::Bars { all, whole, lines } => {
                let done = detail
                    .run
                    .steps
                    .iter()
                    .filter(|step| show::is_done(&step.state))
                    .count();
                whole.set_prefix(detail.run.id.to_string());
                whole.set_length(detail.run.steps.len() as u64);
                whole.set_position(done as u64);
                let pause = show::pause(&detail.run);
                whole.set_message(plain::line(pause.as_ref().unwrap_or(&detail.run.state)));
                let mut wanted = BTreeMap::new();
                let mut attempts: Vec<_> = detail.live.iter().collect();
                attempts.sort_by_key(|live| status::is_queued_iteration(live));
                for live in attempts.into_iter().take(MAX_LINES) {
                    let iteration = live.iteration.as_deref().unwrap_or_default();
                    let percent = live
                        .percent
                        .map(|percent| format!(" {percent}%"))
                        .unwrap_or_default();
                    let place = live
                        .host
                        .as_deref()
                        .map(|host| format!(" on {host}"))
                        .unwrap_or_default();
                    let key = show::step_name(&live.step, iteration);
                    let text = format!(
                        "  {} {key} {}{place}{percent} {}",
                        show::mark(&live.state),
                        show::state_text(&live.state, live.retry_at.as_deref()),
                        live.message
                    );
                    let text = format!("{}  {}", text.trim_end(), activity.status(&key));
                    wanted.insert(key, text);
                }
                for (_, bar) in lines.extract_if(.., |key, _| !wanted.contains_key(key)) {
                    bar.finish_and_clear();
                    all.remove(&bar);
                }
                for (key, text) in wanted {
                    let bar = lines.entry(key).or_insert_with(|| {
                        let bar = all.add(ProgressBar::new_spinner());
                        if let Ok(style) = ProgressStyle::with_template("{wide_msg}") {
                            bar.set_style(style);
                        }
                        bar
                    });
                    bar.set_message(plain::line(&text));
                }
            }
        }
    }

    fn finish(&self) {
        if let Self::Bars { all, .. } = self {
            let _ = all.clear();
        }
    }
}
