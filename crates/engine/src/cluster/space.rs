//! Decides from the free disk space of the nodes whether a shard takes new runs.

use meson_consensus::{DiskSpace, NodeId, Shard};

use super::Cluster;

/// A disk is nearly full if less than this and less than a tenth of its size is free.
const NEARLY_FULL: u64 = 10 << 30;
/// A node may write this much between two ordinary reports of its state.
const WITHIN_ONE_REPORT: u64 = 256 << 20;

/// A node that is up, and its disk if that is below the reserve.
type Report = (NodeId, Option<DiskSpace>);

impl Cluster {
    /// Returns why a shard takes no new runs: it has no majority without the voters that are below their reserve.
    pub(crate) fn lacks_space(&self, shard: &Shard) -> Option<String> {
        if self.low_space().is_none() && !self.peer_table().has_low_space() {
            return None;
        }
        let voters = self.leaders().lead(shard).voters;
        let up = Vec::from_iter(voters.iter().filter_map(|it| self.space_report(*it)));
        shortage(voters.len(), &up)
    }

    /// Returns `None` if the node is down.
    fn space_report(&self, node: NodeId) -> Option<Report> {
        match node == self.consensus().node_id() {
            true => Some((node, self.low_space())),
            false => Some((node, self.peer_table().get(node)?.state.low_space)),
        }
    }

    fn any_shard_lacks_space(&self) -> bool {
        self.shards()
            .iter()
            .any(|it| self.lacks_space(it).is_some())
    }

    /// Names all nodes that are below their reserve, and the effect.
    pub(crate) fn reserve_problem(&self) -> Option<String> {
        let members = Vec::from_iter(self.consensus().members().borrow().keys().copied());
        let up = Vec::from_iter(members.into_iter().filter_map(|it| self.space_report(it)));
        let low = name_low_disks(&up)?;
        let effect = match self.any_shard_lacks_space() {
            true => "new runs are refused",
            false => "a coordinator stops when its disk is full",
        };
        Some(format!(
            "{low}: {effect}; see docs/operations/runbooks/disk-full.md"
        ))
    }

    /// Returns a problem if new runs are refused only because of the disks of other nodes.
    pub(crate) fn peer_disk_problem(&self) -> Option<String> {
        self.reserve_problem()
            .filter(|_| self.low_space().is_none() && self.any_shard_lacks_space())
    }

    /// Returns the disk of this node if it is below the reserve.
    pub(super) fn low_space(&self) -> Option<DiskSpace> {
        self.consensus().disk_space().filter(DiskSpace::is_low)
    }

    /// Returns whether this disk is close to its reserve, or below it. Equal disks fill together, so the others may be too.
    pub(super) fn is_near_reserve(&self) -> bool {
        let space = self.consensus().disk_space();
        space.is_some_and(|it| it.free.saturating_sub(it.reserve) < WITHIN_ONE_REPORT)
    }

    /// Returns a warning for operators if the disk of this node is nearly full.
    pub(crate) fn disk_problem(&self) -> Option<String> {
        let space = self.consensus().disk_space()?;
        let state = match space.is_low() {
            true => "is below its reserve",
            false if is_nearly_full(space) => "is nearly full",
            false => return None,
        };
        let effect = match self.any_shard_lacks_space() {
            true => "new runs are refused",
            false => "this coordinator stops when the disk is full",
        };
        let aside = self
            .options()
            .data
            .as_ref()
            .map(|it| it.join(super::standby::SET_ASIDE));
        let aside = aside.filter(|it| it.read_dir().is_ok_and(|mut it| it.next().is_some()));
        let aside = aside.map_or_else(String::new, |it| {
            format!(", delete the old data in {}", it.display())
        });
        Some(format!(
            "the disk of the data folder {state} ({space}): {effect}; delete runs{aside}, or enlarge the disk; see docs/operations/runbooks/disk-full.md"
        ))
    }
}

fn is_nearly_full(space: DiskSpace) -> bool {
    space.free < NEARLY_FULL.min(space.size / 10)
}

fn shortage(voters: usize, up: &[Report]) -> Option<String> {
    let with_space = up.iter().filter(|it| it.1.is_none()).count();
    name_low_disks(up).filter(|_| 2 * with_space <= voters)
}

fn name_low_disks(up: &[Report]) -> Option<String> {
    let named = |(node, space): &Report| space.map(|it| format!("node {node} ({it})"));
    let low = Vec::from_iter(up.iter().filter_map(named));
    (!low.is_empty()).then(|| format!("the disk is below its reserve on {}", low.join(" and ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gib(free: u64, size: u64) -> DiskSpace {
        DiskSpace {
            free: free << 30,
            size: size << 30,
            reserve: 2 << 30,
        }
    }

    #[test]
    fn disk_is_nearly_full_by_amount_and_by_share() {
        assert!(is_nearly_full(gib(9, 1_000)) && !is_nearly_full(gib(11, 1_000)));
        assert!(is_nearly_full(gib(1, 20)) && !is_nearly_full(gib(3, 20)));
    }

    #[test]
    fn new_runs_need_a_majority_above_the_reserve() {
        let low = |node| (NodeId::new(node), Some(gib(1, 20)));
        let well = |node| (NodeId::new(node), None);
        assert_eq!(shortage(3, &[low(1), well(2), well(3)]), None);
        assert_eq!(shortage(3, &[well(1)]), None, "space is not the problem");
        assert!(shortage(3, &[low(1), low(2), well(3)]).is_some());
        assert!(shortage(1, &[low(1)]).is_some());
        assert!(name_low_disks(&[low(1), well(2), well(3)]).is_some());
        let text = shortage(3, &[well(1), low(2)]).unwrap();
        assert!(
            text.contains("node 2 (1024 of 20480 MiB are free"),
            "{text}"
        );
    }
}
