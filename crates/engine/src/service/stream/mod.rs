//! The event stream of a client: the changes of everything that it watches.
//!
//! ```text
//!   leader of a shard ──► Feed: one long poll per shard ──► stream of each client ──► HTTP
//!          ▲                                                      │
//!          └────── a client that has missed changes ◄─────────────┘
//! ```
//!
//! Nothing is queued for a client: a stream only has a position. A client that reads slowly gets the
//! newest state of each changed object. If the changes after its position are not known any more, it
//! gets [`StreamEvent::Reset`].
//!
//! * [`feed`]: follows the shards. [`position`]: the position of a client.

mod feed;
mod position;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use meson_consensus::Shard;
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
use meson_protocol::api::{RunSummary, StepEvent, WorkflowView};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use self::feed::Feed;
use self::feed::{Changed, Changes, PAUSE, Page, RETRY, ReadChanges};
use self::position::Position;
use super::Engine;
use super::lists::Coverage;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::routing::{Leader, ShardCall, shard_call};

/// Maximum number of workflows that a client can name.
const MAX_WORKFLOWS: usize = 1_000;
/// Maximum number of events of a run that are read at a time.
const EVENTS: usize = 500;

/// What a client wants to know.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watched {
    /// These runs, with the events of their steps.
    pub runs: BTreeSet<RunId>,
    /// These workflows, and all their runs.
    pub workflows: BTreeSet<String>,
    /// All workflows and runs.
    pub all: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum StreamEvent {
    /// A run was created, or has another state.
    Run(Box<RunSummary>),
    /// A new event in the history of a watched run.
    Step(Box<StepEvent>),
    /// A registered workflow has changed. `recent` is empty.
    Workflow(Box<WorkflowView>),
    /// The workflow with this name was deleted.
    WorkflowDeleted(String),
    /// Some changes are unknown. The client has to read everything that it shows again.
    Reset,
}

/// Some events of a stream.
#[derive(Debug, Clone, PartialEq)]
pub struct EventBatch {
    /// Empty if only the position has changed.
    pub events: Vec<StreamEvent>,
    /// Pass it to [`Engine::watch`] to continue after these events.
    pub position: String,
}

/// A part of a stream, from one shard or one run.
enum Part {
    Shard(usize, u64),
    Run(RunId, u64),
}

impl Engine {
    /// Returns a stream of changes from now on, or after the position of an earlier stream. The first
    /// batch has no events, but the position from which the stream begins. The stream does not end.
    ///
    /// Must be called in a tokio runtime.
    ///
    /// # Errors
    /// Nothing is watched, a watched run does not exist, the position is invalid, or no shard is
    /// available.
    #[boxed]
    pub async fn watch(
        &self,
        watched: Watched,
        after: Option<&str>,
    ) -> Result<BoxStream<'static, EventBatch>, EngineError> {
        check(&watched)?;
        let (node, topology) = (self.node.clone(), self.node.topology());
        // Must begin before the position is read. Otherwise changes could be missed.
        let feeds = Vec::from_iter(self.node.shards().iter().map(|it| self.feed.pages(it)));
        let mut start = match after {
            Some(text) => self.read_position(text)?,
            None => self.current_position().await?,
        };
        let mut runs = std::mem::take(&mut start.runs);
        for run in &watched.runs {
            let seq = match runs.remove(run) {
                Some(seq) => seq,
                None => {
                    let call = ReadLastEvent { run: run.clone() };
                    self.node.call(&ShardKey::run(run), call).await?
                }
            };
            start.runs.insert(run.clone(), seq);
        }
        let watched = Arc::new(watched);
        let mut sources: Vec<BoxStream<'static, (Part, Vec<StreamEvent>)>> = Vec::new();
        for (index, (shard, pages)) in self.node.shards().iter().zip(feeds).enumerate() {
            let Some(pages) = pages else {
                continue;
            };
            if !self.is_needed(&watched, shard) {
                continue;
            }
            let source = ShardSource {
                engine: self.clone(),
                shard: shard.clone(),
                index,
                watched: Arc::clone(&watched),
                position: start.shards.get(index).copied().unwrap_or_default(),
                is_behind: after.is_some(),
                pages,
            };
            sources.push(stream::unfold(source, ShardSource::next).boxed());
        }
        for (run, seq) in &start.runs {
            let source = StepSource {
                engine: self.clone(),
                run: run.clone(),
                seq: *seq,
                next_read: Instant::now(),
            };
            sources.push(stream::unfold(source, StepSource::next).boxed());
        }
        let first = EventBatch {
            events: Vec::new(),
            position: start.to_string(),
        };
        let mut position = start;
        let rest = stream::select_all(sources).map(move |(part, events)| {
            match part {
                Part::Shard(index, at) => position
                    .shards
                    .get_mut(index)
                    .into_iter()
                    .for_each(|it| *it = at),
                Part::Run(run, seq) => {
                    position.runs.insert(run, seq);
                }
            }
            EventBatch {
                events,
                position: position.to_string(),
            }
        });
        // The client connects again, and then follows the new shards too.
        let grown = async move {
            node.topology_changes(&topology, |it| it.layout.shards())
                .await
        };
        Ok(stream::once(async { first })
            .chain(rest.take_until(grown))
            .boxed())
    }

    /// Returns whether the shard can have changes for a client.
    fn is_needed(&self, watched: &Watched, shard: &Shard) -> bool {
        let has_run = |run: &RunId| self.node.shard_of(&ShardKey::run(run)) == shard.id();
        watched.all || !watched.workflows.is_empty() || watched.runs.iter().any(has_run)
    }

    fn read_position(&self, text: &str) -> Result<Position, EngineError> {
        let topology = self.node.topology();
        // The client may come from an earlier layout, or from a node that has seen the next one.
        let former = topology.layout.former(Timestamp(0)).map(|it| it.shards());
        let sizes = Vec::from_iter(
            former
                .chain([topology.layout.shards(), topology.shards_to_open()])
                .map(usize::from),
        );
        let position = text.parse::<Position>().ok();
        position
            .filter(|position| sizes.contains(&position.shards.len()))
            .map(|mut position| {
                position.shards.resize(self.node.shards().len(), 0);
                position
            })
            .ok_or_else(|| {
                let shown: String = text.chars().take(100).collect();
                refused(
                    format!("invalid position {shown:?}"),
                    "pass the id of the last event, or none to begin now",
                )
            })
    }

    /// Returns the position of all shards. Those that cannot be reached have position 0, so the
    /// client gets a [`StreamEvent::Reset`] when they can be reached again.
    async fn current_position(&self) -> Result<Position, EngineError> {
        let call = ReadChanges {
            after: None,
            wait: Duration::ZERO,
        };
        let (found, _) = self.call_all_shards(&call, Coverage::Reachable).await?;
        let mut position = Position {
            shards: vec![0; self.node.shards().len()],
            ..Position::default()
        };
        for Changes {
            shard,
            position: at,
            ..
        } in found
        {
            if let Some(known) = position.shards.get_mut(usize::from(shard)) {
                *known = at;
            }
        }
        Ok(position)
    }
}

fn check(watched: &Watched) -> Result<(), EngineError> {
    let limits = [
        ("runs", watched.runs.len(), Watched::MAX_RUNS),
        ("workflows", watched.workflows.len(), MAX_WORKFLOWS),
    ];
    if let Some((what, count, limit)) = limits.iter().find(|(_, count, limit)| count > limit) {
        return Err(refused(
            format!("the request names {count} {what}, the limit is {limit}"),
            "use `all=true`, or several streams",
        ));
    }
    if !watched.all && watched.runs.is_empty() && watched.workflows.is_empty() {
        return Err(refused(
            "the request names nothing to watch".to_owned(),
            "add `runs=ID,ID`, `workflows=NAME,NAME` or `all=true`",
        ));
    }
    Ok(())
}

fn refused(reason: String, remedy: &str) -> EngineError {
    EngineError::BadInput {
        action: "open the event stream",
        reason,
        remedy: remedy.to_owned(),
    }
}

impl Watched {
    /// Maximum number of runs whose steps a client can follow in one stream. Each needs a long poll.
    pub const MAX_RUNS: usize = 50;

    /// Returns the event for a client. `None`: the client does not watch the object.
    fn event(&self, changed: &Changed) -> Option<StreamEvent> {
        let watches = |workflow: &String| self.all || self.workflows.contains(workflow);
        match changed {
            Changed::Run(run) => (watches(&run.workflow) || self.runs.contains(&run.id))
                .then(|| StreamEvent::Run(run.clone())),
            Changed::Workflow(workflow) => {
                watches(&workflow.name).then(|| StreamEvent::Workflow(workflow.clone()))
            }
            Changed::NoWorkflow(name) => {
                watches(name).then(|| StreamEvent::WorkflowDeleted(name.clone()))
            }
        }
    }
}

/// The changes of one shard, for one client.
struct ShardSource {
    engine: Engine,
    shard: Shard,
    index: usize,
    watched: Arc<Watched>,
    position: u64,
    /// Whether the client has missed a page, so that it must ask the leader.
    is_behind: bool,
    pages: watch::Receiver<Arc<Page>>,
}

impl ShardSource {
    async fn next(mut self) -> Option<((Part, Vec<StreamEvent>), Self)> {
        loop {
            if !self.is_behind {
                self.pages.changed().await.ok()?;
                let page = Arc::clone(&self.pages.borrow_and_update());
                if page.changes.position <= self.position {
                    continue;
                }
                if page.after <= self.position {
                    return Some(self.part(&page.changes));
                }
                self.is_behind = true;
            }
            let call = ReadChanges {
                after: Some(self.position),
                wait: Duration::ZERO,
            };
            match self.engine.node.call_shard(&self.shard, call).await {
                Ok(changes) => {
                    self.is_behind = changes.more;
                    return Some(self.part(&changes));
                }
                Err(error) => {
                    tracing::debug!(shard = %self.shard.id(), %error, "cannot read missed changes");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    /// Returns the event without the data of hidden owners.
    fn visible(&self, event: StreamEvent) -> Option<StreamEvent> {
        let engine = &self.engine;
        match &event {
            StreamEvent::Run(run) => engine.shows(&run.owner).then_some(event),
            StreamEvent::Workflow(workflow) => engine.shows(&workflow.owner).then_some(event),
            // The owner of a deleted workflow is unknown.
            StreamEvent::WorkflowDeleted(_) if !engine.hidden().is_empty() => {
                Some(StreamEvent::Reset)
            }
            StreamEvent::WorkflowDeleted(_) | StreamEvent::Step(_) | StreamEvent::Reset => {
                Some(event)
            }
        }
    }

    fn part(mut self, changes: &Changes) -> ((Part, Vec<StreamEvent>), Self) {
        self.position = changes.position;
        let events = match changes.incomplete {
            true => vec![StreamEvent::Reset],
            false => {
                let objects = changes.objects.iter();
                let events = objects.filter_map(|it| self.watched.event(it));
                events.filter_map(|it| self.visible(it)).collect()
            }
        };
        ((Part::Shard(self.index, self.position), events), self)
    }
}

/// The history of one run, for one client.
struct StepSource {
    engine: Engine,
    run: RunId,
    seq: u64,
    next_read: Instant,
}

impl StepSource {
    /// Returns `None` when the run was deleted.
    async fn next(mut self) -> Option<((Part, Vec<StreamEvent>), Self)> {
        let wait = self.engine.node.timing().long_poll;
        loop {
            tokio::time::sleep_until(self.next_read).await;
            let read = self.engine.events(&self.run, self.seq, EVENTS, wait).await;
            self.next_read = Instant::now() + PAUSE;
            match read {
                Ok(events) => {
                    let Some(last) = events.last() else { continue };
                    self.seq = last.seq;
                    let of_run = |event| {
                        let run = self.run.clone();
                        StreamEvent::Step(Box::new(StepEvent { run, event }))
                    };
                    let events = events.into_iter().map(of_run).collect();
                    return Some(((Part::Run(self.run.clone(), self.seq), events), self));
                }
                Err(error) if error.kind() == ErrorKind::NotFound => return None,
                Err(error) => {
                    tracing::debug!(run = %self.run, %error, "cannot follow a run");
                    self.next_read = Instant::now() + RETRY;
                }
            }
        }
    }
}

shard_call! {
    /// Reads the number of the newest event of a run.
    pub(crate) struct ReadLastEvent as LastEvent {
        run: RunId,
    } -> u64;
}

impl ShardCall for ReadLastEvent {
    const ACTION: &'static str = "watch the run";

    async fn serve(self, leader: Leader) -> Result<u64, EngineError> {
        let reader = leader.read().await?;
        reader.existing_header(&self.run)?;
        reader.last_seq(&self.run)
    }
}
