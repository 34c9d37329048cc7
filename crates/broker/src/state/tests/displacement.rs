//! Requests with a priority, and the preemptible tasks that make room for them.

use super::*;
use crate::settings::OwnerTerms;

fn with(priority: i32, preemptible: bool, cpus: u64) -> Shape {
    Shape {
        priority,
        preemptible,
        ..shape(cpus)
    }
}

fn killed(out: &[Output]) -> Vec<TaskId> {
    let kills = commands(out)
        .into_iter()
        .filter_map(|command| match command {
            Command::Kill { task, .. } => Some(task.clone()),
            _ => None,
        });
    kills.collect()
}

impl World {
    /// Fills agent `a` with tasks 1, 2, … of one CPU each.
    fn fill(&mut self, tasks: &[(i32, bool)]) {
        for (n, (priority, preemptible)) in (1..).zip(tasks) {
            self.enqueue_shape(n, with(*priority, *preemptible, 1));
            self.report("a", tasks.len() as u64 + 1 - u64::from(n));
            self.confirm([n]);
            self.update(n, RUNNING, None);
            self.wait(10);
        }
    }

    fn stop(&mut self, n: u32) -> Vec<Output> {
        self.update(
            n,
            TaskReport::Killed(TaskFailure::infrastructure("killed")),
            None,
        )
    }
}

#[test]
fn lowest_and_newest_tasks_make_room() {
    let mut world = World::new();
    world.fill(&[(-1, true), (0, true), (0, true), (-5, false)]);
    world.enqueue_shape(9, with(1, false, 2));
    assert_eq!(killed(&world.wait(500)), [task(1), task(3)]);
    assert!(killed(&world.wait(500)).is_empty(), "two are enough");
    let waiting = world.broker.explain(&task(9), world.now).unwrap();
    assert!(waiting.reasons[0].text.contains("run-1.step.3.1"));
    let out = world.stop(1);
    assert!(
        matches!(states(&out)[..], [AttemptState::Failed { class: FailureClass::Infrastructure, message, cause: Some(meson_core::run::FailureCause::Preempted(by)), .. }]
            if **by == task(9) && message.starts_with("displaced by run-1.step.9.1")),
        "{out:?}"
    );

    // The first victim has a new request while the second one still saves.
    world.enqueue_shape(5, with(-1, true, 1));
    assert!(placed(&world.report("a", 1)).is_empty());
    world.stop(3);
    assert_eq!(placed(&world.report("a", 2)), [task(9)]);
}

#[test]
fn nothing_is_displaced_unless_the_request_then_fits() {
    let mut world = World::new();
    world.fill(&[(0, true), (1, true), (0, false)]);
    world.enqueue_shape(9, with(1, false, 2));
    assert!(killed(&world.wait(500)).is_empty());
}

#[test]
fn priority_of_an_owner_is_limited() {
    let terms = OwnerTerms {
        max_priority: Some(0),
        ..OwnerTerms::default()
    };
    let mut world = World::with(|it| it.owners = [("ada".to_owned(), terms)].into());
    world.fill(&[(0, true)]);
    world.enqueue_shape(9, with(50, false, 1));
    assert!(killed(&world.wait(500)).is_empty());
}

#[test]
fn higher_priority_of_an_owner_is_placed_first() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.enqueue_shape(2, with(1, false, 1));
    assert_eq!(placed(&world.report("a", 1)), [task(2)]);
}

#[test]
fn full_laptop_displaces_although_an_agent_is_free() {
    let mut world = World::with(|it| it.machine_cpus = Some(MilliCpus(2_000)));
    world.fill(&[(0, true), (0, false)]);
    world.enqueue_shape(9, with(1, false, 1));
    assert!(placed(&world.report("b", 2)).is_empty());
    assert_eq!(killed(&world.wait(500)), [task(1)]);
}
