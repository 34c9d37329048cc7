//! Why no waiting request can use an offer.

use meson_core::matching::{self, Predicate, nearest};
use meson_core::resources::Resources;

use super::Queue;
use super::matching::LastMatching;
use crate::stats::ReleaseReason;

impl Queue {
    /// Returns why no request can use the capacity of this agent that the last matching left.
    pub(in crate::state) fn refusal(&mut self, agent: &str) -> ReleaseReason {
        let Some(last) = &self.last_matching else {
            return ReleaseReason::Unfit;
        };
        if last.refused.is_empty() {
            // No request was compared with the offers, so all of them are over their quota.
            return ReleaseReason::Quota;
        }
        match last.obstacle(agent, &mut self.constraints) {
            Some(Predicate::GpusKept) => ReleaseReason::GpusKept,
            Some(Predicate::Where(_)) => ReleaseReason::Where,
            Some(Predicate::TooSmall(shortage)) => ReleaseReason::TooSmall(shortage),
            Some(Predicate::Leaving) => ReleaseReason::Leaving,
            Some(Predicate::Busy(shortage)) => ReleaseReason::Busy(shortage),
            Some(Predicate::SetAside) => ReleaseReason::SetAside,
            Some(Predicate::Fits) if self.gangs > 0 => ReleaseReason::Gang,
            Some(Predicate::NotOffered | Predicate::Fits) | None => ReleaseReason::Unfit,
        }
    }
}

impl LastMatching {
    /// Returns the constraint that keeps the closest request from an agent's offer.
    fn obstacle(
        &self,
        agent: &str,
        constraints: &mut matching::ConstraintCache,
    ) -> Option<Predicate> {
        // Offers are sorted by agent.
        let offers = &self.offers;
        let offer = offers
            .binary_search_by(|offer| offer.agent.id().cmp(agent))
            .ok()?;
        let scene = matching::RemainingCapacity {
            offers,
            left: &self.left,
            revocable_left: &self.revocable_left,
            reserved: &[],
            keep_gpus: self.keep_gpus,
        };
        let reserved = self.reserved.iter();
        let reserved: Vec<_> = reserved.filter(|(_, at, _)| *at == offer).collect();
        let waiting = self.refused.iter().map(|key| {
            let for_others = reserved.iter().filter(|(of, ..)| of != key);
            let for_others = for_others.fold(Resources::ZERO, |sum, (.., amount)| sum.plus(amount));
            (&key.shape, for_others)
        });
        nearest(&scene, offer, waiting, constraints)
    }
}
