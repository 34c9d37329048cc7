//! The messages for guardians and the actors of runs.
//!
//! A step reports to its run, and can start another run. With these traits, it imports none of the actors above it.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::{MailboxError, Message};
use futures::future::BoxFuture;
use meson_actors::{Recipient, Supervisor};
use meson_consensus::Term;
use meson_core::ids::{Attempt, Instance, NodeId, RunId};
use meson_core::run::backlog::Backlog;
use meson_core::run::judge::{Sights, Site};
use meson_core::run::{AttemptPlacement, Failure, Input, LaunchSpec, SelectError};
use meson_core::units::Timestamp;

pub(super) type GuardianRef = Arc<dyn GuardianMailbox>;
pub(super) type RunRef = Arc<dyn RunMailbox>;

pub(super) trait GuardianMailbox:
    Any + Recipient<EnsureActor> + Recipient<ActorMissing> + Recipient<StuckCleared>
{
}

pub(super) trait RunMailbox:
    Any
    + Recipient<Report>
    + Recipient<RetrySelected>
    + Recipient<Look>
    + Recipient<RunCreated>
    + Recipient<StopAttempt>
    + Recipient<GetSteps>
{
}

pub(super) type Reply<T> = BoxFuture<'static, Result<T, MailboxError>>;

/// The actor that has started an attempt. These messages bypass its bounded mailbox, and never reach its successor.
pub(super) trait ParentRun: Send + Sync {
    fn report(&self, input: Input) -> Reply<Result<(), ReportError>>;
    fn describe(&self, ask: DescribeAttempt) -> Reply<Option<AttemptDetails>>;
}

/// Returns the actor of a run and starts it if necessary. `None`: this coordinator does not lead the
/// shard, the run is stuck, or there is no room.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Option<RunRef>")]
pub(super) struct EnsureActor(pub(super) RunId);

/// A run may be active and have no actor.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub(super) struct ActorMissing {
    pub(super) term: Term,
    pub(super) run: RunId,
}

/// A run is no longer stuck: it was resumed or has ended.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub(super) struct StuckCleared {
    pub(super) run: RunId,
    /// Whether to start the run's actor.
    pub(super) start: bool,
}

/// An input for the run. The reply is sent when the resulting events are committed.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), ReportError>")]
pub(super) struct Report {
    pub(super) input: Input,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ReportError {
    /// The actor stops. The events may have been committed nevertheless.
    #[error("the run's actor stopped; the change may or may not be committed")]
    NotCommitted,
    /// The input does not fit the state of the run. Nothing was changed.
    #[error("{0}")]
    Rejected(String),
}

/// Stops an attempt that the run no longer waits for.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub(super) struct StopAttempt {
    pub(super) instance: Instance,
    pub(super) attempt: Attempt,
    /// Where it was launched.
    pub(super) place: Box<AttemptPlacement>,
}

/// Reports that a run with this id was created at this time. The actor of a deleted run then makes room for a new one.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "()")]
pub(super) struct RunCreated(pub(super) Timestamp);

/// Asks for the supervisor of the run's attempts.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "Supervisor")]
pub(super) struct GetSteps;

/// Repeats the iterations of a loop for which a condition is true. The reply is sent when the retry is
/// committed. It has the number of iterations, or why none were selected.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<Result<u32, SelectError>, ReportError>")]
pub(super) struct RetrySelected {
    /// See [`Input::RetryIterations`].
    pub(super) from: Option<NodeId>,
    pub(super) condition: String,
    pub(super) after: u32,
}

/// A retry or a dry run waits this long for the check of outside files. Clients wait 30 seconds for an answer.
pub(super) const CHECK_OF_REQUEST: Duration = Duration::from_secs(20);

/// Asks for the state of outside paths, for a dry run.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Result<BTreeMap<Site, Sights>, ReportError>")]
pub(super) struct Look(pub(super) BTreeMap<Site, BTreeSet<String>>);

/// Asks for the details of an attempt. The reply is `None` if the attempt is not live.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Option<AttemptDetails>")]
pub(super) struct DescribeAttempt {
    /// Whether the description needs the inputs and loop variables.
    pub(super) with_values: bool,
    pub(super) instance: Instance,
    pub(super) attempt: Attempt,
}

/// Details of a live attempt, from its run.
pub(super) struct AttemptDetails {
    /// The committed pool and agents.
    pub(super) place: Option<Box<AttemptPlacement>>,
    /// The evaluated definition of the step, or why it cannot be evaluated.
    pub(super) spec: Result<Box<LaunchSpec>, Failure>,
    /// When the run has reached the step.
    pub(super) entered_at: Timestamp,
    /// Digest of the run's bundle.
    pub(super) bundle: Option<String>,
    /// Whether the cancellation of the run also stops cleanup steps.
    pub(super) is_forced: bool,
    pub(super) lineage: Lineage,
    /// The time of the run, which its child run inherits.
    pub(super) time: meson_core::run_time::RunTime,
    /// Whether steps run even if their artifacts exist.
    pub(super) force: bool,
    /// The run that the child run continues, and the code of its steps.
    pub(super) from: Option<Box<meson_core::run::Origin>>,
    pub(super) code: meson_core::run::RunCode,
    /// A part of the id of the child run, if the step runs a workflow.
    pub(super) date_of_children: Option<Timestamp>,
    /// Whether the step calls a workflow that was submitted with this one.
    pub(super) shares_code: bool,
    /// See [`Shape::follows_pause`](meson_core::matching::Shape::follows_pause).
    pub(super) follows_pause: bool,
    pub(super) backlog: Option<Backlog>,
    /// Whether the attempt has to stop.
    pub(super) kill: bool,
}

/// What the run of a called workflow needs to know about its caller.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lineage {
    /// See [`RunHeader::depth`](meson_core::run::RunHeader::depth).
    pub(super) depth: Option<u32>,
    pub(super) retries: u32,
    /// See [`meson_core::run::continues_since`].
    pub(super) continues_since: Option<u32>,
    /// Whether the attempt has started or retried its child run.
    pub(super) is_running: bool,
}
