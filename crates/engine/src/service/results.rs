//! Serves the results of a loop to the executor of a later step.

use meson_core::ids::{RunId, TaskId};
use meson_core::run::Gathered;
use meson_core::run::pages::{self, ResultsPage};
use meson_protocol::calls::{ReadResults, Results};

use super::Engine;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::codec;
use crate::routing::{Leader, ShardCall, shard_call};

impl Engine {
    /// Returns a page of results. `None`: the attempt has no grant for them.
    ///
    /// # Errors
    /// The run no longer has the loop, or its shard is unavailable.
    #[boxed]
    pub async fn results_of_loop(
        &self,
        task: &TaskId,
        ReadResults { of, grant, first }: ReadResults,
    ) -> Result<Option<Results>, EngineError> {
        if !self.verify_input(task, &of.id(), grant.expose()) {
            return Ok(None);
        }
        let run = task.run.clone();
        let call = ReadPage { run, of, first };
        let page = self.node.call(&ShardKey::run(&task.run), call).await?;
        let grants = self.grants_for(task, &page.results);
        Ok(Some(Results { page, grants }))
    }
}

shard_call! {
    /// Reads a page of the results of a loop.
    pub(super) struct ReadPage as LoopResults {
        run: RunId,
        of: Gathered,
        first: u32,
    } -> ResultsPage;
}

impl ShardCall for ReadPage {
    const ACTION: &'static str = "read the results of a loop";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<ResultsPage, EngineError> {
        let reader = leader.read().await?;
        let plan = reader.plan_of(&self.run, leader.node.definitions())?;
        let page = meson_consensus::blocking(move || {
            pages::page(&plan, &reader.records(&self.run), &self.of, self.first)
        });
        let page = page.await.map_err(codec)?;
        page.map_err(|error| EngineError::BadInput {
            action: Self::ACTION,
            reason: error.to_string(),
            remedy: "retry the run from the loop".to_owned(),
        })
    }
}
