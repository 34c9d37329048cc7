//! Registers the artifacts and results of a run's steps, and searches for earlier ones.
//!
//! Both are stored before the success of the step is proposed, so they exist when the success is visible.
//! The artifacts of a regional run may then still be in its [`outbox`]. Storing them twice has no effect.

use std::collections::btree_map::{BTreeMap, Entry};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use futures::future::join_all;
use meson_backoff::Backoff;
use meson_core::expression::ArtifactRef;
use meson_core::ids::Instance;
use meson_core::run::judge::{Cached, Files, Present, Verdict};
use meson_core::run::{Input, Outcome, Questions, ResolvedArtifact, ResultKey, Reuse};
use tokio::sync::{Mutex, Semaphore};
use tracing::warn;

use super::RunActor;
use super::inbox::PendingInput;
use super::lookout::{Lookout, Purpose};
use crate::actors::ActorLeader;
use crate::catalog::artifacts::PutArtifact;
use crate::catalog::copies::files_in;
use crate::catalog::groups::stands_alone;
use crate::catalog::outbox;
use crate::catalog::results::{
    FindResult, Finding, Outputs, PutResult, Recipient, Results, StepResult,
};
use crate::catalog::{present, secrets};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::ArtifactEntry;
use crate::routing::{Node, ShardCall};

/// Earlier results whose files one run checks at a time.
pub(super) const CHECKS: usize = 32;
/// Pause before a call to the registry is repeated. It doubles each time.
const FIRST_RETRY: Duration = Duration::from_millis(50);
const MAX_RETRY: Duration = Duration::from_secs(5);

/// What a successful attempt leaves for later runs.
pub(super) struct NewResults {
    artifacts: Vec<ArtifactEntry>,
    /// `None`: later runs must not reuse it.
    result: Option<PutResult>,
}

/// The files of this run that differ from other bundles, by the digests of these.
#[derive(Clone, Default)]
pub(super) struct Compared(Rc<Mutex<BTreeMap<Option<String>, Files>>>);

impl Compared {
    async fn files(&self, node: &Node, old: Option<String>, new: Option<&str>) -> Files {
        match self.0.lock().await.entry(old) {
            Entry::Occupied(known) => known.get().clone(),
            // A bundle in a lost region repeats the step, and must not stop the run.
            Entry::Vacant(unknown) => {
                let files = Box::pin(present::files(node, unknown.key().as_deref(), new)).await;
                unknown.insert(files.ok().flatten()).clone()
            }
        }
    }
}

/// Judges the result that the cache has found.
async fn judge(
    results: &Results,
    cached: &Cached,
    found: &Finding,
    files: Files,
    lookout: &Lookout,
    checks: &Semaphore,
) -> Verdict {
    let (provenance, mut questions) = (found.provenance.as_deref(), Questions::default());
    if let Some(provenance) = provenance {
        questions.add(&cached.site, &provenance.reads, true);
    }
    lookout.expect(questions.paths.clone());
    let _permit = checks.acquire().await;
    let shells = present::of_shells(&results.leader.node, &results.run, questions.shells, None);
    let mut present = Present {
        files,
        ..shells.await
    };
    if let Some(Reuse::From(run)) = found.reuse.as_ref().filter(|_| !questions.paths.is_empty())
        && let Ok(run) = run.parse()
    {
        lookout.expect_run(run, results.owner.clone()).await;
    }
    present.sights = lookout.look(questions.paths, Purpose::Cache).await;
    present.secrets =
        secrets::digests(&results.leader.node, &cached.site.owner, &cached.secrets).await;
    let none = Outputs::new();
    cached.judge(
        found.outputs.as_ref().unwrap_or(&none),
        provenance,
        &present,
    )
}

impl RunActor {
    fn results(&self) -> Results {
        Results {
            leader: self.seed.leader(),
            run: self.seed.run.clone(),
            owner: self.run.header().owner.clone(),
            residency: self.run.definition().residency.clone(),
        }
    }

    pub(super) fn recipient(&self, instance: &Instance) -> Option<Recipient> {
        let (definition, owner) = (self.run.definition(), &self.run.header().owner);
        let step = definition.step(instance.node)?;
        let route = self
            .seed
            .node
            .route(&self.seed.run, &step.pool, &step.regions);
        Some(Recipient {
            owners: [owner.clone(), step.owner_or(owner).clone()],
            residency: definition.residency.clone(),
            regions: route.pools().iter().map(|it| it.region.clone()).collect(),
        })
    }

    /// Returns what to store before this input is decided. `None`: nothing. Removes [`ResultKey::INCOMPLETE`].
    pub(super) fn new_results(&self, input: &mut Input) -> Option<NewResults> {
        let Input::Ended {
            instance,
            attempt,
            outcome: Outcome::Succeeded { outputs },
            reads,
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
        let cached = self.run.cached(instance);
        let provenance = cached.map(|it| it.provenance(reads.as_deref()));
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
            result: is_reusable.then(|| PutResult {
                series: key.series,
                is_copy: false,
                result: StepResult {
                    task,
                    outputs: outputs.clone(),
                    parts: key.parts,
                    used_at: now,
                    provenance: provenance.map(Box::new),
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
        let results = self.results();
        let leader = self.seed.node.leader_in(&self.seed.shard, self.seed.term);
        let registered = async move {
            join_all(new.artifacts.iter().map(|it| register(&leader, it))).await;
            // A run that reuses the result registers no artifacts, so they come first.
            if let Some(result) = new.result {
                retry(PutResult::ACTION, || results.put(result.clone())).await;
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
        let (results, copier, checks) = (self.results(), self.copier(), Arc::clone(&self.checks));
        let (force, recipient) = (self.run.header().force, self.recipient(&instance));
        let (cached, compared) = (self.run.cached(&instance), self.compared.clone());
        let (bundle, lookout) = (self.run.header().bundle.clone(), Rc::clone(&self.lookout));
        let found = async move {
            let (Some(key), Some(recipient), false) = (key, recipient, force) else {
                return (None, None, None);
            };
            let found = retry(FindResult::ACTION, || {
                Box::pin(results.find(&key, &artifacts))
            })
            .await;
            let miss = |why: String| {
                let reuse = found.reuse.as_ref().map(|_| Reuse::Not(why));
                (None, reuse, None)
            };
            if let Some(cached) = cached.filter(|_| found.outputs.is_some()) {
                let old = found.provenance.as_ref().and_then(|it| it.bundle.clone());
                let files = compared.files(&results.leader.node, old, bundle.as_deref());
                let files = files.await;
                let verdict = Box::pin(judge(&results, &cached, &found, files, &lookout, &checks));
                if let Verdict::Repeat(why) = verdict.await {
                    return miss(why);
                }
            }
            let files = found.outputs.as_ref().map(files_in).unwrap_or_default();
            if !files.is_empty() {
                let _permit = checks.acquire().await;
                if let Err(cause) = recipient.receive(&results.leader.node, &files).await {
                    return miss(format!("its files cannot be read: {cause}"));
                }
                // A regional run may have stored the result.
                if let Some(copier) = copier
                    && let Err(error) = copier.copy(&files).await
                {
                    return miss(format!("its files are not in two regions: {error}"));
                }
            }
            if let Some(copy) = found.copy {
                retry(PutResult::ACTION, || results.put(copy.clone())).await;
            }
            let reads = found.provenance.map(|it| Box::new(it.reads));
            (found.outputs, found.reuse, reads)
        };
        ctx.spawn(found.into_actor(self).map(move |found, actor, ctx| {
            let (found, reuse, reads) = found;
            if found.is_none() && actor.run.takes_over(&instance) {
                return actor.take_over(instance, reuse, ctx);
            }
            let input = Input::ArtifactsLookedUp {
                instance,
                found,
                reuse,
                reads,
            };
            actor.inbox.push_internal(input);
            actor.process_inbox(ctx);
        }));
    }
}

/// Completes when an artifact is in the registry, or in the outbox of its run's shard.
async fn register(leader: &ActorLeader, entry: &ArtifactEntry) {
    if stands_alone(&leader.node, &leader.shard) {
        retry(PutArtifact::ACTION, || outbox::add(leader, entry.clone())).await;
        return leader.node.outbox_work().notify_one();
    }
    let key = ShardKey::artifact(&entry.name, &entry.id);
    let call = PutArtifact(Box::new(entry.clone()));
    retry(PutArtifact::ACTION, || leader.node.call(&key, call.clone())).await;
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
