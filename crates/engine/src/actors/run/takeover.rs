//! Gets the work of a step from the run that this one continues. The earlier run is loaded once, for the first step.

use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use meson_core::definition::StepKind;
use meson_core::ids::{Instance, RunId};
use meson_core::residency::Residency;
use meson_core::run::judge::{Present, Site, Verdict};
use meson_core::run::takeover::{Found, Takeover};
use meson_core::run::{Input, Origin, Questions, Reuse, Taken};
use tokio::sync::Semaphore;
use tracing::warn;

use super::RunActor;
use super::lookout::{Lookout, Purpose};
use crate::catalog::copies::{Copier, files_in};
use crate::catalog::present;
use crate::catalog::results::Recipient;
use crate::foundation::error::EngineError;
use crate::routing::Node;
use crate::runs::earlier::curves::Curves;
use crate::runs::earlier::{self, OpenEarlier};

const TRY_EVERY: Duration = Duration::from_secs(1);
/// The number of steps whose metrics and files are copied at a time.
const PARALLEL: usize = 32;

pub(super) enum Source {
    /// The steps that wait for the earlier run, each with the answer of the cache.
    Loading(Vec<(Instance, Option<Reuse>)>),
    Loaded(Takeover, Rc<Transfer>),
    /// Why the earlier run cannot be used.
    Gone(String),
}

/// Brings to this run what was found for a step.
pub(super) struct Transfer {
    node: Node,
    run: RunId,
    residency: Residency,
    origin: Origin,
    copier: Option<Copier>,
    curves: Curves,
    slots: Semaphore,
    lookout: Rc<Lookout>,
}

impl RunActor {
    /// Ends the search of a step for earlier work. `missed` explains why the cache has no result for it.
    pub(super) fn take_over(
        &mut self,
        instance: Instance,
        missed: Option<Reuse>,
        ctx: &mut Context<Self>,
    ) {
        let (found, transfer) = match &mut self.source {
            Source::Loading(waiting) => {
                waiting.push((instance, missed));
                if waiting.len() == 1 {
                    self.load_source(ctx);
                }
                return;
            }
            Source::Gone(why) => {
                let taken = Taken::not(why.clone());
                return self.give(instance, taken, ctx);
            }
            Source::Loaded(takeover, transfer) => (
                self.run.find_earlier(takeover, &instance),
                Rc::clone(transfer),
            ),
        };
        let Some(found) = found else {
            let taken =
                missed.map_or_else(|| Taken::not("the earlier run has not run it"), Taken::from);
            return self.give(instance, taken, ctx);
        };
        // The cache knows best why it has no result.
        if let (Some(missed), Reuse::Not(_)) = (missed, &found.taken.reuse) {
            return self.give(instance, missed.into(), ctx);
        }
        let called = self
            .run
            .definition()
            .step(instance.node)
            .and_then(|step| match &step.kind {
                StepKind::Workflow { definition, .. } => Some(OpenEarlier {
                    may_run: false,
                    run: found.task.run.clone(),
                    owner: step.owner_or(&self.run.header().owner).clone(),
                    residency: definition.residency.clone(),
                }),
                _ => None,
            });
        let (at, recipient) = (instance.clone(), self.recipient(&instance));
        let site = self.run.site(&instance).unwrap_or_default();
        let taken = async move {
            let _slot = transfer.slots.acquire().await;
            let verdict = match found.doubt.clone() {
                Some(why) => Verdict::Ask(why),
                None => Box::pin(transfer.judge_again(&found, &site)).await,
            };
            if matches!(verdict, Verdict::Repeat(_) | Verdict::Ask(_)) {
                return Err(verdict);
            }
            let taken =
                patiently(|| transfer.bring(&found, &at, called.clone(), recipient.as_ref())).await;
            Ok(taken.unwrap_or_else(|error| Taken::not(error.to_string())))
        };
        ctx.spawn(
            taken
                .into_actor(self)
                .map(move |taken, actor, ctx| match taken {
                    Ok(taken) => actor.give(instance, taken, ctx),
                    Err(verdict) => actor.withhold(instance, verdict, ctx),
                }),
        );
    }

    /// Lets a step run again, or fail with a question.
    fn withhold(&mut self, instance: Instance, verdict: Verdict, ctx: &mut Context<Self>) {
        if let Source::Loaded(takeover, _) = &mut self.source {
            takeover.note_changed(&instance);
        }
        match verdict {
            Verdict::Repeat(why) => self.give(instance, Taken::not(why), ctx),
            Verdict::Ask(reason) => {
                self.inbox
                    .push_internal(Input::Doubted { instance, reason });
                self.process_inbox(ctx);
            }
            Verdict::Keep | Verdict::Resume => {}
        }
    }

    fn give(&mut self, instance: Instance, taken: Taken, ctx: &mut Context<Self>) {
        self.inbox.push_internal(Input::TakenOver {
            instance,
            taken: Box::new(taken),
        });
        self.process_inbox(ctx);
    }

    fn load_source(&self, ctx: &mut Context<Self>) {
        let (node, header) = (self.seed.node.clone(), self.run.header());
        let Some(origin) = header.from.as_deref().cloned() else {
            return;
        };
        let (run, bundle) = (header.id.clone(), header.bundle.clone());
        let open = OpenEarlier {
            may_run: false,
            run: origin.run.clone(),
            owner: header.owner.clone(),
            residency: self.run.definition().residency.clone(),
        };
        let lookout = Rc::clone(&self.lookout);
        let loaded = async move {
            let load = || async {
                let (mut all, mut curves) = (open.clone().load(&node).await?, Curves::default());
                let Questions { shells, paths, .. } = present::questions(&all);
                let sights = lookout.look(paths, Purpose::Takeover).await;
                present::add_to(&node, &mut all, &run, bundle.as_deref(), shells, sights).await?;
                if let Some(stores) = &node.options().stores {
                    for it in &all {
                        curves
                            .add_run(stores, &it.header().id)
                            .await
                            .map_err(unavailable)?;
                    }
                }
                Ok((all, curves))
            };
            patiently(load).await
        };
        ctx.spawn(loaded.into_actor(self).map(move |loaded, actor, ctx| {
            let source = match loaded {
                Ok((all, curves)) => {
                    let (node, run) = (Node::clone(&actor.seed.node), actor.seed.run.clone());
                    let transfer = Transfer {
                        node,
                        run,
                        origin,
                        residency: actor.run.definition().residency.clone(),
                        copier: actor.copier(),
                        curves,
                        slots: Semaphore::new(PARALLEL),
                        lookout: Rc::clone(&actor.lookout),
                    };
                    Source::Loaded(actor.run.takeover(all), Rc::new(transfer))
                }
                Err(error) => Source::Gone(error.to_string()),
            };
            if let Source::Loading(waiting) = std::mem::replace(&mut actor.source, source) {
                for (instance, missed) in waiting {
                    actor.take_over(instance, missed, ctx);
                }
            }
        }));
    }
}

impl Transfer {
    /// The facts are from the start of the run. A cached step or a called workflow may have written outside data since.
    async fn judge_again(&self, found: &Found, site: &Site) -> Verdict {
        let is_judged = found.taken.outputs.is_some() && !found.is_wished;
        let reads = found.taken.reads.as_deref();
        let Some(reads) = reads.filter(|it| is_judged && !it.outside.is_empty()) else {
            return Verdict::Keep;
        };
        let paths = [(site.clone(), reads.outside.keys().cloned().collect())].into();
        let present = Present {
            sights: self.lookout.look(paths, Purpose::Takeover).await,
            own: found.own.clone(),
            key: Some(self.node.secret().name_key()),
            ..Present::default()
        };
        present.judge_outside(reads, site, &found.task.step)
    }

    async fn bring(
        &self,
        found: &Found,
        to: &Instance,
        called: Option<OpenEarlier>,
        recipient: Option<&Recipient>,
    ) -> Result<Taken, EngineError> {
        let taken = found.taken.clone();
        if let Some(open) = called {
            let origin = earlier::child(&self.node, found, open, &self.origin).await?;
            return Ok(origin.map_or(taken, |it| Reuse::Called(it).into()));
        }
        if matches!(taken.reuse, Reuse::Not(_)) {
            return Ok(taken);
        }
        if !earlier::is_unchanged(&self.node, found).await? {
            return Ok(Taken::not(format!(
                "run {} was deleted or retried in the meantime",
                found.task.run
            )));
        }
        let mut files = taken.outputs.as_ref().map(files_in).unwrap_or_default();
        if let Some(kept) = &taken.files {
            files.extend(kept.digest.parse::<meson_artifacts::Digest>().ok());
        }
        if let Some(recipient) = recipient.filter(|_| !files.is_empty())
            && let Err(cause) = recipient.receive(&self.node, &files).await
        {
            return Ok(Taken::not(format!("its files cannot be read: {cause}")));
        }
        if let Some(copier) = &self.copier {
            let folders = taken.training.iter().flat_map(|it| &it.folders);
            files
                .extend(folders.filter_map(|it| it.digest.parse::<meson_artifacts::Digest>().ok()));
            if let Err(error) = copier.copy(&files).await {
                return Ok(Taken::not(format!(
                    "its files are not in two regions: {error}"
                )));
            }
        }
        self.curves
            .copy(
                &found.task,
                &self.run,
                to.path.to_string(),
                self.node.stores(),
                &self.residency,
            )
            .await
            .map_err(unavailable)?;
        Ok(taken)
    }
}

fn unavailable(error: meson_artifacts::Error) -> EngineError {
    EngineError::Unavailable {
        action: "copy metrics",
        reason: error.to_string(),
    }
}

/// Waits for an unavailable shard or store, because a training would otherwise start from its beginning.
async fn patiently<T, F>(call: impl Fn() -> F) -> Result<T, EngineError>
where
    F: Future<Output = Result<T, EngineError>>,
{
    loop {
        match Box::pin(call()).await {
            Err(error) if error.is_transient() => {
                warn!(%error, "cannot read the earlier run, trying again")
            }
            result => return result,
        }
        tokio::time::sleep(TRY_EVERY).await;
    }
}
