//! Shows what a run has reserved, and its price.

use futures::future::{BoxFuture, join_all};
use meson_core::definition::StepKind;
use meson_core::ids::{RunId, TaskId};
use meson_core::run::RunEvent;
use meson_core::run::view::{Ledger, RunCost};

use super::Engine;
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::routing::{Leader, Node, ShardCall, shard_call};
use crate::runs::ids::child_run_id;

/// Events read at a time.
const EVENTS: usize = 1_000;
/// Called runs read at a time.
const CHILDREN: usize = 32;

impl Engine {
    /// Adds up all attempts of a run and of the workflows that it calls, with the present prices.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    #[boxed]
    pub async fn cost(&self, run: &RunId) -> Result<RunCost, EngineError> {
        of_run(Node::clone(&self.node), run.clone()).await
    }
}

shard_call! {
    pub(super) struct ReadCost as Cost {
        run: RunId,
    } -> RunCost;
}

impl ShardCall for ReadCost {
    const ACTION: &'static str = "add up the cost of the run";

    async fn serve(self, leader: Leader) -> Result<RunCost, EngineError> {
        let (node, reader) = (&leader.node, leader.read().await?);
        let header = reader.existing_header(&self.run)?;
        let plan = reader.plan(&header, node.definitions())?;
        let (mut ledger, mut seen) = (Ledger::new(plan.definition()), 0);
        let (ending, mut children) = (node.topology().ending_of(&self.run), Vec::new());
        let child = |event: &RunEvent| {
            let RunEvent::AttemptStarted {
                instance, attempt, ..
            } = event
            else {
                return None;
            };
            // The run of another owner may be private.
            let step = plan
                .step(instance.node)
                .filter(|it| *it.owner_or(&header.owner) == header.owner)?;
            let StepKind::Workflow { definition, .. } = &step.kind else {
                return None;
            };
            let task = TaskId::of_attempt(&self.run, &step.name, &instance.path, *attempt);
            Some((
                child_run_id(&definition.name, &task, ending, header.date_of_children()).ok()?,
                task.step,
            ))
        };
        loop {
            let page = reader.events(&self.run, seen, EVENTS)?;
            page.iter().for_each(|entry| ledger.add(&entry.event));
            children.extend(page.iter().filter_map(|entry| child(&entry.event)));
            let Some(last) = page.last() else { break };
            seen = last.seq;
            tokio::task::yield_now().await;
        }
        let mut cost = ledger.finish(&node.options().prices, node.now());
        for chunk in children.chunks(CHILDREN) {
            let read = join_all(Vec::from_iter(
                chunk
                    .iter()
                    .map(|(run, _)| of_run(node.clone(), run.clone())),
            ))
            .await;
            for ((_, step), read) in chunk.iter().zip(read) {
                match read {
                    // The attempt has continued an earlier run, or its run is deleted.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    read => cost.add_called(step, read?),
                }
            }
        }
        Ok(cost)
    }
}

fn of_run(node: Node, run: RunId) -> BoxFuture<'static, Result<RunCost, EngineError>> {
    Box::pin(async move { node.call(&ShardKey::run(&run), ReadCost { run }).await })
}
