//! Refuses new runs while the leader of their shard has too much load, or the disks of the shard are full.
//!
//! Child runs always pass: their parents could not end without them. So does a run for which its schedule has cancelled the
//! previous one.

use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::run::RunHeader;

use super::ActorLeader;
use super::load::Counted;
use crate::admission::refused;
use crate::foundation::error::{EngineError, Overload};

impl ActorLeader {
    /// Admits a submission. The result counts for the run during its commit.
    pub(super) async fn admit_run(
        &self,
        action: &'static str,
        header: &RunHeader,
        is_replacement: bool,
    ) -> Result<Counted, EngineError> {
        // A repeated submission gets its run.
        if !is_replacement
            && let Err(error) = self.require_room(action, header)
            && self.read().await?.header(&header.id)?.is_none()
        {
            self.node.metrics().runs_refused.inc();
            return Err(error);
        }
        Ok(self.node.load().count(&header.owner))
    }

    /// Admits the retry of a run that had `after` retries. A repeated request passes.
    pub(super) async fn admit_retry(
        &self,
        run: &RunId,
        after: Option<u32>,
    ) -> Result<(), EngineError> {
        let reader = self.read().await?;
        let retries = reader.status(run)?.unwrap_or_default().generation;
        if reader.is_active(run)? || after.is_some_and(|after| retries > after) {
            return Ok(());
        }
        let header = reader.existing_header(run)?;
        if let Err(error) = self.require_room("retry the run", &header) {
            self.node.metrics().runs_refused.inc();
            return Err(error);
        }
        if retries > 0 || header.refusal.is_none() {
            return Ok(());
        }
        let plan = reader.plan(&header, self.node.definitions())?;
        drop(reader);
        let definition = Definition::clone(plan.definition());
        Box::pin(refused::admit(&self.node, header, definition)).await
    }

    fn require_room(&self, action: &'static str, header: &RunHeader) -> Result<(), EngineError> {
        if header.parent.is_some() {
            return Ok(());
        }
        self.require_space(action)?;
        match self.node.load().excess_for(&header.owner) {
            None => Ok(()),
            Some(excess) => Err(EngineError::Overloaded {
                action,
                cause: Overload::Load,
                reason: format!("node {} has {excess}", self.node.consensus().node_id()),
            }),
        }
    }
}
