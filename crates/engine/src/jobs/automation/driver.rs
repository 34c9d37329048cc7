//! Decides about one input after the other, and commits the decisions in batches.
//!
//! No other task writes these entries, so decisions do not conflict. If a commit fails, the driver drops everything
//! that it has in memory, and begins again like a new leader.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::BoxFuture;
use meson_consensus::Shard;
use meson_core::automation::news::News;
use meson_core::automation::{
    self, Answer, Changes, Decision, Input, Kind, Question, State, Subject, Timing,
};
use meson_core::units::Timestamp;
use tokio::sync::mpsc::Receiver;
use tokio::task::{JoinError, JoinSet};
use tracing::warn;

use super::agenda::Agenda;
use super::store::Snapshot;
use crate::actors::{ActorLeader, ActorNode};
use crate::foundation::error::{EngineError, Overload};
use crate::machine::{Change, Reader};
use crate::routing::inbox::{Caller, Request};

/// Pause after an error.
const RETRY: Duration = Duration::from_secs(1);
/// Time between two warnings about refused runs.
const WARN_EVERY: meson_core::units::Duration = meson_core::units::Duration::from_secs(60);
/// Longest sleep. The clock may run up to 10 % faster or slower than tokio's time.
const MAX_SLEEP: Duration = Duration::from_secs(60);
/// Inputs from each source that wait for a batch. So no source delays the others for long.
const INPUTS: usize = 128;
/// A batch with more bytes takes no further input.
const BATCH_BYTES: usize = 256 << 10;
/// Maximum size of one decision. With the rest of its batch, it fits into a command.
const DECISION_BYTES: usize = 3 << 20;

pub(super) type Answering = BoxFuture<'static, Result<Answer, EngineError>>;
type Answered = Result<(Subject, Result<Answer, EngineError>), JoinError>;
type Ask = fn(ActorLeader, Subject, Question) -> Answering;

/// What waits for a decision.
enum Origin {
    Caller(Caller),
    Subject(Subject),
}

/// Runs until the engine shuts down.
pub(super) async fn run(node: ActorNode, shard: Shard, ask: Ask) {
    let lead = |leader: ActorLeader| async move {
        let mut inbox = leader.node.inboxes().receive(leader.shard.id()).await;
        leader.node.refusals().clear(leader.shard.id());
        let Err(error) = Driver::new(&leader, ask).lead(&mut inbox).await;
        warn!(shard = %leader.shard.id(), %error, "cannot run schedules, triggers and limits, trying again");
        // The failed command may still be committed. After a later one, its result is known.
        while leader
            .write(Vec::new())
            .await
            .is_err_and(|it| it.is_transient())
        {
            tokio::time::sleep(RETRY).await;
        }
        tokio::time::sleep(RETRY).await;
    };
    node.while_leading(&shard, |it| lead(node.clone().lead(it)))
        .await;
}

struct Driver<'l> {
    leader: &'l ActorLeader,
    ask: Ask,
    ready: VecDeque<(Origin, Input)>,
    agenda: Agenda,
    /// The number of shards whose news the triggers follow.
    shards: u16,
    /// When a refusal was last logged.
    warned_at: Option<Timestamp>,
    questions: JoinSet<(Subject, Result<Answer, EngineError>)>,
}

#[derive(Default)]
struct Batch {
    changes: Changes,
    news: Vec<News>,
    /// Without their changes and news.
    decisions: Vec<(Origin, Result<Decision, EngineError>)>,
}

impl<'l> Driver<'l> {
    fn new(leader: &'l ActorLeader, ask: Ask) -> Self {
        Self {
            leader,
            ask,
            ready: VecDeque::new(),
            agenda: Agenda::default(),
            shards: leader.node.topology().layout.founding_shards(),
            warned_at: None,
            questions: JoinSet::new(),
        }
    }

    async fn lead(mut self, inbox: &mut Receiver<Request>) -> Result<!, EngineError> {
        let reader = self.leader.read().await?;
        for (kind, table) in Kind::TABLES {
            for name in reader.entry_names(table).await? {
                self.agenda.set(kind.named(&name), Timestamp(0));
            }
        }
        drop(reader);
        loop {
            while self.ready.is_empty() {
                self.gather(inbox).await;
            }
            let reader = Reader::local(&self.leader.shard).await?;
            let batch = self.decide(&reader);
            let committed = self
                .commit(reader, batch.changes, &batch.news, &batch.decisions)
                .await;
            for (origin, decision) in batch.decisions {
                self.carry_out(origin, committed.clone().and(decision));
            }
            committed?;
            tokio::task::yield_now().await;
        }
    }

    /// Waits for a request, an answer or a timer, and takes all others that are there.
    async fn gather(&mut self, inbox: &mut Receiver<Request>) {
        let node = &self.leader.node;
        let topology = node.topology();
        let shards = topology.layout.shards();
        for added in std::mem::replace(&mut self.shards, shards)..shards {
            self.agenda
                .set(Kind::News.named(&added.to_string()), Timestamp(0));
        }
        let next = self.agenda.next().map(|at| at.since(node.now()).to_std());
        let sleep = next.unwrap_or(MAX_SLEEP).min(MAX_SLEEP);
        if !sleep.is_zero() {
            tokio::select! {
                biased;
                Some(request) = inbox.recv() => self.receive(request),
                Some(answered) = self.questions.join_next() => self.answered(answered),
                () = node.topology_changes(&topology, |it| it.layout.shards()) => {}
                () = tokio::time::sleep(sleep) => {}
            }
        }
        for _ in 0..INPUTS {
            let (request, answered) = (inbox.try_recv().ok(), self.questions.try_join_next());
            let is_last = request.is_none() && answered.is_none();
            request.into_iter().for_each(|it| self.receive(it));
            answered.into_iter().for_each(|it| self.answered(it));
            match self.agenda.take(node.now()) {
                Some(due) => self
                    .ready
                    .push_back((Origin::Subject(due.clone()), Input::Wake(due))),
                None if is_last => break,
                None => {}
            }
        }
    }

    fn receive(&mut self, request: Request) {
        match request {
            Request::Wake(subject) => self.agenda.set(subject, Timestamp(0)),
            Request::Decide(term, input, caller) if term == self.leader.term => {
                self.ready.push_back((Origin::Caller(caller), *input));
            }
            Request::Decide(..) => {}
        }
    }

    fn answered(&mut self, answered: Answered) {
        match answered {
            Ok((subject, Ok(answer))) => {
                let input = Input::Answer(subject.clone(), answer);
                self.ready.push_back((Origin::Subject(subject), input));
            }
            Ok((subject, Err(error))) => self.carry_out(Origin::Subject(subject), Err(error)),
            // The runtime shuts down.
            Err(error) if error.is_cancelled() => {}
            // The task of this driver is restarted.
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    fn decide(&mut self, reader: &Reader) -> Batch {
        let node = &self.leader.node;
        let definitions = node.definitions();
        let millis = |time: Duration| {
            meson_core::units::Duration(time.as_millis().try_into().unwrap_or(u64::MAX))
        };
        let (mut batch, mut total) = (Batch::default(), 0);
        while total < BATCH_BYTES
            && let Some((origin, input)) = self.ready.pop_front()
        {
            let state = State {
                store: &Snapshot {
                    reader,
                    definitions,
                },
                pending: &batch.changes,
                now: node.now(),
                shards: self.shards,
                timing: Timing {
                    check_holders: millis(node.timing().check_holders),
                    notify_retry: millis(node.timing().notify_retry),
                },
            };
            let decided = automation::decide(&state, input).map_err(EngineError::from);
            let decided = decided.and_then(|mut decision| {
                total += size(&decision.changes)?;
                batch.changes.extend(std::mem::take(&mut decision.changes));
                batch.news.append(&mut decision.news);
                Ok(decision)
            });
            batch.decisions.push((origin, decided));
        }
        batch
    }

    async fn commit(
        &self,
        reader: Reader,
        changes: Changes,
        news: &[News],
        decisions: &[(Origin, Result<Decision, EngineError>)],
    ) -> Result<(), EngineError> {
        let change = |(key, value): (String, Option<Vec<u8>>)| {
            let revision = reader.encoded_entry(&key)?.map_or(0, |it| it.revision);
            let value = value.map(Into::into);
            Ok(Change {
                key,
                revision,
                value,
            })
        };
        let changes = changes
            .into_iter()
            .map(change)
            .chain(news.iter().map(Change::announce));
        let changes: Vec<Change> = changes.collect::<Result<_, EngineError>>()?;
        drop(reader);
        if changes.is_empty() {
            // A deposed leader must not reply from its old state.
            if decisions.iter().any(|it| matches!(it.0, Origin::Caller(_))) {
                self.leader.read().await?;
            }
        } else if !self.leader.write(changes).await? {
            return Err(EngineError::Unavailable {
                action: "commit a decision",
                reason: "its entries have changed in the meantime".to_owned(),
            });
        }
        Ok(())
    }

    fn note_refusal(&self, subject: &Subject, reason: Option<String>) {
        let entry = match subject.kind {
            Kind::Outbox => subject.name.clone(),
            Kind::Backfill => format!("{}/", subject.name),
            Kind::Schedule => format!("{}/", subject.name),
            _ => return,
        };
        let refusals = self.leader.node.refusals();
        refusals.set(self.leader.shard.id(), &entry, reason);
    }

    fn carry_out(&mut self, origin: Origin, mut decision: Result<Decision, EngineError>) {
        for (subject, at) in decision.iter_mut().flat_map(|it| it.timers.drain(..)) {
            self.agenda.set(subject, at);
        }
        match (origin, decision) {
            // The caller may have stopped waiting.
            (Origin::Caller(caller), decision) => drop(caller.send(decision.map(|it| it.reply))),
            (
                Origin::Subject(subject),
                Ok(Decision {
                    question: Some(question),
                    ..
                }),
            ) => {
                let answer = (self.ask)(self.leader.clone(), subject.clone(), question);
                self.questions.spawn(async move { (subject, answer.await) });
            }
            (Origin::Subject(subject), Ok(_)) => {
                self.note_refusal(&subject, None);
                self.agenda.release(subject);
            }
            (Origin::Subject(subject), Err(error)) => {
                let room = error.overload().map_or("", |_| " for room");
                self.note_refusal(&subject, Some(format!("a run waits{room}: {error}")));
                let now = self.leader.node.now();
                if error.overload().is_none() {
                    warn!(kind = ?subject.kind, entry = subject.name, %error, "automation failed, trying again");
                } else if self.warned_at.is_none_or(|at| now.since(at) >= WARN_EVERY) {
                    self.warned_at = Some(now);
                    warn!(entry = subject.name, %error, "runs of schedules and triggers wait for room");
                }
                let seconds = error
                    .overload()
                    .map_or(RETRY.as_secs(), Overload::retry_after);
                let pause = meson_core::units::Duration::from_secs(seconds);
                self.agenda.set(subject.clone(), now.after(pause));
                self.agenda.release(subject);
            }
        }
    }
}

/// Returns the bytes of a decision. Fails if it cannot be committed, so that the others in its batch can.
fn size(changes: &Changes) -> Result<usize, EngineError> {
    let sizes = changes
        .iter()
        .map(|(key, value)| 64 + key.len() + value.as_ref().map_or(0, Vec::len));
    match sizes.sum() {
        bytes @ ..=DECISION_BYTES => Ok(bytes),
        bytes => Err(EngineError::TooLarge {
            what: "a change of a workflow",
            bytes,
            limit: DECISION_BYTES,
            remedy: "move long texts into files of the bundle",
        }),
    }
}
