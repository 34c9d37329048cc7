//! Amounts of processors, memory, disk, GPUs and ports.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::units::Bytes;

/// Processor time in thousandths of a core. Mesos has the same precision
/// (<https://github.com/apache/mesos/blob/master/docs/attributes-resources.md>).
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    ToSchema,
)]
#[serde(transparent)]
pub struct MilliCpus(pub u64);

/// An amount of each resource that Meson schedules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub struct Resources {
    pub cpus: MilliCpus,
    pub mem: Bytes,
    /// Scratch space.
    #[serde(default)]
    pub disk: Bytes,
    #[serde(default)]
    pub gpus: u32,
    /// Number of ports. The broker chooses the port numbers when it places the task.
    #[serde(default)]
    pub ports: u32,
    /// False if the author requested nothing, and these are the defaults.
    #[serde(default = "yes")]
    pub stated: bool,
}

fn yes() -> bool {
    true
}

impl Resources {
    /// The amounts for a step that requests nothing: half a core and 256 MiB.
    pub const DEFAULT: Self = Self {
        cpus: MilliCpus(500),
        mem: Bytes::from_mib(256),
        disk: Bytes(0),
        gpus: 0,
        ports: 0,
        stated: false,
    };

    /// Returns whether these are the amounts of an async step without a request. It reserves less than it needs to start.
    #[must_use]
    pub fn is_for_waiting(&self) -> bool {
        !self.stated && (1..Self::DEFAULT.cpus.0).contains(&self.cpus.0)
    }

    /// Returns the most that a container may use.
    #[must_use]
    pub fn cpu_limit(&self) -> MilliCpus {
        match self.is_for_waiting() {
            true => Self::DEFAULT.cpus,
            false => self.cpus,
        }
    }

    pub const ZERO: Self = Self {
        cpus: MilliCpus(0),
        mem: Bytes(0),
        disk: Bytes(0),
        gpus: 0,
        ports: 0,
        stated: true,
    };

    /// More than any agent has.
    pub const UNLIMITED: Self = Self {
        cpus: MilliCpus(u64::MAX),
        mem: Bytes(u64::MAX),
        disk: Bytes(u64::MAX),
        gpus: u32::MAX,
        ports: u32::MAX,
        stated: true,
    };

    /// Rounds processors up to a multiple of `unit`, and to at least one unit. If `unit` is zero,
    /// returns the amounts unchanged.
    #[must_use]
    pub fn with_cpus_in(mut self, unit: MilliCpus) -> Self {
        if unit.0 > 0 {
            let units = self.cpus.0.div_ceil(unit.0).max(1);
            self.cpus = MilliCpus(units.saturating_mul(unit.0));
        }
        self
    }

    /// Returns whether `room` has at least this much of every resource.
    pub fn fits_in(&self, room: &Self) -> bool {
        self.cpus <= room.cpus
            && self.mem <= room.mem
            && self.disk <= room.disk
            && self.gpus <= room.gpus
            && self.ports <= room.ports
    }

    /// Returns the resources of which `room` has the full amount, and zero of the others.
    #[must_use]
    pub fn covered_by(&self, room: &Self) -> Self {
        let amount = |needed, room| if needed <= room { needed } else { 0 };
        let count = |needed, room| if needed <= room { needed } else { 0 };
        Self {
            stated: true,
            ..self.zip(room, amount, count)
        }
    }

    /// Adds both amounts.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        self.zip(other, u64::saturating_add, u32::saturating_add)
    }

    /// Subtracts `other`. No result is below zero.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        self.zip(other, u64::saturating_sub, u32::saturating_sub)
    }

    /// Multiplies each amount by `n`.
    #[must_use]
    pub fn times(&self, n: u32) -> Self {
        Self {
            cpus: MilliCpus(self.cpus.0.saturating_mul(n.into())),
            mem: Bytes(self.mem.0.saturating_mul(n.into())),
            disk: Bytes(self.disk.0.saturating_mul(n.into())),
            gpus: self.gpus.saturating_mul(n),
            ports: self.ports.saturating_mul(n),
            stated: self.stated,
        }
    }

    pub fn is_nothing(&self) -> bool {
        self.fits_in(&Self::ZERO)
    }

    /// Returns the larger amount of each resource.
    #[must_use]
    pub fn max(&self, other: &Self) -> Self {
        self.zip(other, u64::max, u32::max)
    }

    fn zip(&self, other: &Self, amount: fn(u64, u64) -> u64, count: fn(u32, u32) -> u32) -> Self {
        Self {
            cpus: MilliCpus(amount(self.cpus.0, other.cpus.0)),
            mem: Bytes(amount(self.mem.0, other.mem.0)),
            disk: Bytes(amount(self.disk.0, other.disk.0)),
            gpus: count(self.gpus, other.gpus),
            ports: count(self.ports, other.ports),
            stated: self.stated || other.stated,
        }
    }
}

impl Default for Resources {
    fn default() -> Self {
        Self::DEFAULT
    }
}
