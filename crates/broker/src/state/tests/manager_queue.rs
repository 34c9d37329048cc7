//! Tasks that wait in the queue of their resource manager, or that it stops.

use super::*;

fn queued(lacks_room: bool) -> TaskReport {
    let reason = "job 7 is pending".to_owned();
    TaskReport::Queued { reason, lacks_room }
}

fn launch(world: &mut World, n: u32, shape: Shape) {
    world.enqueue_shape(n, shape);
    world.report("a", 8);
    assert!(!launched(&world.confirm([n])).is_empty());
}

#[test]
fn queued_task_keeps_its_place_for_days() {
    let mut world = World::new();
    launch(&mut world, 1, shape(1));
    for _ in 0..3 * 24 * 120 {
        let out = [
            world.wait(30_000),
            world.adopt(task(1)),
            world.update(1, queued(true), None),
        ]
        .concat();
        assert_eq!((states(&out), count(&out, is_kill)), (vec![], 0));
    }
    let waiting = world.broker.explain(&task(1), world.now).unwrap();
    assert_eq!(waiting.reasons[0].text, "job 7 is pending");
    world.update(1, RUNNING, Some(b"1"));
    assert!(world.broker.explain(&task(1), world.now).is_none());
}

#[test]
fn urgent_task_without_room_displaces_only_what_it_needs() {
    for (priority, lacks_room, expected) in [(9, true, 1), (9, false, 0), (0, true, 0)] {
        let mut world = World::new();
        for n in [1, 2] {
            launch(
                &mut world,
                n,
                Shape {
                    preemptible: true,
                    ..shape(1)
                },
            );
            world.update(n, RUNNING, Some(b"1"));
        }
        launch(
            &mut world,
            3,
            Shape {
                priority,
                ..shape(1)
            },
        );
        let mut victims = 0;
        for _ in 0..5 {
            world.wait(30_000);
            for command in commands(&world.update(3, queued(lacks_room), None)) {
                if let Command::Kill { task, .. } = command {
                    victims += 1;
                    let out = world.event(update(
                        task.clone(),
                        "a",
                        TaskReport::Killed(step_failure()),
                        Some(b"2"),
                    ));
                    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
                }
            }
        }
        assert_eq!(victims, expected);
    }
}

#[test]
fn eviction_of_one_task_stops_the_others_of_its_gang() {
    let (mut world, mut gang) = (World::new(), shape(1));
    gang.gang.tasks = 3;
    launch(&mut world, 1, gang);
    assert_eq!(
        count(&world.update(1, TaskReport::Killing, None), is_kill),
        2
    );
}
