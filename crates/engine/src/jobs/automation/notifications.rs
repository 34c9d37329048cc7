//! Sends notifications, and finds the previous result of a workflow.

use futures::future::join_all;
use meson_core::automation::notifications::{self, Delivery};
use meson_core::ids::RunId;
use meson_core::run::RunState;
use meson_core::units::Timestamp;
use tracing::{info, warn};

use crate::foundation::error::EngineError;
use crate::machine::Reader;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Number of recent runs in each shard that are searched for the previous result of a workflow.
const RECENT: usize = 50;

/// Returns the answer of the target.
pub(super) async fn send(
    leader: &Leader,
    name: &str,
    delivery: &Delivery,
) -> Result<Result<(), String>, EngineError> {
    // A coordinator without contact to the majority must not send: another one leads by now.
    let reader = leader.read().await?;
    let mut notification = delivery.notification.clone();
    if let Some(run) = &notification.data.run
        && is_confined(&leader.node, &reader, run)?
    {
        notification.data.reason = None;
    }
    drop(reader);
    let (notifier, metrics) = (&leader.node.options().notifier, leader.node.metrics());
    let sent = notifier.send(&delivery.target, &notification).await;
    match &sent {
        Ok(()) => {
            info!(notification = name, "notification sent");
            metrics.notifications_sent.inc();
        }
        Err(error) if delivery.is_last_attempt() => {
            warn!(
                notification = name,
                error, "notification given up after a day"
            );
            metrics.notifications_given_up.inc();
        }
        Err(error) => info!(
            notification = name,
            error, "cannot send a notification, trying again"
        ),
    }
    Ok(sent)
}

/// Returns whether the reason of a failure must stay in its regions: it has lines of the log. A deleted run may have been confined.
fn is_confined(node: &Node, reader: &Reader, run: &RunId) -> Result<bool, EngineError> {
    if node.topology().confined.groups.is_empty() {
        return Ok(false);
    }
    let plan = reader
        .header(run)?
        .and_then(|it| reader.plan(&it, node.definitions()).ok());
    Ok(plan.is_none_or(|it| !it.definition().residency.is_anywhere()))
}

pub(super) async fn previous_end(
    node: &Node,
    workflow: String,
    run: RunId,
    before: Timestamp,
) -> notifications::PreviousEnd {
    let call = PreviousEnd {
        workflow,
        run,
        before,
    };
    let shards = node.shards().iter();
    let ends = join_all(
        shards.map(|shard| node.call_unless_lost(shard, call.clone(), node.timing().call)),
    )
    .await;
    // Runs in an unreachable shard are left out. The notification must not wait for them.
    let ends = ends.into_iter().filter_map(Result::ok).flatten();
    let end = ends.max_by_key(|(at, _)| *at);
    notifications::PreviousEnd { before, end }
}

shard_call! {
    /// Returns when and how the last run of a registered workflow in one shard ended. Ignores cancelled
    /// runs.
    pub(crate) struct PreviousEnd {
        workflow: String,
        /// This run is ignored.
        run: RunId,
        before: Timestamp,
    } -> Option<(Timestamp, RunState)>;
}

impl ShardCall for PreviousEnd {
    const ACTION: &'static str = "read the previous result of the workflow";

    async fn serve(self, leader: Leader) -> Result<Self::Reply, EngineError> {
        let reader = leader.read().await?;
        let mut last = None;
        for (_, run) in reader.runs_of(&self.workflow, None, RECENT)? {
            let status = reader.status(&run)?.unwrap_or_default();
            let has_result = matches!(status.state, RunState::Succeeded | RunState::Failed);
            let end = status.finished_at.map(|at| (at, status.state));
            let Some(end) = end.filter(|(at, _)| has_result && *at < self.before) else {
                continue;
            };
            let is_later = last.is_none_or(|(at, _)| at < end.0);
            if is_later && run != self.run && reader.existing_header(&run)?.version.is_some() {
                last = Some(end);
            }
        }
        Ok(last)
    }
}
