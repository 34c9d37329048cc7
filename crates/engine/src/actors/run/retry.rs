//! Judges the results of an ended run before its retry, and looks at outside paths for a dry run.

use std::collections::BTreeMap;
use std::rc::Rc;

use actix::prelude::*;
use meson_actors::crash;
use meson_core::run::judge::{Sights, Site};
use meson_core::run::outdated::Retry;
use meson_core::run::{Input, Questions};

use super::RunActor;
use super::inbox::PendingInput;
use super::lookout::Purpose;
use crate::actors::messages::{Look, ReportError};
use crate::catalog::{present, promotion};
use crate::routing::Node;

impl RunActor {
    /// Passes an input on to [`Self::receive`].
    pub(super) fn judge_before_retry(
        &mut self,
        mut pending: PendingInput,
        ctx: &mut Context<Self>,
    ) {
        let (from, reuse) = match &pending.input {
            Input::Retry {
                from, after, reuse, ..
            } if self.run.has_ended() && after.is_none_or(|it| it >= self.run.generation()) => {
                (*from, reuse.clone())
            }
            _ => return self.receive(pending, ctx),
        };
        let (node, run) = (Node::clone(&self.seed.node), self.seed.run.clone());
        let ((plan, records), lookout) = (self.run.take_records(), Rc::clone(&self.lookout));
        let judged = async move {
            let mut questions = Questions::default();
            questions.add_run(&plan, &records);
            let mut present = present::of_shells(&node, &run, questions.shells, None).await;
            present.sights = lookout.look(questions.paths, Purpose::Request).await;
            let moved = Box::pin(promotion::moved(&node, &run, &plan, &reuse)).await;
            let unread = moved.map(|it| present.moved = it).err().map(|error| {
                format!("cannot find out whether its aliases have moved: {error}; try again, or keep their steps with --reuse")
            });
            let judge = move || {
                let retry = Retry {
                    plan: &plan,
                    records: &records,
                    from,
                    reuse: &reuse,
                };
                let judged = retry.judge(&present);
                (unread.or_else(|| retry.refusal(&judged)), judged, records)
            };
            meson_consensus::blocking(judge).await
        };
        // The actor handles nothing else until it has its records again.
        ctx.wait(judged.into_actor(self).map(move |judged, actor, ctx| {
            let (refusal, found, records) = match judged {
                Ok(judged) => judged,
                Err(error) => crash(format!("cannot judge the results of the run: {error}")),
            };
            actor.run.return_records(records);
            if let Some(reason) = refusal
                && let Some(reply) = pending.reply.take()
            {
                // The sender may have stopped waiting.
                return drop(reply.send(Err(ReportError::Rejected(reason))));
            }
            if let Input::Retry { judged, .. } = &mut pending.input {
                **judged = found;
            }
            actor.receive(pending, ctx);
        }));
    }
}

impl Handler<Look> for RunActor {
    type Result = ResponseFuture<Result<BTreeMap<Site, Sights>, ReportError>>;

    fn handle(&mut self, Look(paths): Look, _: &mut Self::Context) -> Self::Result {
        let lookout = Rc::clone(&self.lookout);
        Box::pin(async move { Ok(lookout.look(paths, Purpose::Request).await) })
    }
}
