//! Decides which coordinators can serve a pool, which means to run its broker.
//!
//! Slurm's commands, and the account of a Pod, reach the cluster in which their machine is. In another region, they would
//! start the steps of the pool in a different one.

/// Where a coordinator finds the resource manager of a pool.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Address {
    /// The settings have it, like the masters of Mesos.
    #[default]
    Stated,
    /// The settings name a file, like a kubeconfig. That path can have another content in another region.
    InFile,
    /// The machine has it.
    OfMachine,
}

impl Address {
    /// Returns whether a coordinator in the region `node` can serve a pool in the region `pool`. `members` has the region of each coordinator.
    pub fn is_served<'a>(
        self,
        pool: &str,
        node: &str,
        mut members: impl Iterator<Item = &'a str>,
    ) -> bool {
        let has_no_region = matches!(node, "" | "local");
        self == Self::Stated
            || pool.is_empty()
            || pool == node
            || ((self == Self::InFile || has_no_region) && members.all(|it| it != pool))
    }
}

#[test]
fn only_a_stated_address_leads_to_a_region_with_coordinators() {
    use Address::{InFile, OfMachine, Stated};
    for (pool, node, members, expected) in [
        ("eu", "eu", ["eu", "us"], [true; 3]),
        ("", "us", ["eu", "us"], [true; 3]),
        ("eu", "us", ["eu", "us"], [true, false, false]),
        ("eu", "local", ["eu", "local"], [true, false, false]),
        ("eu", "us", ["asia", "us"], [true, true, false]),
        ("eu", "local", ["local", "local"], [true; 3]),
    ] {
        let found =
            [Stated, InFile, OfMachine].map(|it| it.is_served(pool, node, members.into_iter()));
        assert_eq!(
            found, expected,
            "pool in {pool}, node in {node}, {members:?}"
        );
    }
}
