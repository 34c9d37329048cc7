//! Large loops, whose iterations wait without a request.

use meson_core::ids::Attempt;
use meson_core::run::backlog::BacklogLimits;
use meson_core::run::{Effect, Input};
use meson_core::units::Timestamp;

use crate::flow::{Flow, all, each, numbers, seq, step, when};
use crate::input;
use crate::world::World;

const SMALL: BacklogLimits = BacklogLimits {
    ordinary: 10,
    requests: 2,
    starts: 4,
};

fn begin(flow: Flow, limits: BacklogLimits) -> World {
    let mut world = World::begin_with_backlogs(flow.define(), limits, 10_000);
    settle(&mut world, "");
    world
}

/// Continues all loops in a pool that has room only for the step `fits`. Returns how many of its attempts were placed.
fn settle(world: &mut World, fits: &str) -> usize {
    let node = world.plan.step_named(fits);
    let is_due = |effect: &Effect| match effect {
        Effect::StartAttempt { instance, .. } => Some(instance.node) == node,
        _ => true,
    };
    let mut placed = 0;
    while let Some(index) = world.pending.iter().position(is_due) {
        let input = match world.pending.remove(index) {
            Effect::StartAttempt { instance, .. } => {
                placed += 1;
                input::launching(instance, Attempt(1), "p", "a", "h")
            }
            Effect::LookUpArtifacts { instance, .. } => input::looked_up(instance, None),
            _ => Input::Continue,
        };
        world.feed(input);
    }
    placed
}

#[test]
fn waiting_sweep_has_few_records_and_requests() {
    let flow = each("i", numbers(10_000), step("a"));
    let mut world = begin(flow, BacklogLimits::default());
    for _ in 0..2 {
        assert_eq!((world.status().live, world.pending.len()), (256, 64));
        assert_eq!(world.backlogs.count(), 10_000 - 64);
        world.crash();
        settle(&mut world, "");
    }
}

#[test]
fn backlog_counts_what_could_start() {
    let sweep = |count| each("i", numbers(count), step("a"));
    for (flow, expected) in [
        (sweep(10), (10, 0)),
        (sweep(50), (2, 48)),
        (sweep(50).at_most(20), (2, 18)),
        (each("j", numbers(3), sweep(50)), (2, 148)),
        (each("j", numbers(30), sweep(5)), (2, 148)),
    ] {
        let world = begin(flow, SMALL);
        assert_eq!((world.pending.len(), world.backlogs.count()), expected);
    }
}

#[test]
fn step_that_fits_passes_a_backlog() {
    let sweep = |body| each("i", numbers(40), body);
    let (big, small) = (|| step("big"), || step("small"));
    for (flow, expected) in [
        (sweep(small()), 40),
        (sweep(all([big(), small()])), 40),
        (all([sweep(big()), sweep(small())]), 40),
        (sweep(when("i < 39", big(), Some(small()))), 1),
    ] {
        assert_eq!(settle(&mut begin(flow, SMALL), "small"), expected);
    }
}

#[test]
fn results_are_searched_if_a_later_step_needs_them() {
    let body = seq([step("a").produces("model", "m"), step("b")]);
    let world = begin(each("i", numbers(40), body), SMALL);
    assert_eq!((world.status().live, world.pending.len()), (40, 2));
}

#[test]
fn iterations_keep_the_age_of_their_loop_up_to_a_limit() {
    let flow = each("i", numbers(40), step("a"));
    let mut world = World::begin_with_backlogs(flow.define(), SMALL, 20);
    world.now = Timestamp(2_000);
    for index in 0..40 {
        settle(&mut world, "");
        let place = format!("a:{index}");
        let backlog = world.backlogs.behind(&world.instance(&place)).unwrap();
        let since = if index < 20 { 1_000 } else { 2_000 };
        assert_eq!(backlog.since, Some(Timestamp(since)), "{place}");
        world.succeed(&place);
    }
}
