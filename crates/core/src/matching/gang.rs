//! Places the tasks of a gang: all of them or none.
//!
//! All tasks of a gang request the same amounts. So the number of tasks that fit on one offer does
//! not depend on the other offers, and no placement has to be undone.

use std::collections::BTreeMap;

use super::capacity::mixed;
use super::place::{Candidate, Candidates, Pass};
use super::verdict::Shortage;
use super::{ConstraintCache, Gang, Offer, Shape};
use crate::resources::Resources;

/// An offer with room for at least one task of a gang.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slots {
    pub(super) candidate: Candidate,
    /// Number of tasks that fit, at most the number that the gang has.
    pub(super) tasks: u32,
}

impl Slots {
    pub(super) fn offer(&self) -> usize {
        self.candidate.offer as usize
    }
}

/// Returns whether the agents that pass `may_use` can hold all tasks of a request, once their present tasks have ended.
pub fn fits_when_empty(
    shape: &Shape,
    offers: &[Offer],
    keep_gpus: bool,
    constraints: &mut ConstraintCache,
    may_use: impl Fn(&Offer) -> bool,
) -> bool {
    let mut zones: BTreeMap<Option<(&str, &str)>, u32> = BTreeMap::new();
    constraints.check_all(shape, offers, keep_gpus, |index, _| {
        let offer = &offers[index];
        if may_use(offer) {
            let zone = (offer.agent.region(), offer.agent.zone());
            let tasks = slots(shape, &offer.holds(shape), &offer.total, &Resources::ZERO);
            *zones
                .entry(shape.gang.same_zone.then_some(zone))
                .or_default() += tasks;
        }
    });
    zones.values().any(|tasks| *tasks >= shape.gang.tasks)
}

/// Returns how many tasks of a gang fit into regular and revocable capacity if each holds `wanted`.
pub(super) fn slots(
    shape: &Shape,
    wanted: &Resources,
    regular: &Resources,
    revocable: &Resources,
) -> u32 {
    let most = if shape.gang.distinct_agents {
        1
    } else {
        shape.gang.tasks
    };
    if !shape.preemptible || revocable.is_nothing() {
        return count_fitting(wanted, regular).min(most);
    }
    let (mut regular, mut revocable) = (*regular, *revocable);
    let mut found = 0;
    while found < most {
        let room = mixed(wanted, &regular, &revocable);
        if !wanted.fits_in(&room) {
            break;
        }
        let from_firm = mixed(wanted, &Resources::ZERO, &revocable);
        let drawn = wanted.minus(&wanted.minus(&from_firm));
        revocable = revocable.minus(&drawn);
        regular = regular.minus(&wanted.minus(&drawn));
        found += 1;
    }
    found
}

/// Returns how many times `wanted` fits into `room`.
fn count_fitting(wanted: &Resources, room: &Resources) -> u32 {
    Shortage::ALL
        .into_iter()
        .filter_map(|it| it.amount(room).checked_div(it.amount(wanted)))
        .min()
        .map_or(u32::MAX, |times| u32::try_from(times).unwrap_or(u32::MAX))
}

/// Chooses offers for all tasks of a gang. Returns pairs of offer and number of tasks, or `None` if
/// there is not enough room. Offers with a lower `cost` are preferred.
pub(super) fn choose<C: Ord>(
    gang: &Gang,
    slots: Vec<Slots>,
    zone: impl Fn(&Slots) -> u32,
    cost: impl Fn(&Slots) -> C,
    evenly: bool,
) -> Option<Vec<(usize, u32)>> {
    if !gang.same_zone {
        return fill(gang.tasks, slots, cost, evenly);
    }
    let mut by_zone: BTreeMap<u32, Vec<Slots>> = BTreeMap::new();
    for slots in slots {
        by_zone.entry(zone(&slots)).or_default().push(slots);
    }
    by_zone
        .into_values()
        .filter(|slots| enough(gang.tasks, slots))
        // Compare zones by their worst agent. If zones are equal, choose the first one.
        .min_by_key(|slots| penalties(gang.tasks, slots))
        .and_then(|slots| fill(gang.tasks, slots, cost, evenly))
}

/// Returns the penalties of the worst agent that the gang would use in this zone.
fn penalties(tasks: u32, slots: &[Slots]) -> u8 {
    let mut by_penalties: Vec<(u8, u32)> = slots
        .iter()
        .map(|slots| (slots.candidate.penalties, slots.tasks))
        .collect();
    by_penalties.sort_unstable();
    let mut missing = tasks;
    for (penalties, tasks) in by_penalties {
        missing = missing.saturating_sub(tasks);
        if missing == 0 {
            return penalties;
        }
    }
    u8::MAX
}

fn enough(tasks: u32, slots: &[Slots]) -> bool {
    slots
        .iter()
        .map(|slots| u64::from(slots.tasks))
        .sum::<u64>()
        >= u64::from(tasks)
}

fn fill<C: Ord>(
    tasks: u32,
    mut slots: Vec<Slots>,
    cost: impl Fn(&Slots) -> C,
    evenly: bool,
) -> Option<Vec<(usize, u32)>> {
    if !enough(tasks, &slots) {
        return None;
    }
    slots.sort_by_cached_key(cost);
    let mut missing = tasks;
    let mut taken = vec![0; slots.len()];
    while missing > 0 {
        for (taken, slots) in taken.iter_mut().zip(&slots) {
            let more = (slots.tasks - *taken).min(missing);
            let more = if evenly { more.min(1) } else { more };
            *taken += more;
            missing -= more;
        }
    }
    let chosen = slots.iter().map(Slots::offer).zip(taken);
    Some(chosen.filter(|(_, taken)| *taken > 0).collect())
}

/// Returns the candidates with room for at least one task. `tasks` counts those that fit on an offer.
pub(super) fn with_room(candidates: &[Candidate], tasks: impl Fn(usize) -> u32) -> Vec<Slots> {
    let slots = candidates.iter().map(|&candidate| Slots {
        candidate,
        tasks: tasks(candidate.offer as usize),
    });
    slots.filter(|slots| slots.tasks > 0).collect()
}

impl Pass<'_, '_> {
    /// Chooses offers for a gang from the capacity that is free now. It may use the reservations in `own`.
    pub(super) fn gang_now(
        &self,
        class: usize,
        candidates: &[Candidate],
        own: &[(usize, Resources)],
    ) -> Option<Vec<(usize, u32)>> {
        let shape = &self.problem.classes[class].shape;
        let tasks = |offer: usize| {
            let own = own.iter().find(|(at, _)| *at == offer);
            let own = own.map_or(Resources::ZERO, |(_, own)| *own);
            slots(
                shape,
                &self.problem.offers[offer].holds(shape),
                &self.capacities.room(offer, &own),
                &self.capacities.revocable[offer],
            )
        };
        choose(
            &shape.gang,
            with_room(candidates, tasks),
            |slots| self.zones[slots.offer()],
            |slots| self.score(class, &slots.candidate),
            self.prefers_empty(shape),
        )
    }

    /// Places all tasks of a gang. Returns false if they do not fit.
    pub(super) fn place_gang(&mut self, request: usize, class: usize) -> bool {
        let Candidates::Sorted { list, .. } = &self.classes[class].candidates else {
            return false;
        };
        self.matching.work += list.len() as u64;
        let Some(chosen) = self.gang_now(class, list, &self.classes[class].reserved) else {
            return false;
        };
        for (offer, tasks) in chosen {
            for _ in 0..tasks {
                self.take(request, class, offer);
            }
        }
        // Other capacity that was reserved for the gang becomes free with the next call.
        true
    }
}
