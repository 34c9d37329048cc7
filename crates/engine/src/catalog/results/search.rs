//! Selects the shard of a result, and searches the places that had the results of a run before.

use futures::future::try_join_all;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::residency::Residency;
use meson_core::run::judge::Provenance;
use meson_core::run::{ResolvedArtifact, ResultKey, Reuse};

use super::{FindResult, FoundResult, Outputs, PeekResult, PutResult, StepResult};
use crate::catalog::artifacts::FindArtifact;
use crate::catalog::groups::stands_alone;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::ArtifactEntry;
use crate::routing::Leader;

/// The results that a run can reuse.
pub(crate) struct Results {
    /// The leader of the run's shard.
    pub(crate) leader: Leader,
    pub(crate) run: RunId,
    pub(crate) owner: Owner,
    pub(crate) residency: Residency,
}

/// The outcome of a search.
#[derive(Default)]
pub(crate) struct Finding {
    /// `None`: the step must run.
    pub(crate) outputs: Option<Outputs>,
    /// `None`: the cluster has version 1.
    pub(crate) reuse: Option<Reuse>,
    pub(crate) provenance: Option<Box<Provenance>>,
    /// Set if another group has the result. It expires there, so the run's group needs a copy.
    pub(crate) copy: Option<PutResult>,
}

impl From<FoundResult> for Finding {
    fn from(found: FoundResult) -> Self {
        Self {
            outputs: found.outputs,
            reuse: Some(found.reuse),
            provenance: found.provenance,
            copy: None,
        }
    }
}

impl Results {
    fn stands_alone(&self) -> bool {
        stands_alone(&self.leader.node, &self.leader.shard)
    }

    /// Returns the shard and the stored name of a series. Only runs with the same residency share results.
    fn place(&self, series: &str) -> (ShardKey, String) {
        let (series, is_near) = match self.residency.is_anywhere() {
            true => (series.to_owned(), self.stands_alone()),
            false => (format!("{series}@{}", self.residency), true),
        };
        let key = ShardKey::result(&series);
        (if is_near { key.near(&self.run) } else { key }, series)
    }

    pub(crate) async fn put(&self, call: PutResult) -> Result<(), EngineError> {
        let (shard, series) = self.place(&call.series);
        self.leader
            .node
            .call(&shard, PutResult { series, ..call })
            .await
    }

    /// Searches for an earlier result. Artifacts that were stored in cluster version 1 are results too, for all workflows.
    pub(crate) async fn find(
        &self,
        key: &ResultKey,
        artifacts: &[ResolvedArtifact],
    ) -> Result<Finding, EngineError> {
        let mut found = self.find_result(key).await?;
        if found.outputs.is_none()
            && key.parts.is_empty()
            && let Some((outputs, run)) = self.find_outputs(artifacts).await?
        {
            found.outputs = Some(outputs);
            found.reuse = Some(Reuse::From(run));
        }
        Ok(found)
    }

    /// Asks the run's group, and then its predecessors. So a new result hides all older ones.
    async fn find_result(&self, key: &ResultKey) -> Result<Finding, EngineError> {
        let (node, (place, series)) = (&self.leader.node, self.place(&key.series));
        let parts = key.parts.clone();
        let call = PeekResult(ResultKey { series, parts });
        let mut closest = node.call(&place, FindResult(call.0.clone())).await?;
        if closest.is_final() || !self.stands_alone() {
            return Ok(closest.into());
        }
        let earlier = node.topology().layout.earlier_shards(&place);
        for shard in earlier
            .into_iter()
            .filter_map(|it| node.consensus().shard(it))
        {
            let found = node.read_stale(&shard, &call).await;
            if let Some(found) = found.filter(|it| it.is_final() || closest.others == 0) {
                closest = found;
            }
            if closest.is_final() {
                break;
            }
        }
        let hit = closest.task.clone().zip(closest.outputs.clone());
        let copy = hit.map(|(task, outputs)| PutResult {
            series: key.series.clone(),
            result: StepResult {
                task,
                outputs,
                parts: key.parts.clone(),
                used_at: node.now(),
                provenance: closest.provenance.clone(),
            },
            is_copy: true,
        });
        Ok(Finding {
            copy,
            ..Finding::from(closest)
        })
    }

    /// Returns the outputs of the step that produced these artifacts, and its run. `None`: an artifact is missing.
    /// If several attempts produced them, returns the outputs of the newest attempt, with the blob of
    /// each artifact. Artifacts that were stored in a later cluster version than 1 count as missing.
    async fn find_outputs(
        &self,
        artifacts: &[ResolvedArtifact],
    ) -> Result<Option<(Outputs, String)>, EngineError> {
        let entries = artifacts.iter().map(|it| self.find_artifact(it));
        let entries: Option<Vec<_>> = try_join_all(entries).await?.into_iter().collect();
        let usable = |entry: &ArtifactEntry| !entry.announced;
        let Some(mut entries) = entries.filter(|entries| entries.iter().all(usable)) else {
            return Ok(None);
        };
        entries.sort_by(|a, b| a.recency().cmp(&b.recency()));
        let Some(newest) = entries.last() else {
            return Ok(None);
        };
        let mut outputs = newest.outputs.clone();
        for entry in &entries {
            outputs.insert(entry.name.clone(), entry.blob.to_value());
        }
        Ok(Some((outputs, newest.run.to_string())))
    }

    async fn find_artifact(
        &self,
        artifact: &ResolvedArtifact,
    ) -> Result<Option<ArtifactEntry>, EngineError> {
        let (node, key) = (
            &self.leader.node,
            ShardKey::artifact(&artifact.name, &artifact.id),
        );
        let call = FindArtifact {
            name: artifact.name.clone(),
            id: artifact.id.clone(),
            owner: Some(self.owner.clone()),
        };
        if let Some(shard) = node.shard_at(&key) {
            let found = node.read_stale(&shard, &call).await;
            if found.is_some() || self.stands_alone() {
                return Ok(found.flatten());
            }
        }
        node.call(&key, call).await
    }
}
