//! Stops preemptible tasks for requests with a higher priority. [`meson_core::matching::Rooms`] chooses them.
//!
//! The request then has a *claim* on their agents. Until it is placed, it comes first in the matching, and no request with
//! a lower priority gets a place there. Claims are not stored: the next broker decides again.

use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_core::matching::{Holder, Limit, Offer, Rooms};
use meson_core::resources::Resources;
use meson_core::run::{FailureCause, FailureClass};
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::Reason;

use super::Broker;
use super::queue::{PlacedRequest, QueuedRequest};
use crate::messages::AttemptState;

/// The time between two decisions. A new request waits this long for free capacity.
const DECIDE_EVERY: Duration = Duration(250);
/// A claim ends after this time, even if its request has no place. Victims get less time to stop.
const CLAIM_FOR: Duration = Duration::from_secs(120);
/// The most requests in one decision.
const MAX_REQUESTS: usize = 64;
/// The most victims that an explanation names.
const NAMED: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Displacements {
    claims: BTreeMap<TaskId, Claim>,
    next: Timestamp,
}

#[derive(Debug)]
struct Claim {
    owner: String,
    priority: i32,
    agents: Vec<String>,
    victims: Vec<TaskId>,
    until: Timestamp,
}

impl Displacements {
    pub(super) fn explain(&self, task: &TaskId) -> Option<Reason> {
        let victims = &self.claims.get(task)?.victims;
        let mut names: Vec<String> = victims.iter().take(NAMED).map(TaskId::to_string).collect();
        names.extend((victims.len() > NAMED).then(|| format!("{} more", victims.len() - NAMED)));
        let text = match names.is_empty() {
            true => "it waits for the room of displaced steps".to_owned(),
            false => format!(
                "it displaces {}, and waits for the checkpoint",
                names.join(", ")
            ),
        };
        Some(Reason::new("displacing", text))
    }
}

impl Broker {
    pub(super) fn next_displacement(&self) -> Option<Timestamp> {
        let has_work = !self.displacements.claims.is_empty()
            || self.roles.values().any(|it| it.queue.may_displace());
        has_work.then_some(self.displacements.next)
    }

    pub(super) fn make_room_for_urgent(&mut self, now: Timestamp) {
        if self.next_displacement().is_none_or(|at| at > now) {
            return;
        }
        self.displacements.next = now.after(DECIDE_EVERY);
        let (roles, claims) = (&self.roles, &mut self.displacements.claims);
        let before = claims.len();
        claims.retain(|task, claim| {
            now < claim.until && roles.values().any(|it| it.queue.contains(task))
        });
        let has_ended = claims.len() < before;
        for name in Vec::from_iter(self.roles.keys().cloned()) {
            if self.breaker.pause().is_none() {
                self.displace_in(&name, now);
            }
            if let Some(role) = self.roles.get_mut(&name) {
                role.queue.set_displacing(self.displacements.claims.keys());
                if has_ended {
                    role.grow_demand();
                    self.unsettled = true;
                }
            }
        }
    }

    fn displace_in(&mut self, name: &str, now: Timestamp) {
        let Some(role) = self.roles.get(name).filter(|it| it.queue.may_displace()) else {
            return;
        };
        let requests = role.queue.urgent(now.before(DECIDE_EVERY), MAX_REQUESTS);
        let offers = self.maintenance.mark(role.agents.offers(|_, _| true), now);
        let index: BTreeMap<&str, usize> = offers.iter().map(|it| it.agent.id()).zip(0..).collect();
        let mut free: Vec<Resources> = offers.iter().map(|it| it.total.minus(&it.held)).collect();
        let mut held = self.held.clone();
        let mut attempts: BTreeMap<TaskId, Holder> = BTreeMap::new();
        let mut is_making_room = false;
        for (task, holding, priority) in role.queue.preemptible() {
            let (Some(known), Some(&offer)) =
                (self.tasks.get(task), index.get(holding.agent.as_str()))
            else {
                continue;
            };
            if known.killing {
                is_making_room |= known.displaced_by.is_some();
                free[offer] = free[offer].plus(&holding.resources);
                held.entry(holding.owner.clone())
                    .and_modify(|it| *it = it.minus(&holding.resources));
            } else if known.is_launched() && !known.unreachable {
                let holder = attempts.entry(task.first()).or_insert_with(|| Holder {
                    tasks: Vec::new(),
                    owner: holding.owner.clone(),
                    priority,
                    since: holding.since,
                });
                holder.tasks.push((offer, holding.resources));
            }
        }
        let (attempts, holders): (Vec<TaskId>, Vec<Holder>) = attempts.into_iter().unzip();
        let mut rooms = Rooms {
            offers: &offers,
            holders: &holders,
            free,
            limits: self.limits(&held),
            candidates: (0..holders.len()).collect(),
        };
        for (task, request) in requests {
            let Some(role) = self.roles.get_mut(name) else {
                return;
            };
            // The room of a broken agent does not help this request.
            let broken: Vec<String> = role
                .queue
                .faults
                .closed(&request.owner, &task)
                .filter(|(_, it)| it.keeps_failing())
                .map(|(id, _)| id.clone())
                .collect();
            let works = |offer: &Offer| broken.iter().all(|it| it != offer.agent.id());
            let (keep_gpus, constraints) =
                (self.settings.policy.keep_gpus, role.queue.constraints());
            let Some(found) = rooms.take(
                &request.shape,
                &request.owner,
                keep_gpus,
                constraints,
                works,
            ) else {
                self.displacements.claims.remove(&task);
                continue;
            };
            is_making_room |= !found.victims.is_empty();
            if is_making_room {
                let agents = found
                    .offers
                    .iter()
                    .map(|it| offers[*it].agent.id().to_owned());
                let victims = found.victims.iter().map(|it| attempts[*it].clone());
                self.claim(task, request, agents.collect(), victims.collect(), now);
            }
        }
    }

    /// Returns the quotas, and the processors and memory of a machine with several agents.
    fn limits(&self, held: &BTreeMap<String, Resources>) -> Vec<Limit> {
        let quotas = self.settings.owners.iter().filter_map(|(owner, terms)| {
            let left = terms
                .quota?
                .minus(held.get(owner).unwrap_or(&Resources::ZERO));
            let owner = Some(owner.clone());
            Some(Limit { owner, left })
        });
        let machine = self.settings.machine_left(held);
        let machine = machine.map(|left| Limit { owner: None, left });
        quotas.chain(machine).collect()
    }

    fn claim(
        &mut self,
        task: TaskId,
        request: QueuedRequest,
        agents: Vec<String>,
        victims: Vec<TaskId>,
        now: Timestamp,
    ) {
        // All tasks of a gang get the notice at once, because their checkpoint needs all of them.
        for member in Vec::from_iter(victims.iter().flat_map(|it| self.members(it))) {
            if let Some(known) = self.tasks.get_mut(&member) {
                known.vacate(Some(&task), now);
            }
        }
        let claim = self
            .displacements
            .claims
            .entry(task)
            .or_insert_with(|| Claim {
                owner: request.owner,
                priority: request.shape.priority,
                agents: Vec::new(),
                victims: Vec::new(),
                until: now.after(CLAIM_FOR),
            });
        claim.agents = agents;
        claim.victims.extend(victims);
    }

    /// Returns whether a request would take room that tasks have left for a more urgent one.
    pub(super) fn takes_claimed_room(&self, placed: &PlacedRequest, offers: &[Offer]) -> bool {
        self.displacements.claims.iter().any(|(task, claim)| {
            let mut agents = placed.places.iter().map(|it| offers[it.offer].agent.id());
            let has_quota = self
                .settings
                .owners
                .get(&claim.owner)
                .is_some_and(|it| it.quota.is_some());
            let is_same_room = self.settings.machine_cpus.is_some()
                || (has_quota && claim.owner == placed.request.owner)
                || agents.any(|agent| claim.agents.iter().any(|it| it == agent));
            placed.request.shape.priority < claim.priority
                && is_same_room
                && !self.tasks.contains_key(task)
        })
    }

    /// Gives the end of a displaced task its reason.
    pub(super) fn name_displacement(&self, task: &TaskId, state: AttemptState) -> AttemptState {
        let by = self
            .tasks
            .get(task)
            .filter(|it| it.vacating)
            .and_then(|it| it.displaced_by.as_ref());
        match (by, state) {
            (Some(by), AttemptState::Failed { data, .. }) => AttemptState::Failed {
                class: FailureClass::Infrastructure,
                cause: Some(FailureCause::Preempted(by.clone())),
                message: format!("displaced by {by}, which has a higher priority"),
                data,
            },
            (_, state) => state,
        }
    }
}
