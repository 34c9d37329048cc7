//! Tests of attempts in unreachable pools.

use meson_core::definition::UnreachablePolicy;
use meson_core::ids::Attempt;
use meson_core::run::{Effect, FailureClass, Input, LateReport, RunEvent, StepState, recover};
use meson_core::units::Duration;

use crate::flow::step;
use crate::input;
use crate::world::{World, at};

fn pool_changed(attempt: u32) -> Input {
    Input::PoolChanged {
        instance: at(0, &[]),
        attempt: Attempt(attempt),
        from: "eu".to_owned(),
        to: "us".to_owned(),
        reason: "pool eu was unreachable for 30s".to_owned(),
    }
}

fn launching(attempt: u32, pool: &str) -> Input {
    input::launching(
        at(0, &[]),
        Attempt(attempt),
        pool,
        &format!("{pool}-1"),
        "h",
    )
}

fn pool_lost(attempt: u32) -> Input {
    Input::Unreachable {
        instance: at(0, &[]),
        attempt: Attempt(attempt),
        reason: Some("pool eu was unreachable for 30s".to_owned()),
    }
}

/// Returns the pool and the agent of the newest attempt.
fn place(world: &World) -> (String, String) {
    let record = world.step_record(&at(0, &[])).unwrap();
    let place = record.place.unwrap_or_default();
    (place.pool, place.agent.id)
}

#[test]
fn waiting_attempt_moves_to_another_pool() {
    let mut world = World::begin(step("a").define());
    world.feed(Input::Requested {
        instance: at(0, &[]),
        attempt: Attempt(1),
    });
    let events = world.feed(pool_changed(1));
    assert!(
        matches!(&events[..], [RunEvent::AttemptPoolChanged { to, .. }] if to == "us"),
        "{events:?}"
    );
    assert_eq!(place(&world), ("us".to_owned(), String::new()));
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(
        (record.state, record.attempt),
        (StepState::Requested, Attempt(1))
    );
    // After a restart, the attempt waits in the new pool.
    assert!(matches!(
        &recover(&world.plan, &world.records)[..],
        [Effect::StartAttempt { place: Some(place), .. }] if place.pool == "us" && place.agent.is_empty()
    ));
    world.feed(launching(1, "us"));
    assert_eq!(place(&world), ("us".to_owned(), "us-1".to_owned()));
}

#[test]
fn placed_attempt_does_not_move() {
    let mut world = World::begin(step("a").define());
    world.feed(launching(1, "eu"));
    assert_eq!(world.feed(pool_changed(1)), []);
    world.run_on("a");
    assert_eq!(world.feed(pool_changed(1)), []);
    assert_eq!(place(&world), ("eu".to_owned(), "eu-1".to_owned()));
}

#[test]
fn cancelled_attempt_does_not_move() {
    let mut world = World::begin(step("a").define());
    world.feed(Input::Cancel {
        reason: "enough".to_owned(),
    });
    assert_eq!(world.feed(pool_changed(1)), []);
}

#[test]
fn attempt_in_an_unreachable_pool_is_replaced() {
    let policy = UnreachablePolicy::ReplaceAfter(Duration::from_secs(7));
    let mut world = World::begin(step("a").with(|step| step.unreachable = policy).define());
    world.feed(launching(1, "eu"));
    world.run_on("a");
    let lost_at = world.now;
    let events = world.feed(pool_lost(1));
    assert!(
        matches!(
            &events[..],
            [RunEvent::AttemptUnreachable {
                reason: Some(_),
                ..
            }]
        ),
        "{events:?}"
    );
    assert_eq!(
        world.feed(pool_lost(1)),
        [],
        "a repeated update adds no event"
    );
    world.pending.clear();
    world.fire("a");
    assert_eq!(world.now.0 - lost_at.0, 7_000);
    let record = world.step_record(&at(0, &[])).unwrap();
    let paid = |class| record.failures[class as usize];
    assert_eq!(record.attempt, Attempt(2));
    assert_eq!(
        (paid(FailureClass::Step), paid(FailureClass::Infrastructure)),
        (0, 1)
    );
    assert_eq!(record.place, None, "the next attempt can use another pool");
    world.feed(launching(2, "us"));

    // The old attempt reconnects. It is killed, and its result is ignored.
    let events = world.feed(input::running(at(0, &[]), Attempt(1)));
    assert!(matches!(
        events[..],
        [RunEvent::LateUpdate {
            update: LateReport::Alive,
            ..
        }]
    ));
    assert_eq!(place(&world), ("us".to_owned(), "us-1".to_owned()));
    assert_eq!(
        world.feed(pool_changed(1)).len(),
        1,
        "a late update, which moves nothing"
    );
    assert_eq!(place(&world), ("us".to_owned(), "us-1".to_owned()));
    world.succeed("a");
}

#[test]
fn attempt_continues_if_its_pool_returns_in_time() {
    let mut world = World::begin(step("a").define());
    world.feed(launching(1, "eu"));
    world.run_on("a");
    world.feed(pool_lost(1));
    world.run_on("a");
    let record = world.step_record(&at(0, &[])).unwrap();
    assert_eq!(
        (record.state, record.attempt, record.timer),
        (StepState::Running, Attempt(1), None)
    );
}
