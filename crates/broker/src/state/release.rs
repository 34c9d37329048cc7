//! Releases capacity that no request can use, and tells the resource manager which capacity is needed.

use meson_core::units::Timestamp;

use super::{Broker, Output};
use crate::manager::{CapacityKey, Command, Demand};
use crate::stats::{ReleaseReason, Timing};

impl Broker {
    /// Releases exclusive capacity that no request can use, when its [time](super::role::RoleState::release_at) has come.
    pub(super) fn release_unused(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        if !self.exclusive {
            return;
        }
        let paused = self.breaker.pause().is_some();
        let mut released = Vec::new();
        for role in self.roles.values_mut() {
            // During a pause, an unfinished matching does not continue.
            if role.queue.is_unfinished() && !paused {
                continue;
            }
            let waiting = !role.queue.is_empty();
            // The next request needs it as soon as a task ends, and the machine has no other users.
            if waiting && role.machine_full && !paused {
                continue;
            }
            let limited = role.is_limited();
            let open = role.agents.iter().filter(|(_, agent)| agent.is_open());
            // Finding out why no request fits is expensive, so it is done for released capacity only.
            let due: Vec<(String, Option<ReleaseReason>)> = open
                .filter_map(|(id, agent)| {
                    let reason = match () {
                        () if !waiting => Some(ReleaseReason::Idle),
                        () if paused => Some(ReleaseReason::Breaker),
                        () if self.maintenance.is_near(id, now) => Some(ReleaseReason::Leaving),
                        () if limited => Some(ReleaseReason::Paced),
                        () => None,
                    };
                    let may_be_held = matches!(reason, Some(ReleaseReason::Idle) | None);
                    let release_at = role.release_at(agent, &self.settings);
                    (!may_be_held || release_at <= now).then(|| (id.to_owned(), reason))
                })
                .collect();
            for (id, reason) in due {
                let reason = reason.unwrap_or_else(|| role.queue.refusal(&id));
                let Some(agent) = role.agents.get_mut(&id) else {
                    continue;
                };
                let held_for = now.since(agent.capacity_since());
                agent.use_capacity(self.commands + 1);
                self.stats.count_release(reason);
                out.push(Output::Measured(Timing::CapacityHeld(held_for)));
                released.push(CapacityKey {
                    role: role.role.clone(),
                    agent: id,
                });
            }
        }
        if !released.is_empty() {
            self.commands += 1;
            out.push(Output::Command(Command::Release(released)));
        }
    }

    /// Describes which capacity is needed, if that has changed.
    pub(super) fn send_demand(&mut self, out: &mut Vec<Output>) {
        let paused = self.breaker.pause().is_some();
        for role in self.roles.values_mut() {
            let waiting = !role.queue.is_empty() && !paused;
            let grown = std::mem::take(&mut role.demand_grown) && waiting;
            let demand = (waiting, role.queue.shapes_version());
            let is_news = match role.sent_demand {
                // Without requests, their shapes do not matter.
                Some((false, _)) => waiting,
                Some(sent) => sent != demand,
                None => true,
            };
            if !is_news && !grown {
                continue;
            }
            role.sent_demand = Some(demand);
            let shapes = waiting.then(|| role.queue.shapes(Demand::MAX_SHAPES));
            out.push(Output::Command(Command::Demand(Demand {
                role: role.role.clone(),
                waiting,
                grown,
                gangs: waiting && role.queue.has_gangs(),
                shapes: shapes.unwrap_or_default(),
            })));
        }
    }
}
