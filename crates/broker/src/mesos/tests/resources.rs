//! Reserved resources, special disks, and executors of several users.

use meson_mesos::types::{
    AllocationInfo, ExecutorId, ExecutorInfo, Reservation, ReservationType, StatusReason,
};
use serde_json::json;

use super::*;

fn reserved(name: &str, value: f64) -> Resource {
    Resource {
        reservations: vec![Reservation {
            kind: Some(ReservationType::Static),
            role: Some("ml".to_owned()),
            ..Reservation::default()
        }],
        ..Resource::scalar(name, value)
    }
    .allocated_to("ml")
}

/// An agent whose resources are all reserved for our role.
fn reserved_offer(id: &str, cpus: f64, mem: f64, executor: Option<&ExecutorInfo>) -> Offer {
    let executors = executor.iter().map(|info| info.executor_id.clone());
    Offer {
        resources: vec![reserved("cpus", cpus), reserved("mem", mem)],
        executor_ids: executors.collect(),
        allocation_info: Some(AllocationInfo {
            role: Some("ml".to_owned()),
        }),
        ..offer(id, "a", 0)
    }
}

#[test]
fn reserved_agent_runs_one_executor_for_all_tasks() {
    let mut world = World::with(|settings| settings.role = "ml".to_owned(), |_| {});
    world.enqueue(1, 1);
    world.enqueue(2, 1);
    // There is room for one of them and the executor.
    world.offers(vec![reserved_offer("o1", 1.0, 96.0, None)]);
    let first = world.confirm(1).launched();
    assert_eq!(first.len(), 1);
    let executor = first[0].executor.clone().unwrap();
    let used = first[0].resources.iter().chain(&executor.resources);
    let used: Vec<Resource> = used.cloned().collect();
    for resource in &used {
        assert_eq!(resource.reservations, reserved("", 0.0).reservations);
    }
    assert_eq!(meson_mesos::resources::scalar_total(&used, "mem"), 96.0);
    // The executor runs, so the next task needs only its own resources.
    world.offers(vec![reserved_offer("o2", 1.0, 64.0, Some(&executor))]);
    let second = world.confirm(2).launched();
    assert_eq!(second[0].executor.as_ref(), Some(&executor));
    // Other agents run the usual executor.
    world.enqueue(3, 1);
    world.offer("o3", "b", 4);
    assert_ne!(world.confirm(3).launched()[0].executor, Some(executor));
}

#[test]
fn volumes_and_special_disks_are_not_used_for_scratch() {
    let mut world = World::new();
    let mut with_disk = shape(1);
    with_disk.resources.disk = Size::from_mib(100);
    world.input(Input::Enqueue {
        task: task(1),
        shape: with_disk,
        owner: "ada".to_owned(),
        deadline: None,
    });
    let mut special = offer("o1", "a", 4);
    let mount = json!({"source": {"type": "MOUNT", "mount": {"root": "/mnt/ssd"}}});
    special.resources.push(Resource {
        disk: Some(mount),
        ..Resource::scalar("disk", 1000.0)
    });
    let mut plain = special.clone();
    assert!(world.offers(vec![special]).placed().is_empty());
    plain.id = OfferId::new("o2");
    plain.resources.push(Resource::scalar("disk", 200.0));
    assert_eq!(world.offers(vec![plain]).placed(), [task(1)]);
    let info = world.confirm(1).launched().remove(0);
    let used = info.resources.iter().find(|it| it.name == "disk").unwrap();
    assert_eq!(used, &Resource::scalar("disk", 100.0).allocated_to("*"));
}

#[test]
fn each_user_has_its_own_executor_on_an_agent() {
    let mut world = World::with(
        |_| {},
        |options| {
            let user = "meson-ada".to_owned();
            options.users.owners.insert("ada".to_owned(), user);
        },
    );
    let executors = |reaction: &Reaction| -> Vec<_> {
        let executors = reaction.launched().into_iter();
        let executors = executors.map(|info| info.executor.unwrap());
        executors
            .map(|info| (info.command.unwrap().user, info.executor_id))
            .collect()
    };
    world.enqueue_for("ada", 1, 1);
    world.enqueue_for("bob", 2, 1);
    world.offer("o1", "a", 4);
    world.confirm(1);
    let first = executors(&world.confirm(2));
    let users: Vec<_> = first.iter().map(|(user, _)| user.as_deref()).collect();
    assert_eq!(users, [Some("meson-ada"), None]);
    assert_ne!(first[0].1, first[1].1);
    // Both run now, and are used again.
    world.enqueue_for("ada", 3, 1);
    world.offer("o2", "a", 1);
    assert_eq!(executors(&world.confirm(3))[..], first[..1]);
}

fn is_message(call: &Call) -> bool {
    matches!(call, Call::Message(_))
}

#[test]
fn executors_are_dismissed_only_if_a_request_then_fits() {
    // The executors belong to other users. Each has one processor, and four are free.
    for (executors, cpus, dismissed) in [(1, 3, 0), (1, 4, 1), (1, 5, 0), (2, 5, 2), (2, 6, 0)] {
        let mut world = World::with(|_| {}, |it| it.executor.resources = resources(1, 32));
        world.enqueue(1, cpus);
        let ids = (0..executors).map(|n| ExecutorId::new(format!("e{n}")));
        let out = world.offers(vec![Offer {
            executor_ids: ids.collect(),
            ..offer("o1", "a", 4)
        }]);
        assert_eq!(out.count(is_message), dismissed, "{executors}, {cpus}");
    }
}

#[test]
fn executors_of_a_draining_agent_are_dismissed_once() {
    let mut world = World::running(1);
    for (state, dismissed) in [(TaskState::Killing, 1), (TaskState::Killed, 0)] {
        let status = TaskStatus {
            agent_id: Some(AgentId::new("a")),
            reason: Some(StatusReason::AgentDraining),
            ..TaskStatus::new(meson_mesos::types::TaskId::new(task(1).to_string()), state)
        };
        let out = world.event(Event::Update(Update { status }));
        assert_eq!(out.count(is_message), dismissed);
    }
}
