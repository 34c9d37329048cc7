//! Relates a called workflow to its caller. A retry of the caller continues the child run, with its results and checkpoints.

use std::collections::BTreeMap;

use meson_core::ids::{Attempt, RunId, TaskId};
use meson_core::run::{Input, RunState};
use meson_core::trigger::CALLER_DEPTH;

use crate::actors::messages::Lineage;
use crate::actors::{ActorNode, control};
use crate::foundation::error::EngineError;
use crate::routing::Node;
use crate::runs::summary;

/// The tag with the number of retries that the caller had when it started the run. It is missing for 0.
const CALLER_RETRIES: &str = "caller_retries";

impl Lineage {
    pub(super) fn tags(self) -> BTreeMap<String, String> {
        let values = [
            (CALLER_DEPTH, self.depth),
            (CALLER_RETRIES, Some(self.retries).filter(|it| *it > 0)),
        ];
        values
            .into_iter()
            .filter_map(|(tag, value)| Some((tag.to_owned(), value?.to_string())))
            .collect()
    }

    /// Returns the run of an earlier attempt that `task` continues. `id_of` returns the id of the run that an attempt starts.
    pub(super) async fn continued(
        self,
        node: &Node,
        task: &TaskId,
        id_of: impl Fn(&TaskId) -> Option<RunId>,
    ) -> Result<Option<RunId>, EngineError> {
        let Some(since) = self.continues_since else {
            return Ok(None);
        };
        for attempt in (1..=task.attempt.0).rev().map(Attempt) {
            if let Some(id) = id_of(&TaskId {
                attempt,
                ..task.clone()
            }) && let Some(run) = summary::find(node, &id).await?
            {
                let started_in = run.tags.get(CALLER_RETRIES).and_then(|it| it.parse().ok());
                return Ok(
                    (attempt < task.attempt && started_in.unwrap_or(0) >= since).then_some(id)
                );
            }
        }
        Ok(None)
    }
}

/// Retries a run that has failed or was cancelled.
pub(super) async fn resume(node: &ActorNode, run: &RunId) -> Result<(), EngineError> {
    let found = summary::find(node, run).await?;
    let Some(ended) =
        found.filter(|it| it.finished_at.is_some() && it.state != RunState::Succeeded.name())
    else {
        return Ok(());
    };
    let input = Input::retry(None, Some(ended.retries));
    control::change(node, run, input).await
}
