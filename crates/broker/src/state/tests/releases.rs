//! When exclusive capacity is released, and why.

use meson_core::expression::Expression;
use meson_core::matching::{Gang, Shortage};

use super::*;
use crate::settings::OwnerTerms;

impl World {
    /// Returns how much capacity was released, by reason.
    fn reasons(&self) -> Vec<(&'static str, u64)> {
        let released = self.broker.stats().released.iter();
        released
            .map(|(reason, count)| (reason.name(), *count))
            .collect()
    }
}

#[test]
fn idle_capacity_is_released_after_300_ms() {
    let mut world = World::new();
    world.report("a", 4);
    assert!(released(&world.wait(299)).is_empty());
    let out = world.wait(1);
    assert_eq!(released(&out), ["a"]);
    let held = Output::Measured(Timing::CapacityHeld(Duration(300)));
    assert!(out.contains(&held), "{out:?}");
    assert_eq!(world.broker.stats().released[&ReleaseReason::Idle], 1);
}

#[test]
fn useless_capacity_is_released_at_once_and_explained() {
    let mut world = World::new();
    world.enqueue(1, 16);
    assert_eq!(released(&world.report("a", 4)), ["a"]);
    let too_small = ReleaseReason::TooSmall(Shortage::Cpus);
    assert_eq!(world.broker.stats().released[&too_small], 1);
    let waiting = world.broker.explain(&task(1), world.now).unwrap();
    let text = &waiting.reasons[0].text;
    assert!(text.contains("cpus: needs 16, at most 4 free"), "{text}");
    assert_eq!(waiting.would_fit, ["fits now on 1 agent if cpus ≤ 4"]);
}

#[test]
fn reserved_room_is_held_for_5_seconds_to_add_up() {
    let mut world = World::running(1);
    world.enqueue(2, 4);
    world.wait(31_000);
    assert!(
        released(&world.report("a", 3)).is_empty(),
        "one CPU is missing"
    );
    assert!(released(&world.wait(4_999)).is_empty());
    assert_eq!(released(&world.wait(1)), ["a"]);
    world.report("a", 3);
    world.update(1, FINISHED, Some(b"2"));
    assert_eq!(placed(&world.report("a", 4)), [task(2)]);
}

#[test]
fn waiting_requests_do_not_keep_the_broker_awake() {
    let mut world = World::new();
    world.enqueue(1, 8);
    world.report("a", 4);
    for _ in 0..100 {
        world.wait(700);
        let next = world.broker.next_tick();
        assert!(next.is_none_or(|at| at > world.now), "{next:?}");
    }
}

#[test]
fn demand_grows_when_requests_arrive_and_tasks_end() {
    let mut world = World::running(1);
    assert_eq!(count(&world.enqueue(2, 4), is_grown_demand), 1);
    assert_eq!(count(&world.wait(60_000), is_grown_demand), 0);
    let out = world.update(1, FINISHED, Some(b"2"));
    assert_eq!(count(&out, is_grown_demand), 1);
    let out = world.cancel(2);
    let demands = commands(&out).into_iter().filter_map(|it| match it {
        Command::Demand(demand) => Some(demand),
        _ => None,
    });
    let demands: Vec<_> = demands.collect();
    assert!(matches!(demands[..], [demand] if !demand.waiting));
}

#[test]
fn small_tasks_do_not_grow_the_demand_of_a_large_request() {
    let mut world = World::running(1);
    world.enqueue(2, 8);
    let out = world.update(1, FINISHED, Some(b"2"));
    assert_eq!(count(&out, is_grown_demand), 0);
    // The size of agent `b` is unknown.
    world.event(update(task(3), "b", RUNNING, Some(b"1")));
    world.adopt(task(3));
    let out = world.event(update(task(3), "b", FINISHED, Some(b"2")));
    assert_eq!(count(&out, is_grown_demand), 1);
}

#[test]
fn capacity_that_is_not_exclusive_is_kept_for_later_requests() {
    let mut world = World::new();
    world.input(Input::SessionStarted {
        id: "f".to_owned(),
        exclusive: false,
    });
    world.report("a", 4);
    assert!(released(&world.wait(60_000)).is_empty());
    assert_eq!(placed(&world.enqueue(1, 1)), [task(1)]);
    assert_eq!(launched(&world.confirm([1])), [task(1)]);
    world.enqueue(2, 8);
    world.report("a", 3);
    for _ in 0..100 {
        world.wait(700);
        let next = world.broker.next_tick();
        assert!(next.is_none_or(|at| at > world.now), "{next:?}");
    }
}

#[test]
fn release_reason_is_the_obstacle_of_the_closest_request() {
    let mut world = World::new();
    world.enqueue_shape(
        1,
        Shape {
            resources: resources(2, 2048),
            ..Shape::default()
        },
    );
    world.report("a", 1);
    assert_eq!(world.reasons(), [("cpus_total", 1)]);
    world.report("b", 4);
    assert_eq!(world.reasons(), [("cpus_total", 1), ("mem_total", 1)]);

    let mut world = World::new();
    let on_the_moon = Expression("region == 'moon'".to_owned());
    world.enqueue_shape(
        1,
        Shape {
            require: Some(on_the_moon),
            ..shape(1)
        },
    );
    world.report("a", 4);
    assert_eq!(world.reasons(), [("where", 1)]);
    world.enqueue(2, 16);
    world.report("b", 4);
    assert_eq!(world.reasons(), [("where", 1), ("cpus_total", 1)]);
}

#[test]
fn busy_and_reserved_capacity_have_their_own_reasons() {
    let mut world = World::running(1);
    world.enqueue(2, 3);
    world.report("a", 2);
    assert_eq!(world.reasons(), [("cpus", 1)]);

    let mut world = World::running(1);
    world.enqueue(2, 4);
    world.wait(60_000);
    world.enqueue(3, 1);
    world.report("a", 3);
    assert_eq!(world.reasons(), [], "it is held for a while");
    world.wait(6_000);
    assert_eq!(world.reasons(), [("set_aside", 1)]);
}

#[test]
fn gangs_and_quotas_have_their_own_reasons() {
    let mut world = World::new();
    let gang = Gang {
        tasks: 3,
        ..Gang::default()
    };
    world.enqueue_shape(1, Shape { gang, ..shape(2) });
    world.report("a", 4);
    assert_eq!(world.reasons(), [("gang", 1)]);

    let mut world = World::with(|settings| {
        let terms = OwnerTerms {
            quota: Some(resources(1, 1024)),
            ..OwnerTerms::default()
        };
        settings.owners.insert("ada".to_owned(), terms);
    });
    world.enqueue(1, 2);
    world.report("a", 4);
    assert_eq!(world.reasons(), [("quota", 1)]);
}

#[test]
fn names_of_release_reasons_are_unique() {
    let names = ReleaseReason::ALL.iter().map(|reason| reason.name());
    let names: BTreeSet<_> = names.collect();
    assert_eq!(names.len(), ReleaseReason::ALL.len());
}
