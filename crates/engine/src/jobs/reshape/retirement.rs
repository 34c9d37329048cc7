//! Carries out the moves that retire pools and stores. Each is safe to repeat.

use std::collections::BTreeSet;
use std::time::Duration;

use meson_artifacts::{OnlyCopies, Store};
use meson_core::ids::RunId;
use meson_core::units::Timestamp;

use crate::cluster::other_nodes;
use crate::cluster::shape::targets;
use crate::foundation::error::{EngineError, listed};
use crate::foundation::places::{PlaceChange, PlaceMove, section};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// The most runs that a problem names.
const NAMED_RUNS: usize = 5;
/// Pause after a move that cannot finish, because each try reads all active runs or lists the stores.
const PAUSE: Duration = Duration::from_secs(1);
/// The clock of a run's leader may be ahead by this time.
const CLOCK_MARGIN_MS: u64 = 1_000;
/// After the end of an attempt, its last lines arrive and its log is merged. The copy begins after both.
const LOGS_SETTLE: Duration = Duration::from_secs(20);
const TAKE_BACK: &str = "`mesonctl cluster cancel` takes the change back";

/// Returns the problem of a move that cannot finish now. `id` is that of the change.
pub(super) async fn carry_out(
    node: &Node,
    id: u64,
    change: &PlaceChange,
    step: &PlaceMove,
) -> Result<(), String> {
    let done = match step {
        PlaceMove::Announce(_) => return announce(node, id),
        PlaceMove::Drain { closed, writing } => {
            let known_at = change.known_at.unwrap_or_else(|| node.now());
            let call = FindRunsInPools {
                closed: closed.clone(),
                writing: writing.clone(),
                before: Timestamp(known_at.0 + CLOCK_MARGIN_MS),
            };
            let drained = drain(node, call).await;
            if drained.is_ok() && matches!(change.left.last(), Some(PlaceMove::Copy(_))) {
                tokio::time::sleep(LOGS_SETTLE).await;
            }
            drained
        }
        PlaceMove::Copy(region) => Box::pin(copy(node, change, region)).await,
    };
    if done.is_err() {
        tokio::time::sleep(PAUSE).await;
    }
    done
}

fn announce(node: &Node, id: u64) -> Result<(), String> {
    let mut late = other_nodes(node);
    late.retain(|it| node.reported_state(*it).is_some_and(|it| it.topology < id));
    match late.is_empty() {
        true => Ok(()),
        false => Err(format!("nodes {} do not know the change yet", listed(late))),
    }
}

async fn drain(node: &Node, call: FindRunsInPools) -> Result<(), String> {
    let mut runs = BTreeSet::new();
    for shard in node.shards() {
        let found = node.call_shard(shard, call.clone()).await;
        runs.extend(found.map_err(|error| error.to_string())?);
    }
    match runs.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "attempts still run there, for example of {}; wait for them, or cancel their runs",
            listed(runs.iter().take(NAMED_RUNS))
        )),
    }
}

async fn copy(node: &Node, change: &PlaceChange, region: &str) -> Result<(), String> {
    let name = section(region);
    let Some(from) = node.stores().iter().find(|it| it.region == region) else {
        let own = node.consensus().node_id();
        return Err(format!(
            "node {own} runs without {name}; add that section, and restart the node; {TAKE_BACK}"
        ));
    };
    let mut open = Vec::new();
    for target in targets(&change.wanted.open) {
        open.extend(node.stores().iter().find(|it| it.region == target));
    }
    check_markers(from, &open).await?;
    let rest = Box::pin(from.empty_into(&open, &node.options().region)).await;
    check_markers(from, &open).await?;
    match rest {
        Err(error) => Err(format!("{error}; repair that store; {TAKE_BACK}")),
        Ok(OnlyCopies {
            free: free @ 1.., ..
        }) => Err(format!(
            "{name} still has the only copy of {free} objects, so the copy is repeated; if they stay, they are confined to regions without this coordinator, so run `mesond copy-store` in one of those"
        )),
        Ok(OnlyCopies {
            confined: confined @ 1..,
            ..
        }) if !change.unconfine => Err(format!(
            "{name} has {confined} objects that are confined to regions without another store; {TAKE_BACK}; to leave them there, then apply it with `--unconfine`"
        )),
        Ok(_) => Ok(()),
    }
}

/// Fails if a store does not respond or has lost its content. The copy of a lost mount would look complete.
async fn check_markers(from: &Store, targets: &[&Store]) -> Result<(), String> {
    for store in [&[from][..], targets].concat() {
        let problem = match store.has_marker().await {
            Ok(true) => continue,
            Ok(false) => "it has no file cluster.json".to_owned(),
            Err(error) => error.to_string(),
        };
        return Err(format!(
            "cannot use [{}]: {problem}; mount or repair it, and the copy continues; {TAKE_BACK}",
            store.section()
        ));
    }
    Ok(())
}

shard_call! {
    /// Returns some runs with a launched attempt that a change must wait for.
    struct FindRunsInPools {
        closed: Vec<String>,
        /// In these pools, only the steps count that were entered `before` that time.
        writing: Vec<String>,
        before: Timestamp,
    } -> Vec<RunId>;
}

impl ShardCall for FindRunsInPools {
    const ACTION: &'static str = "find the running attempts";

    async fn serve(self, leader: Leader) -> Result<Vec<RunId>, EngineError> {
        let reader = leader.read().await?;
        let active = reader.active_runs(usize::MAX - 1)?;
        let active = active.ok_or_else(|| EngineError::Internal {
            action: Self::ACTION,
            reason: "an active run cannot be read".to_owned(),
        })?;
        let mut found = Vec::new();
        for (_, run) in active {
            let is_awaited = reader.live_launches(&run).iter().any(|(pool, entered_at)| {
                self.closed.contains(pool)
                    || (self.writing.contains(pool) && *entered_at < self.before)
            });
            found.extend(is_awaited.then_some(run));
            if found.len() == NAMED_RUNS {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(found)
    }
}
