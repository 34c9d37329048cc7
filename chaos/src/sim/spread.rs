//! The shape of a cluster with several regions of equal size.

use std::ops::RangeInclusive;

use meson_core::definition::Replication;
use meson_engine::Group;

const REGIONS: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
const REPLICAS: u16 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Spread {
    /// At most ten.
    pub(super) regions: u64,
    /// The nodes in each of them.
    pub(super) size: u64,
}

impl Spread {
    pub(super) fn nodes(self) -> RangeInclusive<u64> {
        1..=self.regions * self.size
    }

    pub(super) fn region(self, node: u64) -> &'static str {
        REGIONS[((node - 1) / self.size) as usize]
    }

    /// Returns the cluster's own group, and one for the runs of each region. Each node leads one shard of these.
    pub(super) fn groups(self) -> Vec<Group> {
        let regional = REGIONS[..self.regions as usize].iter().map(|home| Group {
            replicas: Some(REPLICAS),
            ..Group::new(home, Replication::Regional, self.size as u16)
        });
        let first = Group::new("", Replication::Global, 1);
        std::iter::once(first).chain(regional).collect()
    }
}
