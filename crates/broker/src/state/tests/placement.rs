//! From the request to the launch.

use super::*;

#[test]
fn task_is_launched_after_its_confirmation() {
    let mut world = World::new();
    world.enqueue(1, 1);
    let out = world.report("a", 4);
    assert_eq!(placed(&out), [task(1)]);
    assert!(launched(&out).is_empty());
    assert_eq!(launched(&world.confirm([1])), [task(1)]);
}

#[test]
fn late_confirmation_fails_the_attempt() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    world.withdraw("a");
    assert_eq!(world.broker.queued(), 1, "it waits again");
    let out = world.confirm([1]);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    assert_eq!(world.broker.queued(), 0);
}

#[test]
fn confirmation_of_an_earlier_placement_is_ignored() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    let of_a = world.broker.confirmation(task(1));
    // The confirmation is on its way when the hold ends, and the attempt gets another place.
    world.wait(600);
    world.withdraw("a");
    assert_eq!(placed(&world.report("b", 4)), [task(1)]);
    let out = world.input(of_a);
    assert!(launched(&out).is_empty());
    assert_eq!(failure(&out), None);
    assert_eq!(launched(&world.confirm([1])), [task(1)]);
}

#[test]
fn lost_session_fails_only_confirmed_placements() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.enqueue(2, 1);
    world.report("a", 4);
    world.confirm([1]);
    let out = world.input(Input::SessionEnded);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    assert_eq!(world.broker.queued(), 1, "the other one waits again");
}

#[test]
fn withdrawn_capacity_costs_an_unconfirmed_task_nothing() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    let out = world.withdraw("a");
    assert!(states(&out).is_empty(), "{out:?}");
    assert_eq!(placed(&world.report("b", 4)), [task(1)]);
}

#[test]
fn killed_request_leaves_the_queue() {
    let mut world = World::new();
    world.enqueue(1, 1);
    let out = world.cancel(1);
    assert!(out.contains(&Output::Signal(task(1), TaskSignal::Withdrawn)));
    assert!(placed(&world.report("a", 4)).is_empty());
}

#[test]
fn tasks_of_one_agent_are_launched_together() {
    let mut world = World::new();
    for n in 1..=3 {
        world.enqueue(n, 1);
    }
    assert_eq!(placed(&world.report("a", 4)).len(), 3);
    assert!(launched(&world.confirm([1, 2])).is_empty());
    let out = world.confirm([3]);
    assert_eq!(launched(&out).len(), 3);
    assert_eq!(count(&out, |it| matches!(it, Command::Launch(_))), 1);
}

#[test]
fn stopping_broker_launches_confirmed_tasks_only() {
    let mut world = World::new();
    for n in 1..=3 {
        world.enqueue(n, 1);
    }
    world.report("a", 4);
    world.confirm([1, 3]);
    let mut out = Vec::new();
    assert!(world.broker.launch_confirmed(world.now, &mut out));
    assert_eq!(launched(&out), [task(1), task(3)]);
    assert!(!world.broker.launch_confirmed(world.now, &mut out));
}

#[test]
fn reports_from_before_the_launch_are_ignored() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    let outdated = world.capacity("a", 4);
    world.confirm([1]);
    world.enqueue(2, 4);
    assert!(placed(&world.event(Event::Capacity(outdated))).is_empty());
    assert_eq!(placed(&world.report("a", 4)), [task(2)]);
}

#[test]
fn committed_placement_is_repeated_to_a_new_step_actor() {
    let mut world = World::new();
    world.enqueue(1, 1);
    assert_eq!(placed(&world.report("a", 4)), [task(1)]);
    // The earlier step actor ended after the commit.
    assert_eq!(placed(&world.adopt(task(1))), [task(1)]);
    assert_eq!(launched(&world.confirm([1])), [task(1)]);
}

#[test]
fn task_committed_elsewhere_frees_its_place() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("b", 4);
    // The run has committed agent `a`, and does not know the placement on `b`.
    world.adopt(task(1));
    assert_eq!(placed(&world.enqueue(2, 1)), [task(2)]);
    assert_eq!(launched(&world.confirm([2])), [task(2)]);
}

#[test]
fn placement_without_a_step_actor_is_given_up() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.report("a", 4);
    let out = world.input(Input::Unobserved(task(1)));
    let withdrawn = Output::Signal(task(1), TaskSignal::Withdrawn);
    assert!(out.contains(&withdrawn), "{out:?}");
    assert_eq!((world.broker.queued(), world.broker.live()), (0, 0));
    assert_eq!(placed(&world.enqueue(2, 1)), [task(2)]);
}

#[test]
fn capacity_of_a_role_is_used_for_its_owners_only() {
    let mut world = World::with(|settings| {
        let role = "research".to_owned();
        settings.owner_roles.insert("bob".to_owned(), role);
    });
    world.enqueue(1, 1);
    world.input(Input::Enqueue {
        task: task(2),
        shape: shape(1),
        owner: "bob".to_owned(),
        deadline: None,
    });
    let mut report = |role: &str| {
        let capacity = world.capacity("a", 8);
        let role = role.to_owned();
        world.event(Event::Capacity(Capacity { role, ..capacity }))
    };
    assert_eq!(placed(&report("research")), [task(2)]);
    assert_eq!(placed(&report("*")), [task(1)]);
    assert_eq!(released(&report("foreign")), ["a"]);
}

#[test]
fn gpus_are_kept_for_requests_that_need_them() {
    let mut world = World::new();
    world.enqueue(1, 1);
    let report = |world: &mut World| {
        let mut capacity = world.capacity("a", 4);
        capacity.free.gpus = 2;
        world.event(Event::Capacity(capacity))
    };
    assert!(placed(&report(&mut world)).is_empty());
    let mut with_gpu = shape(1);
    with_gpu.resources.gpus = 1;
    world.enqueue_shape(2, with_gpu);
    assert_eq!(placed(&report(&mut world)), [task(2)]);
}

#[test]
fn large_clusters_handle_requests_together() {
    let mut world = World::with(|settings| settings.idle_hold = Duration::from_secs(60));
    for agent in 0..400 {
        world.report(&format!("a{agent}"), 1);
    }
    world.wait(2);
    assert_eq!(placed(&world.enqueue(1, 1)), []);
    assert_eq!(placed(&world.enqueue(2, 1)), []);
    let next = world.broker.next_tick().expect("requests wait");
    assert_eq!(next.since(world.now), Duration(2));
    assert_eq!(placed(&world.wait(2)), [task(1), task(2)]);
}
