//! Follows the changes of all shards, for all event streams of this coordinator together.
//!
//! There is one long poll for each shard, and only while a client needs it.

use std::sync::Arc;
use std::time::Duration;

use dashmap::DashMap;
use meson_consensus::{Shard, ShardId};
use meson_core::automation::backfills::Backfill;
use meson_core::automation::outbox::workflow_of;
use meson_core::automation::workflows::WorkflowEntry;
use meson_protocol::api::{RunSummary, WorkflowView};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::{Announced, Entry, Reader};
use crate::routing::{Leader, Node, ShardCall, shard_call};
use crate::runs::summary::summary;
use crate::service::workflow_views::workflow_view;

/// Maximum number of changes that are read at a time.
const PAGE: usize = 256;
/// Minimum time between two reads of a shard or a run. An object that changes often is reported once
/// per read.
pub(super) const PAUSE: Duration = Duration::from_millis(50);
/// Pause before a shard is asked again after an error.
pub(super) const RETRY: Duration = Duration::from_secs(1);

/// The new state of an object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Changed {
    Run(Box<RunSummary>),
    Workflow(Box<WorkflowView>),
    /// The workflow with this name was deleted.
    NoWorkflow(String),
}

shard_call! {
    /// Reads what has changed in a shard.
    pub(crate) struct ReadChanges as Changes {
        /// `None`: the caller only asks for the current position.
        pub(super) after: Option<u64>,
        pub(super) wait: Duration,
    } -> Changes;
}

/// The newest state of the objects that have changed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Changes {
    pub(super) shard: u16,
    /// The position after these changes.
    pub(super) position: u64,
    /// Whether some changes are unknown, because they are too old.
    pub(super) incomplete: bool,
    /// Whether there are more changes.
    pub(super) more: bool,
    pub(super) objects: Vec<Changed>,
}

impl ShardCall for ReadChanges {
    const ACTION: &'static str = "read the changes of a shard";

    fn wait(&self) -> Duration {
        self.wait
    }

    async fn serve(self, leader: Leader) -> Result<Changes, EngineError> {
        let until = Instant::now() + self.wait.min(leader.node.timing().long_poll);
        loop {
            let found = read(&leader, self.after).await?;
            let is_news = found.incomplete || !found.objects.is_empty() || found.more;
            if self.after.is_none() || self.wait.is_zero() || is_news {
                return Ok(found);
            }
            let changes = leader.shard.changes();
            let change = changes.after(found.position.into());
            if !leader.wait_for(change, until).await? {
                return Ok(found);
            }
        }
    }
}

async fn read(leader: &Leader, after: Option<u64>) -> Result<Changes, EngineError> {
    let reader = leader.read().await?;
    let newest = reader.applied();
    let mut changes = Changes {
        shard: reader.shard().get(),
        position: newest,
        ..Changes::default()
    };
    let Some((objects, position)) = reader.changed(&leader.shard, after.unwrap_or(newest), PAGE)
    else {
        changes.incomplete = true;
        return Ok(changes);
    };
    changes.position = position;
    changes.more = position < newest;
    for object in objects {
        changes.objects.extend(state_of(&reader, object)?);
    }
    Ok(changes)
}

/// Returns `None` for a run that was deleted or cannot be read.
fn state_of(reader: &Reader, object: Announced) -> Result<Option<Changed>, EngineError> {
    match object {
        Announced::Run(run) => match summary(reader, &run) {
            Ok(summary) => Ok(Some(Changed::Run(Box::new(summary)))),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Internal) => {
                Ok(None)
            }
            Err(error) => Err(error),
        },
        Announced::Entry(entry) => {
            let of_backfill = entry.strip_prefix(Backfill::TABLE).map(workflow_of);
            let Some(name) = entry.strip_prefix(WorkflowEntry::TABLE).or(of_backfill) else {
                return Ok(None);
            };
            Ok(Some(match reader.entry(name)? {
                Some(stored) => Changed::Workflow(Box::new(workflow_view(reader, stored)?)),
                None => Changed::NoWorkflow(name.to_owned()),
            }))
        }
    }
}

/// Changes of a shard, for all clients that know the position before them.
#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) after: u64,
    pub(super) changes: Changes,
}

#[derive(Default)]
struct Source {
    pages: watch::Sender<Arc<Page>>,
    subscribed: Notify,
}

/// The newest page of each shard. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Feed(Arc<DashMap<ShardId, Arc<Source>>>);

impl Feed {
    pub(crate) fn start(jobs: &Jobs, node: &Node) -> Self {
        let feed = Self(Arc::default());
        for shard in node.consensus().shards() {
            feed.add(jobs, node, shard);
        }
        feed
    }

    pub(crate) fn add(&self, jobs: &Jobs, node: &Node, shard: &Shard) {
        let name = format!("stream events ({})", shard.id());
        let source = Arc::new(Source::default());
        let input = (node.clone(), shard.clone(), Arc::clone(&source));
        jobs.start(&name, AtLimit::Rest, input, follow_on_demand);
        self.0.insert(shard.id(), source);
    }

    /// Returns the pages of a shard, beginning with the current one. The shard is followed until they are dropped.
    pub(super) fn pages(&self, shard: &Shard) -> Option<watch::Receiver<Arc<Page>>> {
        let source = self.0.get(&shard.id())?;
        let mut pages = source.pages.subscribe();
        pages.mark_changed();
        source.subscribed.notify_one();
        Some(pages)
    }
}

async fn follow_on_demand((node, shard, source): (Node, Shard, Arc<Source>)) {
    loop {
        tokio::select! {
            biased;
            () = source.pages.closed() => {}
            () = follow(node.clone(), shard.clone(), source.pages.clone()) => {}
        }
        source.pages.send_replace(Arc::default());
        source.subscribed.notified().await;
    }
}

/// Publishes the changes of a shard. Also publishes the position when a long poll ends, so that the
/// positions of clients do not become too old.
async fn follow(node: Node, shard: Shard, pages: watch::Sender<Arc<Page>>) {
    let mut position = None;
    loop {
        let call = ReadChanges {
            after: position,
            wait: node.timing().long_poll,
        };
        match node.call_shard(&shard, call).await {
            Ok(changes) => {
                let after = match position {
                    Some(position) if !changes.incomplete => position,
                    // Clients with an earlier position have to ask for the changes themselves.
                    _ => changes.position,
                };
                position = Some(changes.position);
                pages.send_replace(Arc::new(Page { after, changes }));
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "cannot follow the changes of a shard");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}
