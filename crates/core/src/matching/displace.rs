//! Chooses the preemptible attempts that make room for a request with a higher priority.
//!
//! The victims have the lowest priorities. Among equal ones they are the newest, which lose the least work. No attempt is
//! displaced unless the whole request fits afterwards.

use std::cmp::Reverse;

use super::{ConstraintCache, Offer, Shape};
use crate::resources::Resources;
use crate::units::Timestamp;

/// A preemptible attempt that runs.
#[derive(Debug, Clone)]
pub struct Holder {
    /// The offer and the resources of each of its tasks.
    pub tasks: Vec<(usize, Resources)>,
    pub owner: String,
    pub priority: i32,
    pub since: Timestamp,
}

impl Holder {
    fn on(&self, offer: Option<usize>) -> Resources {
        let there = self
            .tasks
            .iter()
            .filter(|(at, _)| offer.is_none_or(|it| it == *at));
        there.fold(Resources::ZERO, |sum, (_, it)| sum.plus(it))
    }
}

/// A limit for the tasks on all agents together, like a quota.
#[derive(Debug, Clone)]
pub struct Limit {
    /// `None`: it is for all owners.
    pub owner: Option<String>,
    pub left: Resources,
}

impl Limit {
    fn counts(&self, owner: &str) -> bool {
        self.owner.as_ref().is_none_or(|it| it == owner)
    }
}

/// The room for a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Displacement {
    /// The offer of each task.
    pub offers: Vec<usize>,
    /// Indexes of holders. Empty: the room is free, or will be soon.
    pub victims: Vec<usize>,
}

/// The room that is left when all tasks that are stopping have ended.
#[derive(Debug, Clone)]
pub struct Rooms<'a> {
    pub offers: &'a [Offer],
    pub holders: &'a [Holder],
    /// By offer.
    pub free: Vec<Resources>,
    pub limits: Vec<Limit>,
    /// The holders that may be displaced.
    pub candidates: Vec<usize>,
}

impl Rooms<'_> {
    /// Finds room for a request, and takes it. `None`: there is none, and nothing has changed.
    pub fn take(
        &mut self,
        shape: &Shape,
        owner: &str,
        keep_gpus: bool,
        constraints: &mut ConstraintCache,
        may_use: impl Fn(&Offer) -> bool,
    ) -> Option<Displacement> {
        let mut allowed = Vec::new();
        constraints.check_all(shape, self.offers, keep_gpus, |offer, _| {
            allowed.push(offer)
        });
        allowed.retain(|&it| may_use(&self.offers[it]));
        let (mut next, mut found) = (self.clone(), Displacement::default());
        next.candidates
            .sort_by_key(|it| (self.holders[*it].priority, Reverse(self.holders[*it].since)));
        let mut total = Resources::ZERO;
        for _ in 0..shape.gang.tasks.max(1) {
            let needs = |offer: usize| self.offers[offer].holds(shape);
            let options = allowed.iter().filter_map(|&offer| {
                let gain = |holder: &Holder| holder.on(Some(offer));
                Some((
                    offer,
                    next.victims(shape.priority, &needs(offer), next.free[offer], gain)?,
                ))
            });
            let harm = |victims: &[usize]| {
                (
                    victims.iter().map(|it| self.holders[*it].priority).max(),
                    victims.len(),
                )
            };
            let (offer, victims) = options.min_by_key(|(_, victims)| harm(victims))?;
            next.displace(victims, &mut found);
            next.free[offer] = next.free[offer].minus(&needs(offer));
            total = total.plus(&needs(offer));
            found.offers.push(offer);
            let zone = |offer: usize| self.offers[offer].agent.zone();
            allowed.retain(|&it| {
                (!shape.gang.distinct_agents || it != offer)
                    && (!shape.gang.same_zone || zone(it) == zone(offer))
            });
        }
        for index in (0..self.limits.len()).filter(|it| self.limits[*it].counts(owner)) {
            let limit = &next.limits[index];
            let gain = |holder: &Holder| match limit.counts(&holder.owner) {
                true => holder.on(None),
                false => Resources::ZERO,
            };
            let victims = next.victims(shape.priority, &total, limit.left, gain)?;
            next.displace(victims, &mut found);
            next.limits[index].left = next.limits[index].left.minus(&total);
        }
        *self = next;
        Some(found)
    }

    /// Returns the candidates that must end so that `needed` fits into `free`.
    fn victims(
        &self,
        priority: i32,
        needed: &Resources,
        free: Resources,
        gain: impl Fn(&Holder) -> Resources,
    ) -> Option<Vec<usize>> {
        let (mut victims, mut room) = (Vec::new(), free);
        let lower = self
            .candidates
            .iter()
            .take_while(|it| self.holders[**it].priority < priority);
        for &holder in lower {
            if needed.fits_in(&room) {
                break;
            }
            let gain = gain(&self.holders[holder]);
            if !gain.is_nothing() {
                room = room.plus(&gain);
                victims.push(holder);
            }
        }
        if !needed.fits_in(&room) {
            return None;
        }
        // A later victim may be enough without an earlier one.
        victims.reverse();
        victims.retain(|holder| {
            let without = room.minus(&gain(&self.holders[*holder]));
            let is_needed = !needed.fits_in(&without);
            room = if is_needed { room } else { without };
            is_needed
        });
        Some(victims)
    }

    fn displace(&mut self, victims: Vec<usize>, found: &mut Displacement) {
        for holder in victims.iter().map(|it| &self.holders[*it]) {
            for (offer, resources) in &holder.tasks {
                self.free[*offer] = self.free[*offer].plus(resources);
            }
            for limit in self.limits.iter_mut().filter(|it| it.counts(&holder.owner)) {
                limit.left = limit.left.plus(&holder.on(None));
            }
        }
        self.candidates.retain(|it| !victims.contains(it));
        found.victims.extend(victims);
    }
}
