//! Decides what an input changes in a run.
//!
//! ```text
//!   input ──► attempt or control ──► queue of tasks: enter a node, continue its parent
//!                                      └──► flow, graph, for_each, repeat, step ──► events
//! ```
//!
//! One input can end and start a long chain of nodes. A transition has a queue of [`Task`]s for
//! this, so nothing recurses. Each event is applied to an overlay of the records at once, so the
//! next task sees it.

mod abandon;
mod attempt;
mod backoff;
mod calls;
mod cleanup;
mod control;
mod data_wait;
mod flow;
mod for_each;
mod graph;
mod items;
mod observed;
mod outputs;
mod passing;
mod pause;
mod repeat;
mod rungs;
mod search;
mod sizing;
mod step;
mod takeover;
mod training;

use std::collections::VecDeque;

use super::apply::apply;
use super::backlog::Pace;
use super::event::RunEvent;
use super::input::Input;
use super::limits;
use super::plan::Plan;
use super::record::{FlowEnd, GroupRecord, RunState, StepRecord};
use super::records::{RecordOverlay, Records};
use super::state::{self, State};
use crate::ids::{Attempt, Instance, IterPath};
use crate::units::Timestamp;

pub use abandon::abandon;
pub use backoff::back_off;

/// Why an input is rejected. Nothing changes then, and there is nothing to commit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    #[error("unknown run")]
    NoRun,
    #[error("cannot cancel the run: it {}", ended(*state))]
    Ended { state: RunState },
    #[error("cannot retry the run: it is still running; wait for its end, or cancel it first")]
    StillRunning,
    #[error("cannot retry the run: all steps succeeded; use --from STEP to run a part again")]
    NothingToRetry,
    #[error("cannot retry from node {node}: it is not a step of this workflow")]
    NoSuchStep { node: u32 },
    #[error("cannot retry the iterations: they do not belong to a loop of this workflow")]
    NoSuchIterations,
    #[error(
        "cannot retry some iterations from a step: this run has {} such retries; retry them without --from",
        limits::PARTIAL_RETRIES
    )]
    TooManyPartialRetries,
    #[error(
        "cannot retry some iterations of a dynamic workflow; retry the whole run, which keeps the results of its calls"
    )]
    IsDynamic,
    #[error("{reason}")]
    Call { reason: String },
    #[error("it {}", ended(*state))]
    Over { state: RunState },
    #[error("step {step} has already succeeded")]
    HasSucceeded { step: String },
    #[error(
        "step {step} is running; pause the run to start nothing after the step, and wait for its end"
    )]
    IsRunning { step: String },
    #[error("step {step} runs once for each iteration of a loop; add the number of the iteration")]
    NeedsIteration { step: String },
    #[error("step {step} has no iteration {:?}", path.to_string())]
    NoSuchIteration { step: String, path: IterPath },
    #[error("unknown attempt {} of node {}, iteration {:?}", attempt.0, instance.node.0, instance.path.to_string())]
    Unknown {
        instance: Instance,
        attempt: Attempt,
    },
}

fn ended(state: RunState) -> &'static str {
    match state {
        RunState::Running => "is ending",
        RunState::Succeeded => "has already succeeded",
        RunState::Failed => "has already failed",
        RunState::Cancelled => "is already cancelled",
    }
}

/// The result of a node.
type NodeResult = Result<(), Box<str>>;

/// A task in the queue of a transition.
#[derive(Debug)]
enum Task {
    /// Enter this node.
    Enter(Instance),
    /// This node ended: continue its parent.
    Ended(Instance, NodeResult),
}

/// A transition that is being built.
struct Transition<'a> {
    plan: &'a Plan,
    pace: &'a Pace,
    records: RecordOverlay<'a>,
    events: Vec<RunEvent>,
    queue: VecDeque<Task>,
    now: Timestamp,
    /// Number of iterations that may still be started.
    starts: u32,
    /// Size of list values that may still be stored, in bytes.
    list_bytes: usize,
    /// Number of iterations that may still be checked.
    checks: u32,
}

/// Returns the events that follow from an input. Deterministic. It does not change `records`.
pub fn decide(
    plan: &Plan,
    records: &dyn Records,
    input: &Input,
    now: Timestamp,
) -> Result<Vec<RunEvent>, Rejected> {
    decide_at_pace(plan, records, input, now, &Pace::new(limits::STARTS))
}

/// Like [`decide`], but [`Input::Continue`] passes over the loops that `pace` holds.
pub fn decide_at_pace(
    plan: &Plan,
    records: &dyn Records,
    input: &Input,
    now: Timestamp,
    pace: &Pace,
) -> Result<Vec<RunEvent>, Rejected> {
    let mut transition = Transition {
        plan,
        pace,
        records: RecordOverlay::new(records),
        events: Vec::new(),
        queue: VecDeque::new(),
        now,
        starts: pace.starts,
        list_bytes: limits::LISTED_BYTES,
        checks: limits::CHECKS,
    };
    transition.input(input)?;
    Ok(transition.events)
}

impl Transition<'_> {
    fn input(&mut self, input: &Input) -> Result<(), Rejected> {
        let status = state::status(&self.records)
            .ok_or(Rejected::NoRun)?
            .into_owned();
        match input {
            Input::Start => self.start(&status),
            Input::Continue if status.started_at.is_none() => self.start(&status),
            Input::Continue => self.proceed(&status),
            Input::Cancel { reason } => self.cancel(&status, reason)?,
            Input::ForceCancel { reason } => self.force_cancel(&status, reason)?,
            Input::Retry {
                from,
                after,
                reuse,
                judged,
            } => self.retry(&status, *from, *after, reuse, judged)?,
            Input::Doubted { instance, reason } => {
                self.check(instance, Attempt(0))?;
                self.doubted(instance, reason);
            }
            Input::Noted { instance, note } => {
                self.check(instance, Attempt(0))?;
                self.note(instance, note);
            }
            Input::RetryIterations {
                selection,
                from,
                after,
            } => self.retry_iterations(&status, selection, *from, *after)?,
            Input::Pause { by, note } => self.pause(&status, by, note)?,
            Input::Resume { by, since } => self.resume(&status, by, *since),
            Input::Skip { node, path, by } => self.skip(&status, *node, path.as_ref(), by)?,
            Input::ArtifactsLookedUp {
                instance,
                found,
                reuse,
                reads,
            } => {
                self.check(instance, Attempt(0))?;
                if found.is_some() && self.is_looking(instance) {
                    self.observe(instance, reads.as_deref());
                }
                self.artifacts_looked_up(instance, found.as_ref(), reuse.as_ref());
            }
            Input::TakenOver { instance, taken } => {
                self.check(instance, Attempt(0))?;
                self.taken_over(instance, taken);
            }
            Input::Requested { instance, attempt }
            | Input::Returned { instance, attempt }
            | Input::PoolChanged {
                instance, attempt, ..
            }
            | Input::Launching {
                instance, attempt, ..
            }
            | Input::Running {
                instance, attempt, ..
            }
            | Input::Unreachable {
                instance, attempt, ..
            } => self.attempt_moved(instance, *attempt, input)?,
            Input::FilesLeft {
                instance,
                attempt,
                folder,
            } => {
                self.check(instance, *attempt)?;
                self.files_left(instance, *attempt, folder);
            }
            Input::ReportWritten { instance, attempt } => {
                self.check(instance, *attempt)?;
                self.report_written(instance, *attempt);
            }
            Input::Saved {
                instance,
                attempt,
                rank,
                folder,
                score,
                logged,
                reads,
            } => {
                self.check(instance, *attempt)?;
                if let Some(reads) = reads.as_deref().filter(|_| *rank == 0) {
                    self.observe_checkpoint(instance, *attempt, reads);
                }
                self.saved(
                    instance,
                    *attempt,
                    *rank,
                    folder.as_ref(),
                    *score,
                    logged.as_deref(),
                );
            }
            Input::Ended {
                instance,
                attempt,
                outcome,
                usage,
                reads,
            } => self.attempt_ended(
                instance,
                *attempt,
                outcome,
                usage.as_ref(),
                reads.as_deref(),
            )?,
            Input::Dynamic {
                instance,
                attempt,
                request,
            } => self.request(instance, *attempt, request)?,
            Input::Timer { instance, attempt } => {
                self.check(instance, *attempt)?;
                self.timer(instance, *attempt);
            }
        }
        self.run_queue();
        self.clean_up_idle_loops();
        self.unwind();
        self.end_run_if_done();
        Ok(())
    }

    /// Rejects an instance that is not a step of the definition.
    fn check(&self, instance: &Instance, attempt: Attempt) -> Result<(), Rejected> {
        if self.plan.fits(instance) && self.plan.step(instance.node).is_some() {
            Ok(())
        } else {
            Err(Rejected::Unknown {
                instance: instance.clone(),
                attempt,
            })
        }
    }

    fn run_queue(&mut self) {
        while let Some(task) = self.queue.pop_front() {
            match task {
                Task::Enter(instance) => self.enter(instance),
                Task::Ended(instance, end) => self.ended(&instance, end),
            }
        }
    }

    fn emit(&mut self, event: RunEvent) {
        debug_assert_eq!(
            super::invariants::broken_by(&self.records, &event),
            None,
            "{event:?}"
        );
        apply(&mut self.records, &event);
        self.events.push(event);
    }

    fn state(&self) -> State<'_> {
        State::new(self.plan, &self.records)
    }

    fn step_record(&self, instance: &Instance) -> Option<StepRecord> {
        state::step_record(&self.records, instance).map(std::borrow::Cow::into_owned)
    }

    fn group_record(&self, instance: &Instance) -> Option<GroupRecord> {
        self.state()
            .current_group(instance)
            .map(std::borrow::Cow::into_owned)
    }

    /// Ends the run if no step is active and the flow has ended or was cancelled.
    fn end_run_if_done(&mut self) {
        let status = match state::status(&self.records) {
            Some(status) if status.state == RunState::Running && status.live == 0 => {
                status.into_owned()
            }
            _ => return,
        };
        let (state, error) = match (status.cancelling, status.flow) {
            (Some(reason), _) => (RunState::Cancelled, Some(reason)),
            (None, Some(FlowEnd::Succeeded)) => (RunState::Succeeded, None),
            (None, Some(FlowEnd::Failed(error))) => (RunState::Failed, Some(error)),
            (None, None) => return,
        };
        self.emit(RunEvent::RunEnded {
            state,
            error,
            at: self.now,
        });
    }
}

/// Returns at most `bytes` bytes of `text`, without splitting a character.
fn truncate(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}
