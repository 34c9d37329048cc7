//! Carries out the moves of a change. A move that fails is repeated, and its problem shows in the progress.

use std::ops::Range;
use std::time::Duration;

use meson_consensus::ShardId;
use meson_protocol::api::ShapeProgress;

use super::members::{self, CATCH_UP_TIMEOUT, CarryOut, ReadReplicas};
use super::{Committed, repairs, retirement};
use crate::cluster::shape::{Move, Present, moves};
use crate::foundation::error::{EngineError, listed};
use crate::foundation::topology::{Change, Topology};
use crate::routing::{Leader, Node};

/// Pause before a move is repeated.
const RETRY: Duration = Duration::from_millis(500);

/// Does the work of the repairs or of one change, or waits for some. The caller repeats this.
pub(super) async fn lead(leader: Leader) {
    let node = &leader.node;
    let committed = match Committed::read(&leader).await {
        Ok(committed) => committed,
        Err(error) => {
            tracing::debug!(%error, "cannot read the topology");
            return tokio::time::sleep(RETRY).await;
        }
    };
    let before = committed.topology.clone();
    if !repairs::due(node, &before).is_empty() {
        if let Err(error) = repairs::rebuild_all(committed).await {
            tracing::info!(%error, "cannot rebuild a replica yet");
        }
        return tokio::time::sleep(RETRY).await;
    }
    let Some(mut change) = before.change.clone() else {
        return tokio::select! {
            biased;
            () = node.topology_changes(&before, |it| it.revision) => {}
            () = repairs::become_due(node) => {}
        };
    };
    if !change.is_creating {
        before.set_folders(&mut change.members);
    }
    // A copy to a new replica can take hours, and must not delay the change after a cancelled one.
    let id = |it: &Topology| it.change.as_ref().map(|it| it.progress.id);
    let driven = tokio::select! {
        biased;
        driven = drive(committed, change) => driven,
        () = node.topology_changes(&before, id) => Ok(()),
        () = repairs::become_due(node) => Ok(()),
    };
    if let Err(error) = driven {
        tracing::debug!(%error, "cannot continue the change of the shape, trying again");
        tokio::time::sleep(RETRY).await;
    }
}

async fn drive(mut committed: Committed<'_>, mut change: Change) -> Result<(), EngineError> {
    let node = &committed.leader.node;
    let shards = match members::of_all_shards(node).await {
        Ok(shards) => shards,
        Err(error) => {
            change.progress.problem = Some(error.to_string());
            return report(committed, &change).await.and(Err(error));
        }
    };
    let present = Present {
        topology: &committed.topology,
        shards: &shards,
    };
    let left = moves(present, &change, |it| node.is_up(it));
    for (index, step) in left.iter().enumerate() {
        let (progress, current) = (&change.progress, step.to_string());
        let all = progress.moves.max(left.len());
        change.progress = ShapeProgress {
            id: progress.id,
            done: all - (left.len() - index),
            moves: all,
            problem: progress
                .problem
                .clone()
                .filter(|_| progress.current == current),
            current,
        };
        change.is_creating |= matches!(step, Move::Create(_));
        committed = report(committed, &change).await?;
        if let Err(problem) = carry_out(node, &change, step).await {
            change.progress.problem = Some(problem);
            report(committed, &change).await?;
            tokio::time::sleep(RETRY).await;
            return Ok(());
        }
        if let (Move::Place(done), Some(places)) = (step, &mut change.places) {
            places.left.retain(|it| it != done);
            places.known_at.get_or_insert(node.now());
        }
    }
    let next = committed.topology.after(&change, node.now());
    committed.replace(next).await?;
    tracing::info!(change = change.progress.id, "the cluster has its new shape");
    Ok(())
}

/// Stores the progress of a change, if it differs.
async fn report<'l>(
    committed: Committed<'l>,
    change: &Change,
) -> Result<Committed<'l>, EngineError> {
    if committed.topology.change.as_ref() == Some(change) {
        return Ok(committed);
    }
    let ShapeProgress {
        current, problem, ..
    } = &change.progress;
    match problem {
        Some(problem) => tracing::warn!(current, problem, "the change of the shape waits"),
        None => tracing::info!(current, "changing the shape of the cluster"),
    }
    let next = Topology {
        change: Some(change.clone()),
        ..committed.topology.clone()
    };
    committed.replace(next).await
}

/// Returns the problem of a move that cannot finish now.
async fn carry_out(node: &Node, change: &Change, step: &Move) -> Result<(), String> {
    let shard = |number: u16| {
        let shard = node.consensus().shard(ShardId::new(number));
        shard.ok_or_else(|| {
            format!(
                "node {} has not opened shard {number} yet",
                node.consensus().node_id()
            )
        })
    };
    match step {
        Move::Describe {
            shard: number,
            node: other,
        }
        | Move::Add {
            shard: number,
            node: other,
        }
        | Move::Remove {
            shard: number,
            node: other,
        } => {
            let call = CarryOut {
                change: change.progress.id,
                step: step.clone(),
                member: change.members.get(other).cloned().unwrap_or_default(),
            };
            let limit = match step {
                Move::Add { .. } => CATCH_UP_TIMEOUT,
                _ => node.timing().call,
            };
            let shard = shard(*number)?;
            let done = node.call_shard_within(&shard, call, limit).await;
            done.map_err(|error| error.to_string())
        }
        Move::Open(new) => have_opened(node, change, new),
        Move::Create(new) => {
            for number in new.clone() {
                let led = node.call_shard(&shard(number)?, ReadReplicas {}).await;
                led.map_err(|error| error.to_string())?;
            }
            Ok(())
        }
        Move::Switch => Ok(()),
        Move::Place(step) => match &change.places {
            Some(places) => {
                Box::pin(retirement::carry_out(
                    node,
                    change.progress.id,
                    places,
                    step,
                ))
                .await
            }
            None => Ok(()),
        },
    }
}

fn have_opened(node: &Node, change: &Change, new: &Range<u16>) -> Result<(), String> {
    let mut late = Vec::from_iter(change.members.keys());
    late.retain(|it| {
        let state = node.reported_state(**it);
        state.is_none_or(|it| it.shards < new.end || it.topology < change.progress.id)
    });
    match late.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "nodes {} have not opened them yet; start those that are down",
            listed(late)
        )),
    }
}
