//! Registers the artifacts and results of a run's steps, and searches for earlier ones.
//!
//! Both are in other shards than the run. They are stored before the success of the step is proposed, so
//! they exist when the success is visible. Storing them twice has no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use futures::future::try_join_all;
use meson_backoff::Backoff;
use meson_core::expression::ArtifactRef;
use meson_core::ids::Instance;
use meson_core::owner::Owner;
use meson_core::run::{Input, Outcome, ResolvedArtifact, ResultKey, Reuse};
use serde_json::Value;
use tracing::warn;

use super::RunActor;
use super::inbox::PendingInput;
use crate::catalog::artifacts::{FindArtifact, PutArtifact};
use crate::catalog::copies::files_in;
use crate::catalog::results::{self, FindResult, PutResult, StepResult};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::ArtifactEntry;
use crate::routing::{Node, ShardCall};

/// Pause before a call to the registry is repeated. It doubles each time.
const FIRST_RETRY: Duration = Duration::from_millis(50);
const MAX_RETRY: Duration = Duration::from_secs(5);

/// What a successful attempt leaves for later runs.
pub(super) struct NewResults {
    artifacts: Vec<ArtifactEntry>,
    shard: ShardKey,
    /// `None`: later runs must not reuse it.
    result: Option<PutResult>,
}

impl RunActor {
    /// Returns the shard and the key of a result. Confined results stay in the group of their run. Only runs with the same
    /// residency reuse them.
    fn result_place(&self, mut key: ResultKey) -> (ShardKey, ResultKey) {
        let residency = &self.run.definition().residency;
        if residency.is_anywhere() {
            return (ShardKey::result(&key.series), key);
        }
        key.series = format!("{}@{residency}", key.series);
        (ShardKey::result(&key.series).near(&self.seed.run), key)
    }

    /// Returns what to store before this input is decided. `None`: nothing. Removes [`ResultKey::INCOMPLETE`].
    pub(super) fn new_results(&self, input: &mut Input) -> Option<NewResults> {
        let Input::Ended {
            instance,
            attempt,
            outcome: Outcome::Succeeded { outputs },
            ..
        } = input
        else {
            return None;
        };
        let is_reusable = outputs.remove(ResultKey::INCOMPLETE).is_none();
        let (spec, key) = self.run.reusable(instance, *attempt)?;
        // If an output is missing, nothing is stored, and the run's decision fails the attempt.
        if !spec.outputs.iter().all(|name| outputs.contains_key(name)) {
            return None;
        }
        let (shard, key) = self.result_place(key);
        let is_shared = self.run.definition().residency.is_anywhere();
        let (task, now) = (spec.task, self.seed.node.now());
        let artifacts: Option<Vec<ArtifactEntry>> = spec
            .produces
            .into_iter()
            .map(|artifact| {
                let blob = ArtifactRef::from_value(outputs.get(&artifact.name)?)?;
                Some(ArtifactEntry {
                    name: artifact.name,
                    id: artifact.id,
                    blob,
                    run: self.seed.run.clone(),
                    step: task.step.clone(),
                    task: task.clone(),
                    // All regions have the registry.
                    outputs: if is_shared {
                        outputs.clone()
                    } else {
                        Outputs::new()
                    },
                    created_at: now,
                    // The leader of the registry decides.
                    announced: false,
                    owner: Some(self.run.header().owner.clone()),
                    depth: self.run.header().depth(),
                })
            })
            .collect();
        Some(NewResults {
            artifacts: artifacts?,
            shard,
            result: is_reusable.then(|| PutResult {
                series: key.series,
                result: StepResult {
                    task,
                    outputs: outputs.clone(),
                    parts: key.parts,
                    used_at: now,
                },
            }),
        })
    }

    /// Stores artifacts and results, and then processes the input. The sender of the input waits, so the
    /// resource manager's update is not acknowledged yet. If this actor stops, the update is sent
    /// again.
    pub(super) fn register_first(
        &self,
        new: NewResults,
        input: PendingInput,
        ctx: &mut Context<Self>,
    ) {
        let (node, shard) = (self.seed.node.clone(), self.seed.shard.clone());
        let registered = async move {
            for entry in new.artifacts {
                let key = ShardKey::artifact(&entry.name, &entry.id);
                let call = PutArtifact(Box::new(entry));
                retry(PutArtifact::ACTION, || node.call(&key, call.clone())).await;
            }
            if let Some(result) = new.result
                && results::are_supported(&shard).await
            {
                retry(PutResult::ACTION, || node.call(&new.shard, result.clone())).await;
            }
        };
        ctx.spawn(registered.into_actor(self).map(move |(), actor, ctx| {
            actor.inbox.push(input);
            actor.process_inbox(ctx);
        }));
    }

    /// Searches for an earlier result of a step, to find out whether the step has to run.
    pub(super) fn look_up(
        &self,
        instance: Instance,
        key: Option<Box<ResultKey>>,
        artifacts: Vec<ResolvedArtifact>,
        ctx: &mut Context<Self>,
    ) {
        let (node, shard) = (self.seed.node.clone(), self.seed.shard.clone());
        let (force, owner) = (self.run.header().force, self.run.header().owner.clone());
        let (place, copier) = (key.map(|it| self.result_place(*it)), self.copier());
        let found = async move {
            let Some(place) = place.filter(|_| !force) else {
                return (None, None);
            };
            let found = find(
                &node,
                results::are_supported(&shard).await,
                place,
                (&owner, &artifacts),
            )
            .await;
            // A regional run may have stored the result.
            if let (Some(outputs), Some(copier)) = (&found.0, copier)
                && let Err(error) = copier.copy(&files_in(outputs)).await
            {
                return (
                    None,
                    Some(Reuse::Not(format!(
                        "its files are not in two regions: {error}"
                    ))),
                );
            }
            found
        };
        ctx.spawn(found.into_actor(self).map(move |found, actor, ctx| {
            let (found, reuse) = found;
            if found.is_none() && actor.run.takes_over(&instance) {
                return actor.take_over(instance, reuse, ctx);
            }
            let input = Input::ArtifactsLookedUp {
                instance,
                found,
                reuse,
            };
            actor.inbox.push_internal(input);
            actor.process_inbox(ctx);
        }));
    }
}

type Outputs = BTreeMap<String, Value>;

/// Searches for the outputs of an earlier result. In cluster version 1, only artifacts are reused, by all workflows.
/// Such artifacts remain usable after an upgrade.
async fn find(
    node: &Node,
    has_results: bool,
    (shard, key): (ShardKey, ResultKey),
    artifacts: (&Owner, &[ResolvedArtifact]),
) -> (Option<Outputs>, Option<Reuse>) {
    let by_id = key.parts.is_empty();
    let mut reuse = None;
    if has_results {
        let found = retry(FindResult::ACTION, || {
            node.call(&shard, FindResult(key.clone()))
        });
        let found = found.await;
        if found.outputs.is_some() || !by_id {
            return (found.outputs, Some(found.reuse));
        }
        reuse = Some(found.reuse);
    } else if !by_id {
        return (None, None);
    }
    let old = retry(FindArtifact::ACTION, || {
        find_outputs(node, artifacts, has_results)
    });
    match old.await {
        Some((outputs, run)) => (Some(outputs), reuse.map(|_| Reuse::From(run))),
        None => (None, reuse),
    }
}

/// Returns the outputs of the step that produced these artifacts, and its run. `None`: an artifact is missing.
/// If several attempts produced them, returns the outputs of the newest attempt, with the blob of
/// each artifact. With `only_old`, artifacts that were stored in a later cluster version than 1 count as missing.
async fn find_outputs(
    node: &Node,
    (owner, artifacts): (&Owner, &[ResolvedArtifact]),
    only_old: bool,
) -> Result<Option<(Outputs, String)>, EngineError> {
    let entries = artifacts.iter().map(|artifact| async move {
        let key = ShardKey::artifact(&artifact.name, &artifact.id);
        let (name, id) = (artifact.name.clone(), artifact.id.clone());
        let owner = Some(owner.clone());
        node.call(&key, FindArtifact { name, id, owner }).await
    });
    let entries: Option<Vec<_>> = try_join_all(entries).await?.into_iter().collect();
    let usable = |entry: &ArtifactEntry| !only_old || !entry.announced;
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

/// Repeats a call until it succeeds.
async fn retry<T, F>(action: &'static str, call: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, EngineError>>,
{
    let mut backoff = Backoff::new(FIRST_RETRY, MAX_RETRY);
    loop {
        match call().await {
            Ok(value) => return value,
            Err(error) => warn!(%error, "cannot {action}, trying again"),
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}
