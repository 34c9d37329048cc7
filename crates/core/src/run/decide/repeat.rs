//! Repeats the body of a node until a condition is true.

use super::{NodeResult, Task, Transition};
use crate::definition::NodeKind;
use crate::expression::Expression;
use crate::ids::{Instance, NodeId};
use crate::run::event::RunEvent;
use crate::run::record::GroupProgress;

impl Transition<'_> {
    pub(super) fn enter_repeat(
        &mut self,
        instance: Instance,
        body: NodeId,
        until: &Expression,
        known: Option<GroupProgress>,
    ) {
        let (round, base) = match known {
            Some(GroupProgress::Repeat { round, base }) => (round, base),
            _ => (0, 0),
        };
        let inside = instance.inside(body, round);
        // After a retry, the round is done if the loop had reached its limit, or if a user has skipped the rest of it.
        // A loop that must go on gets the full number of rounds again.
        let is_done = self.state().is_done(&inside);
        if is_done && !matches!(self.holds(until, &inside), Ok(true)) {
            return self.next_round(
                instance,
                body,
                round.saturating_add(1),
                round.saturating_add(1),
            );
        }
        self.begin(&instance, GroupProgress::Repeat { round, base });
        if is_done {
            return self.end(instance, Ok(()));
        }
        self.queue.push_back(Task::Enter(inside));
    }

    pub(super) fn round_ended(
        &mut self,
        instance: Instance,
        body: NodeId,
        until: &Expression,
        max_rounds: u32,
        (round, base): (u32, u32),
        end: NodeResult,
    ) {
        if end.is_err() {
            return self.end(instance, end);
        }
        let inside = instance.inside(body, round);
        match self.holds(until, &inside) {
            Ok(true) => self.end(instance, Ok(())),
            Err(error) => self.end(instance, Err(format!("until: {error}").into())),
            Ok(false) if (round - base.min(round)).saturating_add(1) >= max_rounds => {
                let error = format!(
                    "`{}` did not become true within {max_rounds} rounds",
                    until.0.trim()
                );
                self.end(instance, Err(error.into()));
            }
            Ok(false) => self.next_round(instance, body, round.saturating_add(1), base),
        }
    }

    fn next_round(&mut self, instance: Instance, body: NodeId, round: u32, base: u32) {
        // The counters of the body show the current round only. Inside of a `for_each`, several
        // instances of the loop share them, so they are kept.
        let shared = self
            .plan
            .loops(instance.node)
            .iter()
            .any(|around| matches!(self.plan.kind(*around), NodeKind::ForEach { .. }));
        let mut recount = if shared {
            Vec::new()
        } else {
            self.plan.subtree(body)
        };
        recount.retain(|&node| {
            matches!(
                self.plan.kind(node),
                NodeKind::Step(_) | NodeKind::ForEach { .. }
            )
        });
        let inside = instance.inside(body, round);
        self.emit(RunEvent::RoundStarted {
            instance,
            round,
            base,
            recount,
        });
        self.queue.push_back(Task::Enter(inside));
    }
}
