//! Reactions to an unreachable pool: a waiting attempt moves to another pool, a launched one stays.
//! And the move from a worker back to the queue.

use meson_core::run::{Input, Outcome, Seat};

use super::{AfterCommit, Phase, StepState};
use crate::actors::step::events::Action;

impl StepState {
    pub(super) fn pool_unreachable(
        &mut self,
        to: String,
        reason: String,
        actions: &mut Vec<Action>,
    ) {
        let (instance, attempt) = (self.instance.clone(), self.attempt());
        match &mut self.phase {
            Phase::Waiting { .. } if self.killed || self.moving => {}
            // The old broker may have the attempt in its queue, but it cannot launch it without a
            // confirmation.
            Phase::Waiting { .. } => {
                self.moving = true;
                let input = Input::PoolChanged {
                    instance,
                    attempt,
                    from: self.pool.clone(),
                    to: to.clone(),
                    reason,
                };
                self.report(input, Vec::new(), AfterCommit::Move(to), actions);
            }
            // It may be running. The run decides when it is replaced.
            Phase::Launched {
                outage_reported, ..
            } => {
                if !std::mem::replace(outage_reported, true) {
                    let input = Input::Unreachable {
                        instance,
                        attempt,
                        reason: Some(reason),
                    };
                    self.report(input, Vec::new(), AfterCommit::Nothing, actions);
                }
            }
            Phase::Placing { .. } | Phase::Ending | Phase::Over => {}
        }
    }

    /// Removes the placement of an attempt that this worker will never begin.
    pub(super) fn returned(&mut self, from: Option<&Seat>, actions: &mut Vec<Action>) {
        let Phase::Launched { tasks, .. } = &self.phase else {
            return;
        };
        if !matches!(&tasks[..], [task] if Some(&task.agent) == from) {
            return;
        }
        if self.killed {
            return self.end(Outcome::Killed, Default::default(), Vec::new(), actions);
        }
        (self.phase, self.moving) = (Phase::Waiting { reported: true }, true);
        let (instance, attempt) = (self.instance.clone(), self.attempt());
        let input = Input::Returned { instance, attempt };
        self.report(input, Vec::new(), AfterCommit::Enqueue, actions);
    }

    pub(super) fn wait_again(&mut self, actions: &mut Vec<Action>) {
        self.moving = false;
        if self.is_waiting() && self.has_broker {
            self.broker_available(actions);
        }
    }

    /// The move to another pool is committed.
    pub(super) fn moved(&mut self, pool: String, actions: &mut Vec<Action>) {
        self.moving = false;
        if !self.is_waiting() {
            return;
        }
        if self.has_broker {
            actions.push(Action::WITHDRAW);
        }
        self.has_broker = false;
        self.pool.clone_from(&pool);
        actions.push(Action::Move { pool });
        self.kill(actions);
    }
}
