//! Everything that a cluster does by itself, as one state machine for each shard.
//!
//! ```text
//!   request, timer or answer ──► decide(state, input) ──► changed entries, news, timers, a question, a reply
//!             ▲                                                                   │
//!             └──────── the engine commits them, waits, and asks other shards ◄───┘
//! ```
//!
//! | folder | state | does |
//! |---|---|---|
//! | [`workflows`] | registered workflows and their versions | deploys, pauses and deletes |
//! | [`schedules`] | the progress of a schedule, and skipped times | starts runs at their times |
//! | [`backfills`] | the [`days`] that a request has selected | starts runs for past times |
//! | [`triggers`] | subscriptions, positions in the [`news`], and causes | starts runs for events |
//! | [`signals`] | the signals of each name | stores them, and deletes old ones |
//! | [`limits`] | holders and queue | gives slots in order |
//! | [`notifications`] | watched runs, and undelivered notifications | announces each event once |
//! | [`outbox`] | runs to start | keeps them until their shards have committed them |
//!
//! # Nothing depends on memory
//!
//! Timers and questions are not stored. Each belongs to a [`Subject`], which is a stored entry. A new leader wakes
//! all subjects, and each of them asks its question or sets its timer again. So a question must be safe to repeat, and
//! its answer may arrive after the entry has changed.

pub mod backfills;
pub mod days;
pub mod limits;
pub mod news;
pub mod notifications;
pub mod outbox;
pub mod schedules;
pub mod signals;
mod state;
pub mod triggers;
mod vocabulary;
pub mod workflows;

use self::state::Draft;
pub use self::state::{Changes, Entry, RunFacts, State, Store, Timing};
pub use self::vocabulary::{Answer, Decision, Error, Input, Kind, Question, Reply, Subject};

/// The tables of registered workflows, with their schedules and triggers.
///
/// They must agree with each other, but may be older than the rest of a restored cluster: a repeated start gives no second run.
pub const WORKFLOW_TABLES: [&str; 11] = [
    backfills::TABLES[0],
    backfills::TABLES[1],
    schedules::Skipped::TABLE,
    workflows::CodeEntry::TABLE,
    workflows::WorkflowEntry::TABLE,
    workflows::VersionEntry::TABLE,
    workflows::DefinitionEntry::TABLE,
    triggers::Subscription::TABLE,
    triggers::Position::TABLE,
    triggers::Cause::TABLE,
    outbox::Starts::TABLE,
];

/// Decides about one input. An error changes nothing.
pub fn decide(state: &State<'_>, input: Input) -> Result<Decision, Error> {
    let mut draft = Draft::new(state);
    let d = &mut draft;
    let reply = match input {
        Input::Wake(subject) => wake(d, &subject).map(|()| Reply::Done),
        Input::Answer(subject, found) => answer(d, subject, found).map(|()| Reply::Done),
        Input::Workflow(name, request) => workflows::decide(d, &name, request),
        Input::Signal(name, signal) => signals::send(d, &name, signal).map(Reply::Signal),
        Input::NewestSignal => signals::newest(d).map(Reply::Signal),
        Input::Limit(name, change) => limits::change(d, &name, change).map(Reply::HasSlots),
        Input::Run(run, request) => notifications::decide(d, &run, request).map(|()| Reply::Done),
    }?;
    Ok(draft.finish(reply))
}

fn wake(d: &mut Draft<'_>, Subject { kind, name }: &Subject) -> Result<(), Error> {
    match kind {
        Kind::Schedule => schedules::advance(d, name, None),
        Kind::Backfill => backfills::advance(d, name, &Default::default()),
        Kind::News => triggers::follow(d, name),
        Kind::Cause => triggers::examine(d, name),
        Kind::Signals => signals::expire(d, name),
        Kind::Limit => limits::check(d, name),
        Kind::Watch => notifications::review(d, name, None),
        Kind::Delivery => notifications::deliver(d, name),
        Kind::Outbox => outbox::deliver(d, name),
    }
}

fn answer(d: &mut Draft<'_>, subject: Subject, answer: Answer) -> Result<(), Error> {
    let name = &subject.name;
    match answer {
        Answer::ActiveRuns(active) => schedules::advance(d, name, Some(&active)),
        Answer::EndedRuns(ended) => backfills::advance(d, name, &ended),
        Answer::News(shard, page) => triggers::receive(d, shard, page),
        Answer::Event(facts) => triggers::conclude(d, name, *facts),
        Answer::GoneHolders(gone) => limits::release(d, name, gone),
        Answer::PreviousEnd(end) => notifications::review(d, name, Some(end)),
        Answer::Notified(result) => notifications::delivered(d, name, result),
        Answer::Started(receipt, problem) => {
            schedules::delivered(d, &subject)?;
            outbox::delivered(d, subject, receipt, problem)
        }
    }
}
