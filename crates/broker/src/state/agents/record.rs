//! One agent.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::matching::{self, Agent};
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::Timestamp;
use rand::rngs::StdRng;

use crate::manager::Capacity;
use crate::state::ports;

/// The known facts about an agent.
#[derive(Debug)]
pub(in crate::state) struct AgentRecord {
    about: Arc<Agent>,
    /// Reported capacity that is neither used nor released.
    free: Option<FreeCapacity>,
    warm: bool,
    cpu_unit: MilliCpus,
    /// Resources that our tasks hold.
    pub(super) held: Resources,
    /// Resources of idle workers, and of those that leave.
    idle: Resources,
    leaving: Resources,
    /// What the agent has for tasks in all: the last reported capacity, and what our tasks held then.
    total: Resources,
    /// When it last reported capacity. Zero: never.
    pub(super) reported_at: Timestamp,
    /// Whether it has reported capacity in this session, or runs tasks of ours.
    pub(super) in_session: bool,
    /// When the contact was lost. `None`: there is contact.
    pub(super) lost_at: Option<Timestamp>,
    /// Since when nothing shows that it exists.
    pub(super) absent_since: Option<Timestamp>,
    /// Tasks that are placed on the free capacity and not launched yet.
    pub(in crate::state) places: BTreeMap<TaskId, HeldPlace>,
    /// Tasks that are launched there and do not run yet.
    pub(in crate::state) starting: usize,
    /// The port that was assigned last.
    last_port: Option<u16>,
    /// The number of the last command that used or released capacity. Reports that do not take it into account are
    /// out of date.
    last_command: u64,
}

#[derive(Debug)]
struct FreeCapacity {
    resources: Resources,
    revocable: Resources,
    ports: Vec<RangeInclusive<u16>>,
    since: Timestamp,
}

/// A place on an agent that is held for a task until its launch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::state) struct HeldPlace {
    /// The encoded [`TaskPayload`](meson_protocol::task::TaskPayload) for the executor. It arrives with the
    /// confirmation: `None` while the placement is not committed.
    pub(in crate::state) payload: Option<Bytes>,
    pub(in crate::state) ports: Vec<u16>,
}

impl HeldPlace {
    pub(in crate::state) fn is_confirmed(&self) -> bool {
        self.payload.is_some()
    }
}

impl AgentRecord {
    pub(super) fn unknown(id: &str) -> Self {
        Self {
            about: Arc::new(Agent::new(id, "", "", "", BTreeMap::new())),
            free: None,
            warm: false,
            cpu_unit: MilliCpus(0),
            held: Resources::ZERO,
            idle: Resources::ZERO,
            leaving: Resources::ZERO,
            total: Resources::ZERO,
            reported_at: Timestamp(0),
            in_session: false,
            lost_at: None,
            absent_since: None,
            places: BTreeMap::new(),
            starting: 0,
            last_port: None,
            last_command: 0,
        }
    }

    pub(super) fn start_session(&mut self) {
        self.free = None;
        self.held = Resources::ZERO;
        self.in_session = false;
        self.lost_at = None;
        self.places.clear();
        self.starting = 0;
        self.last_command = 0;
    }

    pub(super) fn report(&mut self, capacity: Capacity, now: Timestamp) {
        if capacity.observed < self.last_command {
            return;
        }
        if *self.about != *capacity.agent {
            self.about = capacity.agent;
        }
        self.warm = capacity.warm;
        self.cpu_unit = capacity.cpu_unit;
        self.reported_at = now;
        self.absent_since = None;
        self.in_session = true;
        let free = FreeCapacity {
            resources: Resources {
                ports: ports::count(&capacity.ports),
                ..capacity.free
            },
            revocable: capacity.revocable,
            ports: capacity.ports,
            since: self.free.as_ref().map_or(now, |free| free.since),
        };
        // Resources of placed tasks are both free and held. An agent that is full keeps the size that it had.
        if self.places.is_empty() && free.resources.cpus.0 > 0 {
            self.total = free.resources.plus(&self.held).plus(&self.idle);
        }
        self.free = Some(free);
    }

    pub(super) fn capacity_gone(&mut self) -> Vec<(TaskId, bool)> {
        self.free = None;
        let places = std::mem::take(&mut self.places).into_iter();
        places
            .map(|(task, place)| (task, place.is_confirmed()))
            .collect()
    }

    /// Notes that the command with this number uses or releases the free capacity.
    pub(in crate::state) fn use_capacity(&mut self, command: u64) {
        self.free = None;
        self.last_command = command;
    }

    pub(super) fn hold(&mut self, resources: &Resources) {
        self.held = self.held.plus(resources);
        self.absent_since = None;
        self.in_session = true;
    }

    pub(super) fn hold_found(&mut self, resources: &Resources) {
        self.hold(resources);
        self.total = self.total.plus(resources);
    }

    pub(super) fn release(&mut self, task: &TaskId, resources: &Resources) {
        self.places.remove(task);
        self.held = self.held.minus(resources);
    }

    pub(super) fn amount_held(&self, requested: &Resources) -> Resources {
        requested.with_cpus_in(self.cpu_unit)
    }

    /// Chooses free ports that no placed task has and that are not in `taken`.
    pub(super) fn choose_ports(
        &mut self,
        mut taken: BTreeSet<u16>,
        wanted: u32,
        random: &mut StdRng,
    ) -> Vec<u16> {
        taken.extend(self.places.values().flat_map(|place| &place.ports));
        let free = self.free.as_ref().map_or(&[][..], |free| &free.ports);
        ports::choose(free, &taken, wanted, &mut self.last_port, random)
    }

    /// Counts the resources of a worker as room of another kind.
    pub(in crate::state) fn change_room(
        &mut self,
        resources: &Resources,
        before: Option<Room>,
        after: Option<Room>,
    ) {
        for (kind, sum) in [
            (Room::Idle, &mut self.idle),
            (Room::Leaving, &mut self.leaving),
        ] {
            if before == Some(kind) {
                *sum = sum.minus(resources);
            }
            if after == Some(kind) {
                *sum = sum.plus(resources);
            }
        }
    }

    pub(super) fn has_idle_workers(&self) -> bool {
        !self.idle.is_nothing()
    }

    /// Returns the reported capacity on which no task has a place yet.
    pub(in crate::state) fn open_capacity(&self) -> Option<Resources> {
        let free = self.free.as_ref().filter(|_| self.places.is_empty());
        free.map(|free| free.resources)
    }

    /// Returns the agent as the matching sees it. If it `may_be_used`, its free capacity includes the room of workers.
    pub(super) fn as_offer(&self, may_be_used: bool) -> matching::Offer {
        let open = may_be_used && (self.is_open() || self.has_idle_workers());
        let reported = self.free.as_ref().filter(|_| open && self.is_open());
        let amounts = reported.map(|free| (free.resources, free.revocable));
        let (mut free, revocable) = amounts.unwrap_or((Resources::ZERO, Resources::ZERO));
        if open && self.has_idle_workers() {
            free = free.plus(&self.idle).plus(&self.leaving);
        }
        matching::Offer {
            agent: Arc::clone(&self.about),
            free,
            revocable,
            held: self.held,
            total: self.total,
            offered: open,
            seen_at: self.reported_at,
            warm: self.warm,
            // The maintenance schedule sets both.
            outage: None,
            is_leaving: false,
            cpu_unit: self.cpu_unit,
        }
    }

    /// Returns the resources that our tasks do not hold, free or not. `None`: the size of the agent is unknown.
    pub(in crate::state) fn without_our_tasks(&self) -> Option<Resources> {
        self.has_reported().then(|| self.total.minus(&self.held))
    }

    pub(in crate::state) fn id(&self) -> &str {
        self.about.id()
    }

    pub(super) fn hostname(&self) -> &str {
        self.about.hostname()
    }

    /// Returns since when the free capacity is known. Zero if there is none.
    pub(in crate::state) fn capacity_since(&self) -> Timestamp {
        self.free.as_ref().map_or(Timestamp(0), |free| free.since)
    }

    pub(super) fn has_reported(&self) -> bool {
        self.reported_at > Timestamp(0)
    }

    pub(super) fn is_present(&self) -> bool {
        self.in_session && self.lost_at.is_none()
    }

    /// Returns whether no task of ours is there, or about to be.
    pub(super) fn is_unused(&self) -> bool {
        let workers = self.idle.plus(&self.leaving);
        self.held.plus(&workers).is_nothing() && self.places.is_empty() && self.starting == 0
    }

    pub(in crate::state) fn has_capacity(&self) -> bool {
        self.free.is_some()
    }

    /// Returns whether the agent has capacity on which no task has a place yet.
    pub(in crate::state) fn is_open(&self) -> bool {
        self.free.is_some() && self.places.is_empty()
    }
}

/// Why the resources of a worker count as free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::state) enum Room {
    Idle,
    /// The resource manager will report them.
    Leaving,
}
