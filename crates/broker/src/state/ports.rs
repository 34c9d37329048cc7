//! Chooses the ports of a task among those that are free on its agent.
//!
//! The matching only counts ports. The broker chooses them when it places a task, because each task of a gang must
//! know the first one's port. They are part of what the task is launched with, and stored nowhere else.
//!
//! Ports are assigned in ascending order, from a random start, and then again from the lowest. So a port that was just
//! released, and may still have open connections, is used last. A port that another process occupies fails one
//! attempt now and then, and not every attempt of a task.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use rand::RngExt;
use rand::rngs::StdRng;

/// Returns how many ports these ranges have.
pub(super) fn count(ranges: &[RangeInclusive<u16>]) -> u32 {
    let count: usize = ranges.iter().map(ExactSizeIterator::len).sum();
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Chooses `wanted` ports that are not `taken`, or fewer if there are no more, in ascending order. `last` is the port
/// that was assigned last, and is updated.
pub(super) fn choose(
    ranges: &[RangeInclusive<u16>],
    taken: &BTreeSet<u16>,
    wanted: u32,
    last: &mut Option<u16>,
    random: &mut StdRng,
) -> Vec<u16> {
    let free: Vec<u16> = ranges
        .iter()
        .cloned()
        .flatten()
        .filter(|port| !taken.contains(port))
        .collect();
    if free.is_empty() || wanted == 0 {
        return Vec::new();
    }
    let start = match last {
        Some(last) => free.partition_point(|port| port <= last),
        None => random.random_range(0..free.len()),
    };
    let (before, after) = free.split_at(start);
    let mut chosen: Vec<u16> = after
        .iter()
        .chain(before)
        .take(wanted as usize)
        .copied()
        .collect();
    *last = chosen.last().copied();
    chosen.sort_unstable();
    chosen
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand::SeedableRng;

    use super::*;

    fn random() -> StdRng {
        StdRng::seed_from_u64(7)
    }

    #[test]
    fn ports_are_assigned_in_a_circle() {
        let none = BTreeSet::new();
        let mut last = Some(11);
        let mut next =
            |wanted| choose(&[10..=12, 20..=21], &none, wanted, &mut last, &mut random());
        assert_eq!(next(2), [12, 20]);
        assert_eq!(next(2), [10, 21]);
        assert_eq!(next(1), [11]);
        assert_eq!(next(9), [10, 11, 12, 20, 21]);
    }

    #[test]
    fn first_port_is_random_and_taken_ports_are_skipped() {
        let ranges = [RangeInclusive::new(31_000, 32_000)];
        let first = |seed| {
            let mut random = StdRng::seed_from_u64(seed);
            choose(&ranges, &BTreeSet::new(), 1, &mut None, &mut random)[0]
        };
        assert_eq!(first(1), first(1));
        assert!((2..9).any(|seed| first(seed) != first(1)));
        let taken: BTreeSet<u16> = (31_000..=32_000).filter(|port| *port != 31_500).collect();
        let left = choose(&ranges, &taken, 2, &mut None, &mut random());
        assert_eq!(left, [31_500]);
    }

    proptest! {
        #[test]
        fn chosen_ports_are_free_and_as_many_as_counted(
            starts in prop::collection::btree_set(0..60_u16, 0..6),
            rounds in prop::collection::vec(0..20_u32, 1..8),
        ) {
            let ranges: Vec<_> = starts.iter().map(|at| at * 10 + 1..=at * 10 + 5).collect();
            let (mut taken, mut last, mut random) = (BTreeSet::new(), None, random());
            let mut left = count(&ranges);
            for wanted in rounds {
                let chosen = choose(&ranges, &taken, wanted, &mut last, &mut random);
                prop_assert_eq!(chosen.len(), wanted.min(left) as usize);
                left -= chosen.len() as u32;
                for port in chosen {
                    prop_assert!(ranges.iter().any(|range| range.contains(&port)));
                    prop_assert!(taken.insert(port), "{} was taken", port);
                }
            }
        }
    }
}
