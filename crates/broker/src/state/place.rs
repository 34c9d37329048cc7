//! Places waiting requests, and launches confirmed tasks.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::matching::Offer;
use meson_core::resources::Resources;
use meson_core::run::{Seat, TaskPlacement};
use meson_core::units::Timestamp;

use super::agents::HeldPlace;
use super::gang::{may_launch, placed};
use super::queue::{OfferPlace, PlacedRequest};
use super::role::RoleState;
use super::task::{Stage, TrackedTask};
use super::tasks::Tasks;
use super::{Broker, Output};
use crate::manager::{CapacityKey, Command, Launch, LaunchTask};
use crate::stats::Timing;

impl Broker {
    /// Returns placements that were not confirmed in time to the queue.
    pub(super) fn end_holds(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let mut expired = false;
        for task in self.tasks.ended_holds(now) {
            let Some(known) = self.tasks.get(&task) else {
                continue;
            };
            let role = self.role_of(&known.owner);
            if !role.is_some_and(|role| may_launch(&self.tasks, &role.agents, &task)) {
                expired = true;
                self.requeue(&task, out);
            }
        }
        if expired {
            self.hold_timeout.expired();
        }
    }

    pub(super) fn place(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        if self.breaker.pause().is_some() {
            return;
        }
        let due = self.roles.values();
        let due = due.filter(|role| role.next_match().is_some_and(|at| at <= now));
        for role in due.map(|role| role.role.clone()).collect::<Vec<_>>() {
            self.place_role(&role, now, out);
        }
    }

    fn place_role(&mut self, name: &str, now: Timestamp, out: &mut Vec<Output>) {
        let limit = self.settings.pacing.starting_per_agent.max(1);
        let Some(role) = self.roles.get_mut(name) else {
            return;
        };
        if role.queue.give_up_refill() {
            role.grow_demand();
        }
        if self.launch_limit.available(now) == 0 {
            role.rate_limited = true;
            return;
        }
        role.changed = false;
        role.machine_full = false;
        role.matched_at = now;
        let agents_full = &mut role.agents_full;
        let offers = role.agents.offers(|_, agent| {
            *agents_full |= agent.starting >= limit;
            agent.starting < limit
        });
        let offers = self.maintenance.mark(offers, now);
        // Offers include the room of workers. A new task needs capacity that the resource manager has reported.
        let reported = |offer: &Offer| role.agents.get(offer.agent.id())?.open_capacity();
        let mut reported: Vec<Option<Resources>> = offers.iter().map(reported).collect();
        let (terms, policy) = (&self.settings.owners, self.settings.policy);
        role.queue.has_unknown_agents = role.agents.have_unknown_size();
        role.queue.gone_agents = role.agents.find_gone(self.exclusive, now);
        self.tasks.reindex();
        let (mut async_room, crowded) = self.async_room(name, &offers).unzip();
        let Some(role) = self.roles.get_mut(name) else {
            return;
        };
        role.queue.crowded = crowded.unwrap_or_default();
        let matched = role.queue.place(&offers, &self.held, terms, policy, now);
        let (tasks_before, mut is_crowded) = (self.tasks.len(), false);
        let mut missing: BTreeMap<usize, Resources> = BTreeMap::new();
        for placed in matched {
            let lacks_room = async_room
                .as_mut()
                .is_some_and(|it| !it.take(&placed, &self.async_steps));
            is_crowded |= lacks_room;
            if lacks_room || self.takes_claimed_room(&placed, &offers) {
                if let Some(role) = self.roles.get_mut(name) {
                    role.queue.add(placed.task, placed.request);
                }
                continue;
            }
            let exceeds = self.exceeds_machine(&placed);
            if let Some(role) = self.roles.get_mut(name)
                && (exceeds || role.machine_full)
            {
                // Later requests wait too. Otherwise a large one would never start.
                role.machine_full = true;
                role.queue.add(placed.task, placed.request);
                continue;
            }
            if let [place] = &placed.places[..]
                && let agent = offers[place.offer].agent.id()
                && let Some(worker) =
                    self.idle_worker(&placed.task, &placed.request, agent, &place.resources)
            {
                if let Some(role) = self.roles.get_mut(name) {
                    let faults = &mut role.queue.faults;
                    faults.take_probes(&placed.request.owner, &placed.probed, now);
                }
                self.place_in_worker(&worker, placed.task, placed.request, now, out);
                continue;
            }
            let mut fits = true;
            for place in &placed.places {
                let (needed, left) = (
                    place.resources.minus(&place.revocable),
                    &mut reported[place.offer],
                );
                if !left.is_some_and(|left| needed.fits_in(&left)) {
                    let lack = needed.minus(&left.unwrap_or(Resources::ZERO));
                    let sum = missing.entry(place.offer).or_insert(Resources::ZERO);
                    *sum = sum.plus(&lack);
                    fits = false;
                }
                *left = left.map(|left| left.minus(&needed));
            }
            if fits {
                self.hold_places(placed, &offers, now, out);
            } else if let Some(role) = self.roles.get_mut(name) {
                role.queue.add(placed.task, placed.request);
            }
        }
        for (offer, missing) in missing {
            self.make_room(name, offers[offer].agent.id(), missing, now, out);
        }
        // The async steps that have returned may fit on other agents, and other requests in their room.
        if is_crowded
            && self.tasks.len() > tasks_before
            && let Some(role) = self.roles.get_mut(name)
        {
            role.queue.match_again();
        }
    }

    /// Returns whether an attempt needs processors or memory that other attempts use, on a machine with several agents.
    fn exceeds_machine(&self, placed: &PlacedRequest) -> bool {
        self.settings.machine_cpus.is_some_and(|limit| {
            let held = self
                .held
                .values()
                .fold(Resources::ZERO, |sum, it| sum.plus(it));
            let all = placed
                .places
                .iter()
                .fold(held, |sum, it| sum.plus(&it.resources));
            held.cpus.0 > 0 && (all.cpus > limit || all.mem > self.settings.machine_mem)
        })
    }

    /// Holds reported capacity for the tasks of an attempt, unless a limit for starting tasks is reached.
    fn hold_places(
        &mut self,
        matched: PlacedRequest,
        offers: &[Offer],
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let PlacedRequest {
            task,
            request,
            places,
            probed,
        } = matched;
        let limit = self.settings.pacing.starting_per_agent.max(1);
        let manager_chooses = self.manager_chooses_node();
        let Some(role) = self.roles.get_mut(self.settings.role_of(&request.owner)) else {
            return;
        };
        let agent_of = |place: &OfferPlace| &offers[place.offer].agent;
        // A gang may start although it exceeds the limit of an agent, because it cannot start in parts.
        let agent_full = places.iter().any(|place| {
            let agent = role.agents.get(agent_of(place).id());
            agent.is_none_or(|agent| agent.starting + agent.places.len() >= limit)
        });
        let rate_limited = self.launch_limit.available(now) == 0;
        if agent_full || rate_limited {
            role.agents_full |= agent_full;
            role.rate_limited |= rate_limited;
            role.queue.add(task, request);
            return;
        }
        role.queue.faults.take_probes(&request.owner, &probed, now);
        let seat = |place: &OfferPlace| TaskPlacement {
            agent: Seat::on(agent_of(place).id()),
            host: self.settings.planned_host(agent_of(place).hostname()),
        };
        let seats: Vec<TaskPlacement> = places.iter().map(seat).collect();
        // The planned agents are never excluded, so the attempt still fits. A closed one among them is probed.
        let excluded: Vec<String> = role
            .queue
            .faults
            .closed(&request.owner, &task)
            .filter(|(id, _)| manager_chooses && seats.iter().all(|it| it.agent.id != **id))
            .map(|(_, it)| it.host.clone())
            .collect();
        let ports = role.agents.choose_ports(
            seats.iter().map(|seat| seat.agent.id.as_str()),
            request.shape.resources.ports,
            &mut self.random,
        );
        let held = self.held.entry(request.owner.clone());
        let held = held.or_insert(Resources::ZERO);
        let until = now.after(self.hold_timeout.get());
        let members = (0..).zip(&seats).zip(places).zip(ports);
        for (((rank, seat), place), ports) in members {
            self.launch_limit.take();
            *held = held.plus(&place.resources);
            let member = task.member(rank);
            if let Some(agent) = role.agents.get_mut(&seat.agent.id) {
                let payload = None;
                let place = HeldPlace { payload, ports };
                agent.places.insert(member.clone(), place);
            }
            role.agents.hold(&seat.agent.id, &place.resources);
            let stage = Stage::Placed {
                request: Box::new(request.clone()),
                revocable: place.revocable,
                since: now,
                until,
            };
            let owner = request.owner.clone();
            let agent = seat.agent.clone();
            let mut state = TrackedTask::placed(agent, place.resources, owner, stage);
            state.excluded.clone_from(&excluded);
            self.tasks.insert(member, state);
        }
        out.extend(placed(&task, seats));
    }

    /// Launches the tasks of each agent on which all placements are confirmed.
    pub(super) fn launch(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        for role in self.roles.values_mut() {
            for id in ready_agents(&self.tasks, role) {
                let Some(agent) = role.agents.get_mut(&id) else {
                    continue;
                };
                let held_for = now.since(agent.capacity_since());
                let mut tasks = Vec::new();
                for (task, place) in std::mem::take(&mut agent.places) {
                    let (Some(state), Some(payload)) = (self.tasks.get_mut(&task), place.payload)
                    else {
                        continue;
                    };
                    let stage = std::mem::replace(&mut state.stage, Stage::Launched);
                    let Stage::Placed {
                        request, revocable, ..
                    } = stage
                    else {
                        continue;
                    };
                    state.launched_at = Some(now);
                    let waited = now.since(request.since);
                    state.request = Some(request);
                    out.push(Output::Measured(Timing::RequestToLaunch(waited)));
                    if self.exclusive {
                        out.push(Output::Measured(Timing::CapacityToLaunch(held_for)));
                    }
                    tasks.push(LaunchTask {
                        task,
                        resources: state.resources,
                        revocable,
                        ports: place.ports,
                        excluded: state.excluded.clone(),
                        owner: state.owner.clone(),
                        payload,
                    });
                }
                self.commands += 1;
                agent.use_capacity(self.commands);
                agent.starting += tasks.len();
                self.starting += tasks.len();
                self.stats.launched += tasks.len() as u64;
                if self.exclusive {
                    out.push(Output::Measured(Timing::CapacityHeld(held_for)));
                }
                // Waiting requests may fit on the rest of the agent.
                role.room_changed(&id);
                let on = CapacityKey {
                    role: role.role.clone(),
                    agent: id,
                };
                out.push(Output::Command(Command::Launch(Launch { on, tasks })));
            }
        }
    }

    /// Launches all confirmed tasks at once, also on agents where other placements are not confirmed yet. To be called
    /// when the broker stops. Returns whether there were any.
    pub fn launch_confirmed(&mut self, now: Timestamp, out: &mut Vec<Output>) -> bool {
        if !self.connected {
            return false;
        }
        let placed = self.tasks.iter().filter(|(_, task)| !task.is_launched());
        let unconfirmed = placed.filter(|(id, task)| {
            let role = self.role_of(&task.owner);
            !role.is_some_and(|role| may_launch(&self.tasks, &role.agents, id))
        });
        let unconfirmed: Vec<_> = unconfirmed.map(|(id, _)| id.clone()).collect();
        for task in unconfirmed {
            self.forget(&task);
        }
        let before = self.stats.launched;
        self.launch(now, out);
        self.stats.launched > before
    }
}

/// Returns agents with placements of which all may be launched.
fn ready_agents(tasks: &Tasks, role: &RoleState) -> BTreeSet<String> {
    let with_places = role.agents.iter();
    let with_places = with_places.filter(|(_, agent)| !agent.places.is_empty());
    let ready = with_places.filter(|(_, agent)| {
        // Tasks of one attempt are next to each other, and the answer is the same for all of them.
        let mut previous = None;
        agent.places.iter().all(|(task, place)| {
            let same = previous.is_some_and(|previous| task.is_same_attempt(previous));
            previous = Some(task);
            place.is_confirmed() && (same || may_launch(tasks, &role.agents, task))
        })
    });
    ready.map(|(id, _)| id.to_owned()).collect()
}
