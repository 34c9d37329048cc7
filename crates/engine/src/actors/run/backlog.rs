//! Reports how many iterations wait without an actor. [`meson_core::run::backlog`] decides which ones do.

use std::time::Duration;

use actix::prelude::*;

use super::RunActor;
use crate::actors::step::{Recount, StepActor};

/// Each request has the count of its step. Without a new request, a changed count is sent after this time.
const RECOUNT_AFTER: Duration = Duration::from_millis(500);

impl RunActor {
    pub(super) fn count_backlogs(&mut self, ctx: &mut Context<Self>) {
        let count = self.run.backlogs().count() as i64;
        let change = count - std::mem::replace(&mut self.counted_backlog, count);
        self.seed.node.metrics().waiting_steps.inc_by(change);
        if self.run.backlogs().has_unreported() && !std::mem::replace(&mut self.recounts, true) {
            ctx.run_later(RECOUNT_AFTER, |actor, _| actor.recount());
        }
    }

    fn recount(&mut self) {
        self.recounts = false;
        for task in self.run.take_unreported() {
            let key = task.to_string();
            if let Some(child) = self.steps.child::<StepActor>(&key) {
                // An actor that restarts sends its request again, with the count.
                let _ = child.try_send(Recount);
            }
        }
    }
}
