//! The checks that an agent can fail for a request, and the capacity that they compare with.

use super::capacity::mixed;
use super::{Offer, Shape};
use crate::resources::{MilliCpus, Resources};
use crate::units::Bytes;

/// The capacity that a matching left, as one class sees it.
#[derive(Debug, Clone, Copy)]
pub struct RemainingCapacity<'a> {
    pub offers: &'a [Offer],
    /// See [`Matching::left`](super::Matching::left).
    pub left: &'a [Resources],
    /// See [`Matching::revocable_left`](super::Matching::revocable_left).
    pub revocable_left: &'a [Resources],
    /// Capacity reserved for other classes, by offer.
    pub reserved: &'a [(usize, Resources)],
    /// See [`Policy::keep_gpus`](super::Policy::keep_gpus).
    pub keep_gpus: bool,
}

/// The first check that fails on an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Index of the agent's offer.
    pub offer: usize,
    pub predicate: Predicate,
}

/// The result of the checks of an agent. The variants are in the order of the checks, so a greater
/// value means that the request came closer to running there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Predicate {
    /// The agent has GPUs and the request needs none.
    GpusKept,
    /// The step's `where` is false or cannot be evaluated. The text has the reason.
    Where(String),
    /// The whole agent has too little of this resource.
    TooSmall(Shortage),
    /// The maintenance of the agent is near, or has begun.
    Leaving,
    /// Too little of this resource is free.
    Busy(Shortage),
    /// The agent offers nothing now, although Meson's own tasks leave room.
    NotOffered,
    /// The free capacity is reserved for a request that has waited longer.
    SetAside,
    /// All checks pass: one task has room on the agent.
    Fits,
}

impl Predicate {
    /// Returns the stable name that API clients use.
    pub fn code(&self) -> &'static str {
        match self {
            Self::GpusKept => "gpus_kept",
            Self::Where(_) => "where",
            Self::TooSmall(shortage) => shortage.codes().1,
            Self::Leaving => "leaving",
            Self::NotOffered => "not_offered",
            Self::Busy(shortage) => shortage.codes().0,
            Self::SetAside => "set_aside",
            Self::Fits => "fits",
        }
    }
}

/// A resource that is short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    Cpus,
    Mem,
    Disk,
    Gpus,
    Ports,
}

impl RemainingCapacity<'_> {
    /// Returns the remaining capacity of an agent. If the agent offers nothing now, assumes that
    /// everything except for Meson's own tasks is free.
    pub(super) fn rest(&self, index: usize) -> Resources {
        let offer = &self.offers[index];
        if offer.offered {
            self.left[index]
        } else {
            offer.total.minus(&offer.held)
        }
    }

    /// Returns the room for a task of this shape, including revocable capacity if the task may use
    /// it.
    pub(super) fn room(&self, shape: &Shape, left: &Resources, index: usize) -> Resources {
        if shape.preemptible {
            mixed(
                &self.offers[index].holds(shape),
                left,
                &self.revocable_left[index],
            )
        } else {
            *left
        }
    }
}

/// Returns the resources of which `left` has less than `wanted`, in a fixed order.
pub(super) fn shortages<'a>(
    wanted: &'a Resources,
    left: &'a Resources,
) -> impl Iterator<Item = Shortage> + use<'a> {
    Shortage::ALL
        .into_iter()
        .filter(|shortage| shortage.amount(wanted) > shortage.amount(left))
}

impl Shortage {
    pub const ALL: [Self; 5] = [Self::Cpus, Self::Mem, Self::Disk, Self::Gpus, Self::Ports];

    /// Returns the amount in the smallest unit of the resource.
    pub fn amount(self, resources: &Resources) -> u64 {
        match self {
            Self::Cpus => resources.cpus.0,
            Self::Mem => resources.mem.0,
            Self::Disk => resources.disk.0,
            Self::Gpus => resources.gpus.into(),
            Self::Ports => resources.ports.into(),
        }
    }

    /// Returns the name of the resource and its amount for display.
    pub fn of(self, resources: &Resources) -> (&'static str, String) {
        match self {
            Self::Cpus => ("cpus", cpus(resources.cpus)),
            Self::Mem => ("mem", size(resources.mem)),
            Self::Disk => ("disk", size(resources.disk)),
            Self::Gpus => ("gpus", resources.gpus.to_string()),
            Self::Ports => ("ports", resources.ports.to_string()),
        }
    }

    /// Returns the stable names for "too little is free" and "the agent is too small".
    fn codes(self) -> (&'static str, &'static str) {
        match self {
            Self::Cpus => ("cpus", "cpus_total"),
            Self::Mem => ("mem", "mem_total"),
            Self::Disk => ("disk", "disk_total"),
            Self::Gpus => ("gpus", "gpus_total"),
            Self::Ports => ("ports", "ports_total"),
        }
    }
}

fn cpus(cpus: MilliCpus) -> String {
    if cpus.0.is_multiple_of(1000) {
        (cpus.0 / 1000).to_string()
    } else {
        format!("{:.3}", cpus.0 as f64 / 1000.0)
    }
}

/// Rounds down to whole mebibytes, so that a suggested amount fits.
fn size(bytes: Bytes) -> String {
    Bytes::from_mib(bytes.0 >> 20).to_string()
}
