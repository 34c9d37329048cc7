//! What goes into a decision, and what comes out.

use std::collections::{BTreeMap, BTreeSet};

use super::backfills::Backfill;
use super::days::Turn;
use super::limits::{Limit, LimitChange};
use super::news::{News, NewsPage};
use super::notifications::{self, Delivery, PreviousEnd, WatchedRun};
use super::outbox::{Receipt, Starts};
use super::signals::{Signal, SignalList};
use super::state::{Changes, Entry};
use super::triggers::{Cause, EventFacts, Position};
use super::workflows::{self, DeployedVersion, WorkflowEntry};
use crate::ids::RunId;
use crate::owner::Owner;
use crate::run::codec::CodecError;
use crate::units::Timestamp;

/// An entry that has work to do by itself. It has at most one timer and one open question. The timer waits for the
/// answer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub kind: Kind,
    /// The name of the entry.
    pub name: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Schedule,
    Backfill,
    /// The news of one shard, which the triggers of this shard follow.
    News,
    Cause,
    /// The signals with one name.
    Signals,
    Limit,
    Watch,
    Delivery,
    Outbox,
}

impl Kind {
    /// Each kind, with the table that lists its subjects.
    pub const TABLES: [(Self, &'static str); 9] = [
        (Self::Schedule, WorkflowEntry::TABLE),
        (Self::Backfill, Backfill::TABLE),
        (Self::News, Position::TABLE),
        (Self::Cause, Cause::TABLE),
        (Self::Signals, SignalList::TABLE),
        (Self::Limit, Limit::TABLE),
        (Self::Watch, WatchedRun::TABLE),
        (Self::Delivery, Delivery::TABLE),
        (Self::Outbox, Starts::TABLE),
    ];

    pub fn named(self, name: &str) -> Subject {
        Subject {
            kind: self,
            name: name.to_owned(),
        }
    }
}

#[derive(Debug, Clone)]
pub enum Input {
    /// The timer of a subject has ended, or the shard has a new leader. May come too early or twice.
    Wake(Subject),
    Answer(Subject, Answer),
    Workflow(String, workflows::Request),
    Signal(String, Signal),
    /// Asks for the number of the newest signal of this shard.
    NewestSignal,
    Limit(String, LimitChange),
    Run(RunId, notifications::Request),
}

/// A message to another shard or to the outside. The engine repeats it until it has the matching [`Answer`].
#[derive(Debug, Clone, PartialEq)]
pub enum Question {
    /// Are the runs of the workflow for these nominal times active?
    ActiveRuns(Vec<Timestamp>),
    /// Which runs of the workflow for these turns have ended? Waits if none has.
    EndedRuns(Vec<Turn>),
    /// Which news does a shard have after this number? Waits if there are none.
    News(u16, u64),
    /// What does a workflow of this owner need to know about an event?
    Event(Box<Cause>, Owner),
    /// Which of these holders of a limit have ended?
    GoneHolders(Vec<String>),
    /// How did the previous run of a workflow end, before this run ended at this time?
    PreviousEnd(String, RunId, Timestamp),
    /// Send this notification.
    Notify(Box<Delivery>),
    /// Start these runs.
    Start(Starts, Receipt),
}

#[derive(Debug, Clone)]
pub enum Answer {
    ActiveRuns(BTreeMap<Timestamp, bool>),
    EndedRuns(BTreeSet<Turn>),
    News(u16, NewsPage),
    Event(Box<EventFacts>),
    GoneHolders(Vec<String>),
    PreviousEnd(PreviousEnd),
    /// The error is the reason of the target.
    Notified(Result<(), String>),
    /// With the reason why a run cannot be started, if trying again would not help.
    Started(Receipt, Option<String>),
}

/// The result of an input. Timers, question and reply take effect after the commit of changes and news.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Decision {
    pub changes: Changes,
    pub news: Vec<News>,
    /// A subject keeps its earliest time.
    pub timers: Vec<(Subject, Timestamp)>,
    /// A question of the input's subject.
    pub question: Option<Question>,
    pub reply: Reply,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Reply {
    #[default]
    Done,
    Deployed(DeployedVersion),
    /// The number of the signal.
    Signal(u64),
    HasSlots(bool),
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Store(String),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("workflow {0} is not registered")]
    UnknownWorkflow(String),
    /// The request is invalid.
    #[error("cannot {action}: {reason}; {remedy}")]
    Refused {
        action: &'static str,
        reason: String,
        remedy: &'static str,
    },
}
