//! Adds the outdated results to a retry.

use std::sync::Arc;

use actix::prelude::*;
use meson_actors::crash;
use meson_core::run::Input;
use meson_core::run::outdated::{Outdated, all_reads, outdated};

use super::RunActor;
use super::inbox::PendingInput;
use crate::actors::messages::ReportError;
use crate::catalog::present::Wanted;
use crate::routing::Node;

impl RunActor {
    /// Passes an input on to [`Self::receive`].
    pub(super) fn judge_before_retry(
        &mut self,
        mut pending: PendingInput,
        ctx: &mut Context<Self>,
    ) {
        let is_due = match pending.input {
            Input::Retry { after, .. } => after.is_none_or(|it| it >= self.run.generation()),
            _ => false,
        };
        // Other coordinators see nothing that can change within a run.
        if !is_due || !self.run.has_ended() || self.seed.node.options().shells.is_none() {
            return self.receive(pending, ctx);
        }
        let (node, run) = (Node::clone(&self.seed.node), self.seed.run.clone());
        let (plan, records) = self.run.take_records();
        let judged = async move {
            let wanted = Wanted::of(all_reads(&records));
            let present = wanted.look(&node, &run, Some(Arc::default())).await;
            meson_consensus::blocking(move || (outdated(&plan, &records, &present), records)).await
        };
        // The actor handles nothing else until it has its records again.
        ctx.wait(judged.into_actor(self).map(move |judged, actor, ctx| {
            let (found, records) = match judged {
                Ok(judged) => judged,
                Err(error) => crash(format!("cannot judge the results of the run: {error}")),
            };
            actor.run.return_records(records);
            if let Input::Retry { from, outdated, .. } = &mut pending.input {
                if let Some(reason) = actor.refusal(&found).filter(|_| from.is_none())
                    && let Some(reply) = pending.reply.take()
                {
                    // The sender may have stopped waiting.
                    return drop(reply.send(Err(ReportError::Rejected(reason))));
                }
                *outdated = found.steps;
            }
            actor.receive(pending, ctx);
        }));
    }

    /// A checkpoint can be the work of days, so only the user gives it up.
    fn refusal(&self, found: &Outdated) -> Option<String> {
        let name = |node| Some(&self.run.definition().step(node)?.name);
        let (&step, why) = found.steps.first_key_value()?;
        let (step, loser, run) = (name(step)?, name(found.loses_checkpoint?)?, &self.seed.run);
        Some(format!(
            "cannot retry the run: step {step} must run again ({why}), and step {loser} would lose its checkpoint; to accept \
             that, retry with `--from {step}`; to keep both, repeat your `mesonctl run` with `--from {run} --reuse {step} \
             --reuse {loser}`"
        ))
    }
}
