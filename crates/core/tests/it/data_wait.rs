//! A step `external` that waits for its data, and the pause between retries.

use meson_core::definition::{Command, StepKind};
use meson_core::run::{Failure, FailureCause, FailureClass, Outcome, RunState};
use meson_core::units::Duration;

use crate::flow::step;
use crate::world::{World, at};

const HOUR: Duration = Duration::from_secs(3_600);

fn waiting(wait: Option<Duration>) -> World {
    let command = Command::External {
        download: true,
        wait,
        marker: None,
    };
    World::begin(
        step("a")
            .with(|it| it.kind = StepKind::Command(command.clone()))
            .define(),
    )
}

fn miss(world: &mut World) {
    let failure = Failure::new(FailureClass::Step, "nothing").because(FailureCause::DataMissing);
    world.end("a", Outcome::Failed(failure));
}

#[test]
fn missing_data_uses_no_retry_and_fails_at_the_limit() {
    let mut world = waiting(Some(HOUR));
    let (start, mut looks) = (world.now, 1);
    miss(&mut world);
    while world.state() == RunState::Running {
        // The wait is a stored timer, and no task.
        world.crash();
        world.fire("a");
        miss(&mut world);
        looks += 1;
    }
    assert!((20..40).contains(&looks), "{looks}");
    assert!((HOUR.0..HOUR.0 + 1_000).contains(&world.now.since(start).0));
    assert!(
        world.error().contains("has not arrived within 1h"),
        "{}",
        world.error()
    );
}

#[test]
fn missing_data_fails_at_once_without_a_wait() {
    let mut world = waiting(None);
    miss(&mut world);
    assert!(world.error().contains("set `wait`"), "{}", world.error());
}

#[test]
fn retry_delay_is_the_pause_after_a_failure_of_the_step() {
    let mut world = World::begin(
        step("a")
            .with(|it| (it.retries, it.retry_delay) = (Some(2), Some(HOUR)))
            .define(),
    );
    for (class, is_chosen) in [
        (FailureClass::Step, true),
        (FailureClass::Infrastructure, false),
    ] {
        world.fail("a", class);
        let timer = world.step_record(&at(0, &[])).unwrap().timer.unwrap();
        assert_eq!(timer.since(world.now) == HOUR, is_chosen);
        world.fire("a");
    }
}
