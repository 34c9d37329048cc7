//! Shows what a run has reserved, and its price.

use meson_core::ids::RunId;
use meson_core::run::view::{Ledger, RunCost};

use super::Engine;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::{Leader, ShardCall, shard_call};

/// Events read at a time.
const EVENTS: usize = 1_000;

impl Engine {
    /// Adds up all attempts of a run, with the present prices.
    ///
    /// # Errors
    /// The run does not exist, or its shard is unavailable.
    pub async fn cost(&self, run: &RunId) -> Result<RunCost, EngineError> {
        let call = ReadCost { run: run.clone() };
        self.node.call(&ShardKey::run(run), call).await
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
        let plan = reader.plan(&header.definition, node.definitions())?;
        let (mut ledger, mut seen) = (Ledger::new(plan.definition()), 0);
        loop {
            let page = reader.events(&self.run, seen, EVENTS)?;
            page.iter().for_each(|entry| ledger.add(&entry.event));
            match page.last() {
                Some(last) => seen = last.seq,
                None => return Ok(ledger.finish(&node.options().prices, node.now())),
            }
            tokio::task::yield_now().await;
        }
    }
}
