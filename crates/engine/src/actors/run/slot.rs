//! The run's slot, if its workflow limits the number of active runs.
//!
//! A run without a slot starts no steps. If it was submitted, it is shown as queued. Attempts that
//! were launched before a restart of the actor continue in any case.

use actix::prelude::*;

use super::RunActor;
use crate::catalog::limits::Hold;

impl RunActor {
    /// Takes a slot if the run is active, and releases it if the run has ended. Must be called before
    /// the effects of a transition are carried out.
    pub(super) fn update_slot(&mut self, ctx: &mut Context<Self>) {
        if self.run.header().max_runs.is_none() {
            return;
        }
        if self.run.has_ended() {
            if let Some(slot) = self.slot.take() {
                slot.release();
            }
        } else if self.slot.is_none()
            && let Some(claim) = self.run.claim(self.seed.node.now())
        {
            let slot = Hold::take(&self.seed.node, self.seed.node.lines(), vec![claim]);
            let taken = slot.taken().into_actor(self);
            ctx.spawn(taken.map(|(), actor, ctx| actor.start_waiting(ctx)));
            self.slot = Some(slot);
        }
    }

    /// Returns whether the run must not start steps yet.
    pub(super) fn waits_for_slot(&self) -> bool {
        self.slot.as_ref().is_some_and(|slot| !slot.is_taken())
    }
}
