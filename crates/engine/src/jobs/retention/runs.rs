//! Deletes expired runs, and completes deletions that were interrupted.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use meson_consensus::{Shard, Term};
use meson_core::ids::{RunId, TaskId};
use meson_core::run::RunState;
use meson_core::units::Timestamp;

use super::sweep::Sweep;
use crate::actors::ActorLeader;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, Deleted, Deletion, Reader, Response};
use crate::routing::{Leader, Node, ShardCall, shard_call};
use crate::runs::summary::{self, ReadParent};

/// Entries of an index read at a time.
const PAGE: usize = 1_024;
/// Runs per command. A run with few steps has about thirty keys.
const RUNS: usize = 32;
/// Keys that one command deletes. This takes each replica a few milliseconds.
const KEYS_PER_COMMAND: u32 = 1_000;
/// Groups of runs that are deleted at the same time. A commit takes longer than the work in it, so one
/// group at a time would fall behind many short runs.
const GROUPS: usize = 4;

shard_call! {
    /// Deletes a run that has ended. It disappears at once; its remaining records and logs are deleted
    /// in the background.
    pub(crate) struct DeleteRun {
        pub(crate) run: RunId,
    };
}

impl ShardCall<ActorLeader> for DeleteRun {
    const ACTION: &'static str = "delete the run";

    async fn serve(self, leader: ActorLeader) -> Result<(), EngineError> {
        let run = self.run;
        let ended_at = {
            let reader = leader.read().await?;
            reader.existing_header(&run)?;
            reader.status(&run)?.unwrap_or_default().finished_at
        };
        let is_active = |run| EngineError::WrongState {
            action: "delete",
            run,
            state: RunState::Running.name().to_owned(),
            remedy: "cancel it first, or wait until it has ended",
        };
        let Some(ended_at) = ended_at else {
            return Err(is_active(run));
        };
        let items = vec![Deletion::Run {
            run: run.clone(),
            ended_at,
        }];
        match Delete(items).serve(Leader::clone(&leader)).await?[..] {
            [Deleted::All | Deleted::Part] => {
                leader.node.retention_work().notify_one();
                Ok(())
            }
            _ => Err(is_active(run)),
        }
    }
}

shard_call! {
    /// Deletes objects that are still in the given state.
    pub(crate) struct Delete(pub(crate) Vec<Deletion>) -> Vec<Deleted> as Deleted;
}

impl ShardCall for Delete {
    const ACTION: &'static str = "delete expired and unused data";

    async fn serve(self, leader: Leader) -> Result<Vec<Deleted>, EngineError> {
        let command = Command::Delete {
            items: self.0,
            keys: KEYS_PER_COMMAND,
        };
        match leader.propose(&command).await? {
            Response::Deleted(results) => Ok(results),
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}

/// The result of the last [`Sweep`] of a shard. It is valid for one term, because other leaders have other clocks, and
/// for one default retention.
#[derive(Clone, Copy, Default)]
pub(super) struct LastSweep(Option<((Term, Option<meson_core::units::Duration>), Timestamp)>);

/// Completes interrupted deletions. With `expired`, also deletes expired runs.
pub(super) async fn delete(
    node: &Node,
    shard: &Shard,
    expired: bool,
    last: &mut LastSweep,
) -> Result<(), EngineError> {
    finish_deleted(node, shard).await?;
    if expired {
        let (term, default) = (shard.leadership().borrow().term, node.retention().runs);
        let read_to = last.0.filter(|(of, _)| *of == (term, default));
        let read_to = read_to.map(|(_, time)| time).unwrap_or_default();
        let mut sweep = Sweep::new(node.now(), default, read_to);
        delete_expired(node, shard, &mut sweep).await?;
        last.0 = Some(((term, default), sweep.finish()));
    }
    Ok(())
}

async fn delete_expired(node: &Node, shard: &Shard, sweep: &mut Sweep) -> Result<(), EngineError> {
    let mut after: Option<(Timestamp, RunId)> = None;
    let mut parents = BTreeMap::new();
    let mut deleted = 0;
    loop {
        // An outdated replica is harmless: the Delete command checks the state again.
        let page = Reader::local(shard).await?.ended(after.as_ref(), PAGE)?;
        let last = page.get(PAGE - 1);
        after = last.and_then(|last| Some((sweep.continue_at(last.ended_at)?, last.run.clone())));
        let mut expired = Vec::new();
        for run in page {
            let over = sweep.is_expired(&run);
            if over && !has_active_parent(node, shard, &run.run, &mut parents).await? {
                expired.push((run.run, run.ended_at));
            } else {
                sweep.keep(&run);
            }
        }
        let Some(leader) = Leader::here(node, shard) else {
            return Err(crate::routing::moved(Delete::ACTION));
        };
        crate::runs::days::remember(&leader, expired.iter().map(|it| &it.0)).await?;
        deleted += delete_runs(node, shard, &expired).await?;
        if after.is_none() {
            break;
        }
        tokio::task::yield_now().await;
    }
    if deleted > 0 {
        tracing::info!(shard = %shard.id(), runs = deleted, "expired runs deleted");
    }
    Ok(())
}

/// Completes deletions that were started before.
async fn finish_deleted(node: &Node, shard: &Shard) -> Result<(), EngineError> {
    loop {
        let left = Reader::local(shard).await?.deleted(PAGE)?;
        let whole = left.len() == PAGE;
        // The runs already have marks, so the time is ignored.
        let left: Vec<_> = left
            .into_iter()
            .map(|run| (run, Timestamp::default()))
            .collect();
        delete_runs(node, shard, &left).await?;
        if !whole {
            return Ok(());
        }
    }
}

/// Deletes runs that ended at the given times. Returns how many were deleted.
async fn delete_runs(
    node: &Node,
    shard: &Shard,
    runs: &[(RunId, Timestamp)],
) -> Result<usize, EngineError> {
    let delete = |group: &[_]| delete_group(node.clone(), shard.clone(), group.to_vec());
    let groups: Vec<_> = runs.chunks(RUNS).map(delete).collect();
    stream::iter(groups)
        .buffer_unordered(GROUPS)
        .try_fold(0, |sum, deleted| async move { Ok(sum + deleted) })
        .await
}

/// Deletes the records of runs, then their logs, and then the marks of the deletions.
async fn delete_group(
    node: Node,
    shard: Shard,
    mut left: Vec<(RunId, Timestamp)>,
) -> Result<usize, EngineError> {
    let mut runs = Vec::new();
    while !left.is_empty() {
        let items = left.iter().map(|(run, ended_at)| Deletion::Run {
            run: run.clone(),
            ended_at: *ended_at,
        });
        let results = node.call_shard(&shard, Delete(items.collect())).await?;
        for (item, result) in std::mem::take(&mut left).into_iter().zip(results) {
            match result {
                Deleted::All => runs.push(item.0),
                Deleted::Part => left.push(item),
                // The run was retried. Or another leader has deleted it, and a new run has the same id.
                Deleted::InUse => {}
            }
        }
    }
    // The marks stay until all stores have responded, but those that do lose their logs now.
    let mut deleted = Ok(());
    for store in super::ownership::own_stores(&node).await? {
        let here = async {
            let logs = store?.logs();
            try_join_all(runs.iter().map(|run| logs.delete_run(run.as_str())))
                .await
                .map(drop)
        };
        deleted = here.await.and(deleted);
    }
    deleted.map_err(|error| EngineError::Unavailable {
        action: "delete the logs of old runs",
        reason: error.to_string(),
    })?;
    let count = runs.len();
    node.metrics().runs_deleted.inc_by(count as u64);
    let marks = runs.into_iter().map(|run| Deletion::RunMark { run });
    node.call_shard(&shard, Delete(marks.collect())).await?;
    Ok(count)
}

/// Returns whether the run is a step of an active run, which would start it again. `known` caches
/// the result for each parent, because a loop has many child runs.
async fn has_active_parent(
    node: &Node,
    shard: &Shard,
    run: &RunId,
    known: &mut BTreeMap<String, bool>,
) -> Result<bool, EngineError> {
    let header = Reader::local(shard).await?.header(run)?;
    let Some(parent) = header.and_then(|header| parent_of(header.parent.as_deref())) else {
        return Ok(false);
    };
    if let Some(active) = known.get(parent.as_str()) {
        return Ok(*active);
    }
    let active = is_active(node, &parent).await?;
    known.insert(parent.as_str().to_owned(), active);
    Ok(active)
}

/// Returns the active run that has this run as a step.
pub(crate) async fn active_parent(node: &Node, run: &RunId) -> Result<Option<RunId>, EngineError> {
    let call = ReadParent { run: run.clone() };
    let parent = node.call(&ShardKey::run(run), call).await?;
    Ok(match parent_of(parent.as_deref()) {
        Some(parent) if is_active(node, &parent).await? => Some(parent),
        _ => None,
    })
}

fn parent_of(task: Option<&str>) -> Option<RunId> {
    task?.parse::<TaskId>().ok().map(|task| task.run)
}

async fn is_active(node: &Node, run: &RunId) -> Result<bool, EngineError> {
    let found = summary::find(node, run).await?;
    Ok(found.is_some_and(|it| it.finished_at.is_none()))
}
