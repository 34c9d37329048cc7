//! Deletes expired runs and unused data, from the replicated state and from the object store.
//!
//! ```text
//!   every few minutes, for each shard led here:
//!     [`runs`]    index of ended runs ──► Delete command ──► logs in the store ──► mark of the deletion
//!     [`sweep`]   skips the parts of this index without expired runs
//!   once a day, on the leader of the first shard:
//!     [`search`]  digests in all shards ──► unused definitions, bundles and artifacts
//!   for each store, on a leader in its region:
//!     [`collectors`]  the [`catalog`] of references ──► replaced checkpoints, except those of [`backups`], and unused blobs
//!   on request:
//!     [`freeing`]  the same, without the grace periods
//!   after the end of an attempt:
//!     [`logs`]    merges the parts of its log, or marks it as incomplete
//! ```
//!
//! Nothing is deleted in the store of another cluster: see [`ownership`]. Each time is the [longest](crate::cluster::Cluster::retention) of all members.
//!
//! Only leaders delete state. A Delete command contains the state in which the leader saw the
//! object, and the state machine deletes the object only if it is still in this state. So a command
//! may be repeated, and may come from an old leader. After a crash, the next round continues: it
//! starts from marks in the replicated state.

pub(crate) mod backups;
mod catalog;
mod collectors;
pub(crate) mod freeing;
mod logs;
pub(crate) mod ownership;
mod runs;
mod search;
mod sweep;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meson_consensus::Shard;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(crate) use self::catalog::IsIdle;
use self::runs::LastSweep;
pub(crate) use self::runs::{Delete, DeleteRun, active_parent};
use crate::actors::ActorNode;
use crate::catalog::results;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::options::Retention;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::{Deleted, Deletion, Reader};
use crate::routing::{Leader, Node, ShardCall};

/// The first search starts this long after this node became the leader. Before that, a step that
/// ended while there was no leader may have uploaded blobs that the run does not refer to yet.
const FIRST_SEARCH: Duration = Duration::from_secs(3_600);

/// The time of the next search. `None`: this coordinator does not search.
#[derive(Default)]
struct SearchTimer(Option<Instant>);

impl SearchTimer {
    fn is_due(&mut self, is_leader: bool, retention: &Retention) -> bool {
        let (now, first) = (Instant::now(), FIRST_SEARCH.min(retention.search_every));
        let at = self.0.unwrap_or(now + first);
        let is_due = is_leader && now >= at;
        self.0 = is_leader.then_some(if is_due {
            now + retention.search_every
        } else {
            at
        });
        is_due
    }

    fn retry(&mut self, retention: &Retention) {
        self.0 = Some(Instant::now() + retention.every);
    }
}

/// Starts the tasks of this module. They run until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &ActorNode) {
    let receivers = node.cleanup().take_receivers();
    if let (Some((ended, short)), Some(stores)) = (receivers, &node.options().stores) {
        let input = (stores.clone(), Arc::new(Mutex::new(ended)));
        jobs.start("merge logs", AtLimit::Rest, input, logs::merge);
        let input = (stores.clone(), Arc::new(Mutex::new(short)));
        jobs.start("mark incomplete logs", AtLimit::Rest, input, logs::mark);
    }
    jobs.start("delete old data", AtLimit::Rest, node.clone(), run);
    if let Some(stores) = &node.options().stores {
        let input = (Node::clone(node), stores.clone());
        jobs.start(
            "free replaced checkpoints",
            AtLimit::Rest,
            input,
            collectors::run,
        );
    }
}

async fn run(node: ActorNode) {
    let retention = node.options().retention;
    let mut interval = tokio::time::interval(retention.every);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut timer = SearchTimer::default();
    let mut sweeps = Vec::new();
    loop {
        let is_interval = tokio::select! {
            _ = interval.tick() => true,
            () = node.retention_work().notified() => false,
        };
        if let Some(problem) = is_interval.then(|| node.disk_problem()).flatten() {
            tracing::warn!("{problem}");
        }
        let shards = node.consensus().shards();
        sweeps.resize(shards.len(), LastSweep::default());
        let mut deletions = Vec::new();
        for (shard, last) in shards.iter().zip(&mut sweeps) {
            deletions.push(delete(Node::clone(&node), shard.clone(), is_interval, last));
        }
        join_all(deletions).await;
        let first = node.shard_at(&ShardKey::cluster());
        let searches = first.is_some_and(|it| it.leadership().borrow().local);
        let artifacts = node.retention().artifacts;
        if timer.is_due(searches, &retention)
            && let Err(error) = Box::pin(search::run(&node, retention.idle_state, artifacts)).await
        {
            tracing::warn!(%error, "cannot delete unused data, trying again later");
            timer.retry(&retention);
        }
    }
}

/// Deletes old runs, and with `is_interval` unused results and profiles, if this node leads the shard.
async fn delete(node: Node, shard: Shard, is_interval: bool, last: &mut LastSweep) {
    if !shard.leadership().borrow().local {
        return;
    }
    if let Err(error) = runs::delete(&node, &shard, is_interval, last).await {
        tracing::warn!(shard = %shard.id(), %error, "cannot delete old runs, trying again later");
    }
    let artifacts = node.retention().artifacts;
    if is_interval && let Err(error) = results::delete_unused(&node, &shard, artifacts).await {
        tracing::warn!(shard = %shard.id(), %error, "cannot delete unused results, trying again later");
    }
    let Some(leader) = Leader::here(&node, &shard) else {
        return;
    };
    if is_interval && let Err(error) = delete_profiles(&leader).await {
        tracing::warn!(shard = %shard.id(), %error, "cannot delete unused profiles, trying again later");
    }
    let restorable = node.now().before(node.retention().idle_blobs);
    if is_interval && let Err(error) = backups::release(&leader, |it| it.at < restorable).await {
        tracing::warn!(shard = %shard.id(), %error, "cannot release the checkpoints of old backups, trying again later");
    }
}

/// Deletes the profiles of steps that have not run for as long as artifacts are kept.
async fn delete_profiles(leader: &Leader) -> Result<(), EngineError> {
    let Some(retention) = leader.node.retention().artifacts else {
        return Ok(());
    };
    let before = leader.node.now().before(retention);
    let mut is_left = Reader::local(&leader.shard)
        .await?
        .has_profiles_before(before)?;
    while is_left {
        let call = Delete(vec![Deletion::Profiles { before }]);
        is_left = call.serve(leader.clone()).await? == [Deleted::Part];
    }
    Ok(())
}
