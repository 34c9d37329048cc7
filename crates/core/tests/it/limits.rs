//! Tests of limits: the order of requests, and the number of slots in use.

use meson_core::automation::limits::{Limit, Request};
use meson_core::units::Timestamp;
use proptest::prelude::*;

const NOW: Timestamp = Timestamp(1_000);

fn request(holder: &str, slots: u32, since: u64) -> Request {
    Request {
        holder: holder.to_owned(),
        slots,
        since: Timestamp(since),
        max: None,
    }
}

/// A run of a workflow with `max_runs`.
fn run(holder: &str, max: u32, since: u64) -> Request {
    Request {
        max: Some(max),
        ..request(holder, 1, since)
    }
}

fn holders(limit: &Limit) -> Vec<&str> {
    let holders = limit.holders.iter();
    holders.map(|it| it.holder.as_str()).collect()
}

#[test]
fn large_request_is_not_overtaken_by_small_ones() {
    let mut limit = Limit::default();
    limit.set(Some(3), NOW);
    assert!(limit.join(request("a", 1, 1), NOW));
    assert!(!limit.join(request("large", 3, 2), NOW));
    assert!(!limit.join(request("small", 1, 3), NOW));
    limit.leave("a", NOW);
    assert_eq!(holders(&limit), ["large"]);
    limit.leave("large", NOW);
    assert_eq!(holders(&limit), ["small"]);
}

#[test]
fn request_above_the_limit_runs_alone() {
    let mut limit = Limit::default();
    limit.set(Some(0), NOW);
    assert!(!limit.join(request("huge", 5, 1), NOW));
    limit.set(Some(2), NOW);
    assert!(!limit.join(request("a", 1, 2), NOW));
    assert_eq!(holders(&limit), ["huge"]);
    limit.set(Some(6), NOW);
    assert_eq!(holders(&limit), ["huge", "a"]);
}

#[test]
fn requests_wait_for_a_missing_limit_in_order() {
    let mut limit = Limit::default();
    assert!(!limit.join(request("second", 1, 2), NOW));
    assert!(!limit.join(request("first", 1, 1), NOW));
    limit.set(Some(1), NOW);
    assert_eq!(holders(&limit), ["first"]);
    limit.set(None, NOW);
    limit.leave("first", NOW);
    assert!(holders(&limit).is_empty());
    limit.leave("second", NOW);
    assert!(limit.is_unused());
}

#[test]
fn lower_limit_lets_present_holders_finish() {
    let mut limit = Limit::default();
    limit.set(Some(2), NOW);
    for (holder, since) in [("a", 1), ("b", 2), ("c", 3)] {
        limit.join(request(holder, 1, since), NOW);
    }
    limit.set(Some(1), NOW);
    assert_eq!(holders(&limit), ["a", "b"]);
    limit.leave("a", NOW);
    assert_eq!(holders(&limit), ["b"]);
    limit.leave("b", NOW);
    assert_eq!(holders(&limit), ["c"]);
}

#[test]
fn smallest_max_of_active_runs_counts() {
    let mut limit = Limit::default();
    assert!(limit.join(run("old", 1, 1), NOW));
    assert!(!limit.join(run("new-1", 2, 2), NOW), "old must be alone");
    assert!(!limit.join(run("new-2", 2, 3), NOW));
    limit.leave("old", NOW);
    assert_eq!(holders(&limit), ["new-1", "new-2"]);
    assert!(!limit.join(run("old-2", 1, 4), NOW));
    limit.leave("new-1", NOW);
    assert_eq!(holders(&limit), ["new-2"]);
}

#[derive(Debug, Clone)]
enum Op {
    Join(u8, u32),
    Leave(u8),
    Set(Option<u32>),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (0..12u8, 1..4u32).prop_map(|(holder, slots)| Op::Join(holder, slots)),
        4 => (0..12u8).prop_map(Op::Leave),
        1 => prop::option::weighted(0.9, 0..6u32).prop_map(Op::Set),
    ]
}

proptest! {
    #[test]
    fn slots_in_use_never_grow_beyond_the_limit(ops in prop::collection::vec(op(), 0..80)) {
        let mut limit = Limit::default();
        for (now, op) in (0..).zip(ops) {
            let before = limit.holders.clone();
            match op {
                Op::Join(holder, slots) => {
                    limit.join(request(&holder.to_string(), slots, now), Timestamp(now));
                }
                Op::Leave(holder) => limit.leave(&holder.to_string(), Timestamp(now)),
                Op::Set(slots) => limit.set(slots, Timestamp(now)),
            }
            let has_new = limit.holders.iter().any(|it| !before.contains(it));
            let slots = limit.slots.unwrap_or(0);
            let is_alone = limit.holders.len() == 1 && slots > 0;
            prop_assert!(!has_new || limit.used() <= slots || is_alone, "{limit:?}");
            let next = limit.queue.first();
            prop_assert!(next.is_none_or(|it| limit.used() + it.slots > slots), "{limit:?}");
            prop_assert!(next.is_none() || slots == 0 || !limit.holders.is_empty(), "{limit:?}");
            prop_assert!(limit.queue.is_sorted_by_key(|it| it.since));
        }
    }
}
