//! `mesonctl status`: a run and its steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_core::definition::{Builtin, Definition};
use meson_core::run::view::{Iterations, RunView, StepProgress, StepView};
use meson_core::units::Timestamp;
use meson_protocol::api::{LiveAttempt, RunDetail};

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::commands::runs::failures;
use crate::failure::Failure;
use crate::output::show::{self, mark, state_text};
use crate::output::table::{Cell, DETAILS, Table};
use crate::output::{errors, terminal, usage, values};

/// Time limit for each request about loops. The rest of the output does not need them.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub(crate) struct StatusArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Show progress until the run has ended.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Also show the shard, the states of Mesos, waiting iterations and complete outputs.
    #[arg(short, long)]
    pub(crate) verbose: bool,
}

/// What the view of a run does not have about its loops.
#[derive(Default)]
pub(crate) struct Loops {
    /// By the name of the step. Only for steps with active or failed iterations, or with trials.
    pub(crate) progress: BTreeMap<String, StepProgress>,
    /// The steps whose iterations are the trials of a search.
    pub(crate) searches: BTreeSet<String>,
}

/// Prints a run. As text, it includes the causes of steps with several failed iterations.
pub(crate) async fn print(
    client: &Client,
    detail: &RunDetail,
    json: bool,
    verbose: bool,
) -> Result<(), Failure> {
    if json {
        return show::print(json, detail, |_| String::new());
    }
    let loops = loops(client, &detail.run).await?;
    let causes = failures::of_run(client, &detail.run, verbose).await;
    show::print(json, detail, |it| {
        text(it, &loops, verbose) + &causes + &crate::commands::runs::takeover::text(it)
    })
}

async fn loops(client: &Client, run: &RunView) -> Result<Loops, Failure> {
    let path = run_path(&run.id)?;
    let mut loops = Loops::default();
    let chooses_trial = |step: &StepView| step.kind == Builtin::BestTrial.name();
    if run.steps.iter().any(chooses_trial) {
        let path = format!("{path}/definition");
        let definition = client.try_get::<Definition>(&path, TIMEOUT).await;
        let steps = definition.iter().flat_map(Definition::steps);
        let trials = steps.filter(|(_, step)| step.search.is_some());
        loops.searches = trials.map(|(_, step)| step.name.clone()).collect();
    }
    for step in &run.steps {
        let is_search = loops.searches.contains(&step.name);
        if (step.iterations).is_some_and(|it| it.running + it.failed > 0 || is_search) {
            let path = format!("{path}/steps/{}/progress", valid_name(&step.name)?);
            let progress = client.try_get(&path, TIMEOUT).await;
            (loops.progress).extend(progress.map(|it| (step.name.clone(), it)));
        }
    }
    Ok(loops)
}

pub(crate) fn text(detail: &RunDetail, loops: &Loops, verbose: bool) -> String {
    let run = &detail.run;
    let mut lines = vec![heading(detail)];
    if verbose {
        let RunDetail {
            shard, coordinator, ..
        } = detail;
        lines.push(format!("  shard {shard}, coordinator {coordinator}"));
    }
    lines.extend(
        run.scheduled_at
            .iter()
            .map(|_| format!("  for {}", run.time)),
    );
    // Empty if a run was cancelled without a reason.
    let error = run.error.as_deref().filter(|error| !error.is_empty());
    let error = error.map(|error| errors::line(error, verbose));
    lines.extend(error.iter().map(|error| format!("  {error}")));
    lines.extend(run.warnings.iter().map(|it| format!("  warning: {it}")));
    for step in &run.steps {
        let hint = step.hint.as_ref();
        lines.extend(hint.map(|it| format!("  hint: step {}: {it}", step.name)));
    }
    for notification in &detail.undelivered {
        let next = match notification.given_up {
            true => "given up after a day",
            false => "trying again",
        };
        lines.push(format!(
            "  notification {} to {} was not delivered: {}; {next}",
            notification.kind, notification.target, notification.error
        ));
    }
    lines.extend(show::pause(run).map(|pause| format!("  {pause}")));
    if run.cancelling {
        lines.push(format!(
            "  it is being cancelled; `mesonctl cancel {} --force` also stops cleanup steps",
            run.id
        ));
    }

    let is_dynamic = run.steps.iter().any(show::is_function);
    let noun = if is_dynamic { "call" } else { "iteration" };
    let mut table = Table::new(&["STEP", "KIND", "STATE", "ATTEMPTS", "USED", DETAILS]);
    for step in &run.steps {
        let state = match step.state.as_str() {
            "waiting" if run.finished_at.is_some() => "not started".to_owned(),
            _ => show::step_state(step),
        };
        let attempts = (step.attempts > 0).then(|| step.attempts.to_string());
        let details = details(step, loops, noun, verbose);
        let is_above = error == Some(format!("step {} failed: {details}", step.name));
        table.add_row([
            Cell::new(&step.name),
            Cell::new(&step.kind),
            show::state_cell(&step.state, &state),
            Cell::new(attempts.unwrap_or_default()),
            Cell::new(usage::of_step(step)),
            Cell::new(if is_above { "" } else { &details }),
        ]);
    }
    let mut text = format!("{}\n{table}", terminal::wrap(&lines.join("\n")));

    // The table counts the iterations that wait for a place.
    let (shown, counted): (Vec<_>, Vec<_>) =
        (detail.live.iter()).partition(|live| verbose || !is_queued_iteration(live));
    let mut lines: Vec<String> = shown.into_iter().map(attempt).collect();
    if !counted.is_empty() {
        lines.push(format!(
            "`mesonctl explain {}` shows why {noun}s wait",
            run.id
        ));
    }
    if !lines.is_empty() {
        text.push_str(&format!("\n\n{}", terminal::wrap(&lines.join("\n"))));
    }
    text
}

pub(crate) fn is_queued_iteration(live: &LiveAttempt) -> bool {
    let waits = matches!(live.state.as_str(), "ready" | "requested");
    waits && live.iteration.is_some() && live.retry_at.is_none()
}

fn heading(detail: &RunDetail) -> String {
    let run = &detail.run;
    let head = format!("{} {} {}", mark(&run.state), run.id, run.state);
    let time = |text: &String| text.parse::<Timestamp>().ok();
    let start = time(run.started_at.as_ref().unwrap_or(&run.created_at));
    if let Some((start, end)) = start.zip(run.finished_at.as_ref().and_then(time)) {
        let millis = end.0.saturating_sub(start.0);
        return format!("{head} after {}", usage::seconds(millis));
    }
    // The number of steps that will follow is not known.
    if run.steps.iter().any(show::is_function) {
        return head;
    }
    let ended = run.steps.iter().filter(|step| show::is_done(&step.state));
    let left = detail.remaining_s.map(time_left);
    format!(
        "{head} ({} of {} steps ended{})",
        ended.count(),
        run.steps.len(),
        left.map_or_else(String::new, |left| format!(", {left}"))
    )
}

fn details(step: &StepView, loops: &Loops, noun: &str, verbose: bool) -> String {
    if let Some(counted) = step.iterations {
        let is_search = loops.searches.contains(&step.name);
        return iterations(counted, loops.progress.get(&step.name), noun, is_search);
    }
    match (&step.error, &step.skipped_by) {
        (Some(error), _) => errors::line(error, verbose),
        (None, Some(by)) if !by.is_empty() => format!("skipped by {by}"),
        _ => {
            let reuse = step.reuse.clone().filter(|_| step.state == "memoized");
            let complete = verbose || terminal::width().is_none();
            let outputs = Some(values::outputs(&step.outputs, complete));
            let parts = reuse.into_iter().chain(outputs.filter(|it| !it.is_empty()));
            parts.collect::<Vec<_>>().join("; ")
        }
    }
}

/// Returns counts like `18 iterations: 3 succeeded, 2 running, 13 waiting`.
fn iterations(
    counted: Iterations,
    progress: Option<&StepProgress>,
    noun: &str,
    is_search: bool,
) -> String {
    let all = progress.map_or(counted, |it| it.iterations);
    let queued = progress.map_or(0, |it| u64::from(it.waiting()));
    let count = |state: &str| {
        let count = progress.and_then(|it| it.states.get(state));
        count.map_or(0, |it| u64::from(*it))
    };
    let stopped = if is_search { count("skipped") } else { 0 };
    let not_started = all
        .total
        .saturating_sub(all.succeeded + all.failed + all.running);
    // The view counts every started iteration as running.
    let active = progress.map_or("started", |_| "running");
    let counts = [
        (all.succeeded.saturating_sub(stopped), "succeeded"),
        (stopped, "stopped early"),
        (all.failed.saturating_sub(count("killed")), "failed"),
        (count("killed"), "killed"),
        (all.running.saturating_sub(queued), active),
        (queued, "waiting"),
        (not_started, "not started"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let counts: Vec<String> = counts
        .map(|(count, name)| format!("{count} {name}"))
        .collect();
    let noun = if is_search { "trial" } else { noun };
    match all.total {
        0 => String::new(),
        1 => format!("1 {noun}: {}", counts.join(", ")),
        total => format!("{total} {noun}s: {}", counts.join(", ")),
    }
}

fn attempt(live: &LiveAttempt) -> String {
    let name = show::step_name(&live.step, live.iteration.as_deref().unwrap_or_default());
    let parts = [
        Some(format!(
            "▸ {name} attempt {} {}",
            live.attempt,
            state_text(&live.state, live.retry_at.as_deref())
        )),
        live.host.as_ref().map(|host| {
            let hosts = [std::slice::from_ref(host), &live.mates].concat();
            format!("on {}", hosts.join(", "))
        }),
        live.pool
            .as_ref()
            .filter(|pool| *pool != "default")
            .map(|pool| format!("in pool {pool}")),
        live.percent.map(|percent| format!("{percent}%")),
        live.remaining_s.map(time_left),
        live.usage.as_ref().map(usage::of_attempt),
        Some(live.message.clone()).filter(|message| !message.is_empty()),
        live.url.clone(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Returns an estimate like `about 4min left`.
fn time_left(seconds: u64) -> String {
    let time = match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}min", seconds / 60),
        _ => format!("{}h", seconds / 3_600),
    };
    format!("about {time} left")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iterations_of_a_cancelled_loop_are_not_failures() {
        let mut progress: StepProgress = crate::snapshots::answer("search progress");
        progress.states = [("failed".to_owned(), 1), ("killed".to_owned(), 5)].into();
        progress.iterations = Iterations {
            total: 8,
            succeeded: 0,
            failed: 6,
            running: 0,
        };
        assert_eq!(
            iterations(progress.iterations, Some(&progress), "iteration", false),
            "8 iterations: 1 failed, 5 killed, 2 not started"
        );
    }

    #[test]
    fn no_step_of_an_ended_run_is_shown_as_waiting() {
        let mut ended: RunDetail = crate::snapshots::answer("failed");
        ended.run.steps[0].state = "waiting".to_owned();
        let text = text(&ended, &Loops::default(), false);
        assert!(text.contains("· not started"), "{text}");
    }

    #[test]
    fn dynamic_run_shows_calls_and_a_waiting_function() {
        let mut detail: RunDetail = crate::snapshots::answer("failed");
        detail.run.finished_at = None;
        let mut callee = detail.run.steps[0].clone();
        callee.iterations = Some(Iterations {
            total: 2,
            succeeded: 2,
            failed: 0,
            running: 0,
        });
        detail.run.steps.push(callee);
        let function = &mut detail.run.steps[0];
        function.program = meson_core::definition::Program::Dynamic;
        function.state = "waiting".to_owned();
        function.attempts = 1;
        let text = text(&detail, &Loops::default(), false);
        assert!(text.contains("waits for a call"), "{text}");
        assert!(text.contains("2 calls:"), "{text}");
        assert!(!text.contains("steps ended"), "{text}");
    }

    #[test]
    fn time_left_has_one_unit() {
        for (seconds, text) in [(90, "90s"), (200, "3min"), (9_000, "2h")] {
            assert_eq!(time_left(seconds), format!("about {text} left"));
        }
    }
}
