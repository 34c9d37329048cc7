//! The history of a run as users see it: each event with its number, time, subject and one sentence.

use meson_core::definition::{Definition, StepKind};
use meson_core::ids::{Attempt, Instance};
use meson_core::run::journal::{Change, Entry};
use meson_core::run::view::PauseView;
use meson_core::run::{Decision, Failure, FailureCause, FailureClass, LateReport, RunEvent};
use meson_core::units::Timestamp;
use meson_protocol::api::{EventView, FailureView};

use crate::machine::HistoryEntry;

/// Converts a stored event for the API.
pub(super) fn event_view(definition: &Definition, entry: &HistoryEntry) -> EventView {
    let event = &entry.event;
    let instance = event.instance();
    let step = instance.and_then(|at| definition.step(at.node));
    let iteration = instance
        .filter(|at| !at.path.0.is_empty())
        .map(|at| at.path.to_string());
    let (kind, attempt, text) = describe(event);
    let text = step
        .and_then(|step| describe_gate(&step.kind, event))
        .unwrap_or(text);
    let subject = instance.map(|at| node_name(definition, at));
    let text = match (subject, &iteration) {
        (Some(subject), Some(iteration)) => format!("{subject}[{iteration}]: {text}"),
        (Some(subject), None) => format!("{subject}: {text}"),
        (None, _) => text,
    };
    EventView {
        seq: entry.seq,
        time: entry.at.to_rfc3339(),
        kind: kind.to_owned(),
        step: step.map(|step| step.name.clone()),
        iteration,
        attempt: attempt.map(|Attempt(n)| n),
        text,
        failure: event.failure().map(failure_view).map(Box::new),
    }
}

fn failure_view(failure: &Failure) -> FailureView {
    let mut view = FailureView::default();
    match failure.cause() {
        FailureCause::Exit(code) => (view.cause, view.exit_code) = ("exit".into(), Some(code)),
        FailureCause::Signal(it) => (view.cause, view.signal) = ("signal".into(), Some(it)),
        FailureCause::Preempted(by) => {
            (view.cause, view.preempted_by) = ("preempted".into(), Some(by.to_string()));
        }
        FailureCause::ChildRun(run) => {
            (view.cause, view.child_run) = ("child_run".into(), Some(run.to_string()));
        }
        FailureCause::NotStarted => view.cause = "not_started".into(),
        FailureCause::DataMissing => view.cause = "data_missing".into(),
        FailureCause::Other => view.cause = "other".into(),
    }
    view.class = String::from(match failure.class {
        FailureClass::Step => "step",
        FailureClass::Infrastructure => "infrastructure",
        FailureClass::Timeout => "timeout",
        FailureClass::OutOfMemory => "out_of_memory",
    });
    view
}

/// Names a node of the flow. Nodes other than steps have no name of their own.
fn node_name(definition: &Definition, instance: &Instance) -> String {
    use meson_core::definition::NodeKind;
    let kind = definition
        .nodes
        .get(instance.node.0 as usize)
        .map(|node| &node.kind);
    let kind = match kind {
        Some(NodeKind::Step(step)) => return step.name.clone(),
        Some(NodeKind::Sequence(_)) => "sequence",
        Some(NodeKind::Parallel { .. }) => "parallel",
        Some(NodeKind::Graph(_)) => "graph",
        Some(NodeKind::ForEach { .. }) => "for_each",
        Some(NodeKind::When { .. }) => "when",
        Some(NodeKind::Repeat { .. }) => "repeat",
        None => "node",
    };
    format!("{kind} {}", instance.node.0)
}

/// Describes events of steps that wait for a signal or a decision.
fn describe_gate(kind: &StepKind, event: &RunEvent) -> Option<String> {
    match (kind, event) {
        (StepKind::Signal { name, .. }, RunEvent::AttemptRunning { .. }) => {
            Some(format!("waits for signal {}", name.0))
        }
        (StepKind::Approval { .. }, RunEvent::AttemptRunning { .. }) => {
            Some("waits for approval".to_owned())
        }
        (StepKind::Approval { .. }, RunEvent::StepEnded { outputs, .. }) => {
            Some(Decision::from_outputs(outputs)?.to_string())
        }
        _ => None,
    }
}

fn observed(reads: Option<&meson_core::run::Reads>) -> String {
    match reads.map(|it| &it.files) {
        None => "has read the same as the other iterations".to_owned(),
        Some(files) if files.names("") => "may have read any file of the workflow".to_owned(),
        Some(files) => format!("has read {} path(s) of the workflow", files.iter().count()),
    }
}

/// Returns the kind, the attempt and a sentence.
fn describe(event: &RunEvent) -> (&'static str, Option<Attempt>, String) {
    match event {
        RunEvent::RunStarted { .. } => ("run_started", None, "the run started".to_owned()),
        RunEvent::Entered { .. } => ("entered", None, "started".to_owned()),
        RunEvent::ItemsListed { lists, .. } => {
            let sizes: Vec<String> = lists.iter().map(|list| list.len.to_string()).collect();
            (
                "items_listed",
                None,
                format!("iterates over lists of {} items", sizes.join(" and ")),
            )
        }
        RunEvent::ItemsStored { values, .. } => (
            "items_stored",
            None,
            format!("{} items stored", values.len()),
        ),
        RunEvent::LoopMoved { progress, .. } => {
            let total = progress
                .total
                .map_or_else(|| "?".to_owned(), |total| total.to_string());
            let text = format!(
                "{} of {total} iterations succeeded, {} failed, {} running",
                progress.succeeded, progress.failed, progress.running
            );
            ("loop_moved", None, text)
        }
        RunEvent::BranchEnded {
            succeeded, failed, ..
        } => (
            "branch_ended",
            None,
            format!("{succeeded} branches succeeded, {failed} failed"),
        ),
        RunEvent::GraphMoved {
            succeeded, failed, ..
        } => (
            "graph_moved",
            None,
            format!("{succeeded} succeeded, {failed} failed or cannot start"),
        ),
        RunEvent::RoundStarted { round, .. } => (
            "round_started",
            None,
            format!("round {} started", round + 1),
        ),
        RunEvent::GroupEnded { error: None, .. } => ("group_ended", None, "succeeded".to_owned()),
        RunEvent::GroupEnded {
            error: Some(error), ..
        } => ("group_ended", None, format!("failed: {error}")),
        RunEvent::StepReady { .. } => ("step_ready", None, "ready".to_owned()),
        RunEvent::ResultSearched { reuse, .. } => ("result_searched", None, reuse.to_string()),
        RunEvent::AttemptStarted { attempt, .. } => (
            "attempt_started",
            Some(*attempt),
            format!("attempt {} started", attempt.0),
        ),
        RunEvent::AttemptRequested { attempt, .. } => (
            "attempt_requested",
            Some(*attempt),
            "waits for resources".to_owned(),
        ),
        RunEvent::AttemptReturned { attempt, .. } => (
            "attempt_requested",
            Some(*attempt),
            "waits for resources again: its worker has not begun it".to_owned(),
        ),
        RunEvent::AttemptPoolChanged {
            attempt,
            from,
            to,
            reason,
            ..
        } => (
            "attempt_spilled",
            Some(*attempt),
            format!("moved from pool {from} to pool {to}: {reason}"),
        ),
        RunEvent::AttemptLaunching {
            attempt,
            pool,
            host,
            mates,
            ..
        } => {
            let mut hosts = host.clone();
            for mate in mates {
                hosts.push_str(", ");
                hosts.push_str(&mate.host);
            }
            let text = format!("launching on {hosts} in pool {pool}");
            ("attempt_launching", Some(*attempt), text)
        }
        RunEvent::AttemptRunning { attempt, url, .. } => {
            let text = match url {
                Some(url) => format!("running, see {url}"),
                None => "running".to_owned(),
            };
            ("attempt_running", Some(*attempt), text)
        }
        RunEvent::AttemptUnreachable {
            attempt, reason, ..
        } => {
            let reason = reason.as_deref().unwrap_or("its agent is unreachable");
            let text = format!("{reason}; the attempt may still be running");
            ("attempt_unreachable", Some(*attempt), text)
        }
        RunEvent::AttemptFailed {
            attempt,
            failure,
            retry_at,
            ..
        } => {
            let text = format!(
                "attempt {} failed ({}); the next attempt starts at {}: {}",
                attempt.0,
                retry_cost(failure),
                retry_at.to_rfc3339(),
                failure.message
            );
            ("attempt_failed", Some(*attempt), text)
        }
        RunEvent::TimerMoved { attempt, timer, .. } => (
            "timer_moved",
            Some(*attempt),
            format!("next timeout at {}", timer.to_rfc3339()),
        ),
        RunEvent::KillRequested { attempt, .. } => (
            "kill_requested",
            Some(*attempt),
            format!("stopping attempt {}", attempt.0),
        ),
        RunEvent::StepEnded { state, failure, .. } => {
            let text = match failure {
                Some(failure) => format!("{}: {}", state.name(), failure.message),
                None => state.name().to_owned(),
            };
            ("step_ended", None, text)
        }
        RunEvent::LateUpdate {
            attempt, update, ..
        } => {
            let update = match update {
                LateReport::Alive => "it is running",
                LateReport::Succeeded => "it succeeded",
                LateReport::Failed => "it failed",
                LateReport::Killed => "it was killed",
            };
            let text = format!("ignored a late update of attempt {}: {update}", attempt.0);
            ("late_update", Some(*attempt), text)
        }
        RunEvent::AttemptSized { attempt, asked, .. } => (
            "attempt_sized",
            Some(*attempt),
            format!(
                "attempt {} requests {} of memory and {} CPUs: {}",
                attempt.0,
                asked.mem,
                asked.cpus.0 as f64 / 1000.0,
                asked.why
            ),
        ),
        RunEvent::AttemptMeasured { attempt, usage, .. } => {
            let text = format!(
                "attempt {} used at most {}m of memory and {}s of CPU time in {}s",
                attempt.0,
                usage.peak_rss_bytes.div_ceil(1 << 20),
                usage.cpu_ms as f64 / 1000.0,
                usage.wall_ms as f64 / 1000.0
            );
            ("attempt_measured", Some(*attempt), text)
        }
        RunEvent::FilesLeft { attempt, .. } => (
            "files_left",
            Some(*attempt),
            "stored the files that it has written".to_owned(),
        ),
        RunEvent::FilesGiven { folder, .. } => (
            "files_given",
            None,
            match folder {
                Some(_) => "will start with the files of an earlier attempt".to_owned(),
                None => "will start without the files of earlier attempts".to_owned(),
            },
        ),
        RunEvent::ReportWritten { attempt, .. } => (
            "report_written",
            Some(*attempt),
            "wrote a report".to_owned(),
        ),
        RunEvent::CheckpointSaved {
            attempt,
            number,
            rank,
            tasks,
            folder,
            ..
        } => {
            let text = match tasks {
                1 => format!("saved checkpoint {number} with {} bytes", folder.bytes.0),
                _ => format!(
                    "task {rank} saved its part of checkpoint {number} with {} bytes",
                    folder.bytes.0
                ),
            };
            ("checkpoint_saved", Some(*attempt), text)
        }
        RunEvent::TrialScored { score, .. } => {
            ("trial_scored", None, format!("has the score {}", score.0))
        }
        RunEvent::TrialAdvanced { course, .. } => {
            let text = course.step.map(|it| format!("has logged step {it}"));
            (
                "trial_advanced",
                None,
                text.unwrap_or_else(|| "saves before it logs its metric".to_owned()),
            )
        }
        RunEvent::RungReached { .. } => (
            "rung_reached",
            None,
            "is compared with the other trials".to_owned(),
        ),
        RunEvent::TrialPaused { .. } => (
            "trial_paused",
            None,
            "stops, unless later trials are worse".to_owned(),
        ),
        RunEvent::TrainingTakenOver { training, .. } => (
            "training_taken_over",
            None,
            format!(
                "has the state of an earlier run after {} checkpoints",
                training.checkpoints
            ),
        ),
        RunEvent::TrainingReset { .. } => (
            "training_reset",
            None,
            "starts again without its checkpoint".to_owned(),
        ),
        RunEvent::Paused { pause, .. } => (
            "paused",
            None,
            format!("the run is {}", PauseView::from(pause)),
        ),
        RunEvent::Resumed { by, .. } if by.is_empty() => {
            ("resumed", None, "the run continues".to_owned())
        }
        RunEvent::Resumed { by, .. } => (
            "resumed",
            None,
            format!("the run continues, resumed by {by}"),
        ),
        RunEvent::AttemptSuspended { attempt, .. } => (
            "attempt_suspended",
            Some(*attempt),
            "has freed its resources until a call ends".to_owned(),
        ),
        RunEvent::Dynamic { change, .. } => {
            let (kind, text) = of_dynamic(change);
            (kind, None, text)
        }
        RunEvent::StepHeld { .. } => (
            "step_held",
            None,
            "ready, and starts at the end of the pause".to_owned(),
        ),
        RunEvent::SkipRequested { by, .. } if by.is_empty() => {
            ("skip_requested", None, "skipping the step".to_owned())
        }
        RunEvent::SkipRequested { by, .. } => (
            "skip_requested",
            None,
            format!("skipping the step for {by}"),
        ),
        RunEvent::TodoSet { .. } => ("todo_set", None, "more work is scheduled".to_owned()),
        RunEvent::TodoDone { .. } => ("todo_done", None, "the scheduled work is done".to_owned()),
        RunEvent::CancelRequested { reason, .. } if reason.is_empty() => {
            ("cancel_requested", None, "cancelling the run".to_owned())
        }
        RunEvent::CancelRequested { reason, .. } => (
            "cancel_requested",
            None,
            format!("cancelling the run: {reason}"),
        ),
        RunEvent::Observed { reads, .. } => ("observed", None, observed(reads.as_deref())),
        RunEvent::ResultsOutdated { steps } => {
            let reasons = Vec::from_iter(steps.iter().map(|it| it.1.as_str()));
            let text = format!("the retry repeats {} outdated step(s)", steps.len());
            (
                "results_outdated",
                None,
                [&[text.as_str()], &reasons[..]].concat().join("; "),
            )
        }
        RunEvent::CancelForced { .. } => (
            "cancel_forced",
            None,
            "the cancellation also stops cleanup steps".to_owned(),
        ),
        RunEvent::FlowEnded { error: None } => (
            "flow_ended",
            None,
            "all steps have ended; stopping attempts that are not needed".to_owned(),
        ),
        RunEvent::FlowEnded { error: Some(error) } => (
            "flow_ended",
            None,
            format!("{error}; stopping attempts that are not needed"),
        ),
        RunEvent::Retried { only, .. } => (
            "retried",
            None,
            match only.as_ref().map(|only| only.selection.iterations.len()) {
                Some(1) => "the run retries 1 iteration of a loop".to_owned(),
                Some(count) => format!("the run retries {count} iterations of a loop"),
                None => "the run continues after a retry".to_owned(),
            },
        ),
        RunEvent::RunEnded {
            state, error: None, ..
        } => ("run_ended", None, format!("the run {}", state.name())),
        RunEvent::RunEnded {
            state,
            error: Some(error),
            ..
        } => (
            "run_ended",
            None,
            format!("the run {}: {error}", state.name()),
        ),
    }
}

/// Describes whether a failure uses one of the step's retries.
fn retry_cost(failure: &Failure) -> &'static str {
    match failure.class {
        FailureClass::Step if failure.is_free() => "uses no retry",
        FailureClass::Step => "uses a retry",
        FailureClass::Infrastructure => "infrastructure failure, uses no retry",
        FailureClass::Timeout => "timeout",
        FailureClass::OutOfMemory => "out of memory, uses no retry",
    }
}

/// Encodes a position in the list of runs.
pub(super) fn cursor(at: Timestamp, run: &meson_core::ids::RunId) -> String {
    format!("{}-{run}", at.0)
}

/// Decodes a position in the list of runs.
pub(super) fn read_cursor(text: &str) -> Option<(Timestamp, meson_core::ids::RunId)> {
    let (at, run) = text.split_once('-')?;
    Some((Timestamp(at.parse().ok()?), run.parse().ok()?))
}

/// Returns the kind and the text of a change in a dynamic workflow.
fn of_dynamic(change: &Change) -> (&'static str, String) {
    match change {
        Change::CalleeAdded { .. } => (
            "definition_extended",
            "has extended the definition".to_owned(),
        ),
        Change::Appended(Entry::Defined { steps, .. }) => {
            ("steps_added", format!("has added {}", steps.join(", ")))
        }
        Change::Appended(Entry::Started(call)) => {
            ("call_started", format!("makes a call{}", call.place))
        }
        Change::Appended(Entry::Ended {
            has_succeeded: true,
            ..
        }) => ("call_ended", "gets the result of a call".to_owned()),
        Change::Appended(Entry::Ended { .. }) => {
            ("call_ended", "gets the failure of a call".to_owned())
        }
        Change::Appended(Entry::Retried { .. }) => {
            ("calls_retried", "makes its calls again".to_owned())
        }
        Change::Appended(Entry::Cancelled) => {
            ("unwinding", "runs once more to clean up".to_owned())
        }
        Change::Appended(Entry::Turn(turn)) => match turn.cancelled.len() {
            0 => (
                "turn_recorded",
                "records the order of its results and timers".to_owned(),
            ),
            count => ("calls_cancelled", format!("cancels {count} call(s)")),
        },
        Change::Warned(text) => ("warned", format!("warns: {text}")),
        Change::Suspension(it) if it.is_over => ("suspension_ended", "can continue".to_owned()),
        Change::Suspension(_) => (
            "suspension_requested",
            "waits for a call or a timer, and ends its process".to_owned(),
        ),
        Change::Raised { .. } => ("exception_raised", "has raised an exception".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_can_be_decoded() {
        let run = "recs-2-k3x9".parse().unwrap();
        assert_eq!(
            read_cursor(&cursor(Timestamp(17), &run)),
            Some((Timestamp(17), run))
        );
        assert_eq!(read_cursor("x"), None);
    }
}
