//! Selects the node that should lead a shard.
//!
//! The voters of a shard, sorted by number, form a ring. Voter *n* of the ring is the preferred
//! leader of shard *n*, so the leaders are spread evenly. A node that is down keeps its place. So
//! only its own shards move, and they move back when it returns.
//!
//! In a group with `replicas`, the shards have different voters. The topology then names the preferred leader of each.

use meson_consensus::NodeId;

/// A voter of a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Voter {
    pub(crate) node: NodeId,
    pub(crate) region: String,
    /// Whether it can lead: it is up and stable, and not draining.
    pub(crate) can_lead: bool,
}

fn ring<'v>(home: Option<&str>, voters: &'v [Voter]) -> Vec<&'v Voter> {
    let mut ring: Vec<&Voter> = voters
        .iter()
        .filter(|voter| home.is_none_or(|home| voter.region == home))
        .collect();
    ring.sort_by_key(|voter| voter.node);
    ring
}

/// Returns the position of a node in the ring. `None`: it is not a voter in the home region.
pub(crate) fn position_of(node: NodeId, home: Option<&str>, voters: &[Voter]) -> Option<u16> {
    let mut positions = (0..).zip(ring(home, voters));
    positions.find_map(|(position, voter)| (voter.node == node).then_some(position))
}

/// Returns the node to which the leader of a shard should transfer leadership. `None`: the leader
/// stays.
///
/// `position` selects the preferred leader in the ring. `home` is the region that should lead the shard. If `draining` is set, the leader gives up
/// leadership to any node that can lead.
pub(crate) fn successor(
    position: u16,
    home: Option<&str>,
    leader: NodeId,
    draining: bool,
    voters: &[Voter],
) -> Option<NodeId> {
    let ring = ring(home, voters);
    let preferred = (!ring.is_empty()).then(|| ring[usize::from(position) % ring.len()]);
    let can_take_over = |voter: &&&Voter| voter.can_lead && voter.node != leader;
    match preferred {
        Some(preferred) if preferred.node == leader && !draining => return None,
        Some(preferred) if can_take_over(&&preferred) => return Some(preferred.node),
        _ => {}
    }
    // The preferred leader is not available. Another node of the home region stays the leader.
    let at_home = ring.iter().any(|voter| voter.node == leader);
    if at_home && !draining {
        return None;
    }
    let start = usize::from(position);
    let next = |ring: &[&Voter]| {
        (0..ring.len())
            .map(|step| ring[(start + step) % ring.len()])
            .find(|voter| can_take_over(&voter))
            .map(|voter| voter.node)
    };
    let mut all: Vec<&Voter> = voters.iter().collect();
    all.sort_by_key(|voter| voter.node);
    next(&ring).or_else(|| draining.then(|| next(&all)).flatten())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(node: u64, region: &str, can_lead: bool) -> Voter {
        Voter {
            node: NodeId::new(node),
            region: region.to_owned(),
            can_lead,
        }
    }

    fn three() -> Vec<Voter> {
        vec![
            voter(1, "eu", true),
            voter(2, "eu", true),
            voter(3, "us", true),
        ]
    }

    /// Returns the number of the next leader, or 0 if the leader stays.
    fn to(shard: u16, home: Option<&str>, leader: u64, draining: bool, all: &[Voter]) -> u64 {
        successor(shard, home, NodeId::new(leader), draining, all).map_or(0, NodeId::get)
    }

    #[test]
    fn leaders_are_spread_evenly_and_then_stay() {
        let all = three();
        let mut count = [0; 4];
        for shard in 0..6 {
            let mut leader = 1;
            for _ in 0..3 {
                match to(shard, None, leader, false, &all) {
                    0 => break,
                    next => leader = next,
                }
            }
            assert_eq!(to(shard, None, leader, false, &all), 0);
            count[usize::try_from(leader).unwrap()] += 1;
        }
        assert_eq!(count, [0, 2, 2, 2]);
    }

    #[test]
    fn only_shards_of_a_missing_node_move_and_they_move_back() {
        let mut all = three();
        all[1].can_lead = false;
        for shard in 0..6 {
            let owner = u64::from(shard % 3) + 1;
            let leader = if owner == 2 { 3 } else { owner };
            assert_eq!(to(shard, None, leader, false, &all), 0, "{shard}");
        }
        assert_eq!(to(1, None, 3, false, &three()), 2);
    }

    #[test]
    fn draining_leader_moves_its_shards_to_any_other_node() {
        let mut all = three();
        all[0].can_lead = false;
        for shard in 0..6 {
            let next = to(shard, None, 1, true, &all);
            assert!(next == 2 || next == 3, "{shard}: {next}");
            assert_eq!(to(shard, None, next, false, &all), 0, "{shard}");
        }
        all[1].can_lead = false;
        all[2].can_lead = false;
        assert_eq!(to(0, None, 1, true, &all), 0, "no other node can lead");
    }

    #[test]
    fn home_region_leads_while_it_can() {
        let mut all = three();
        assert_eq!(to(0, Some("us"), 1, false, &all), 3);
        assert_eq!(to(0, Some("eu"), 3, false, &all), 1);
        all[2].can_lead = false;
        assert_eq!(
            to(0, Some("us"), 1, false, &all),
            0,
            "no node of the home region can lead"
        );
        assert_eq!(to(0, Some("us"), 1, true, &all), 2);
        assert_eq!(to(0, Some("mars"), 1, false, &all), 0, "unknown region");
    }
}
