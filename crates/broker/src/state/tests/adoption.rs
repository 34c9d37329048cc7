//! Resources of tasks that an earlier broker has launched.

use meson_core::run::Allocation;

use super::*;
use crate::settings::OwnerTerms;

fn claim(cpus: u64) -> Allocation {
    Allocation {
        preemptible: false,
        priority: 0,
        resources: resources(cpus, 64),
        owner: "ada".into(),
        lasts: Some(Duration::from_secs(600)),
        deadline: None,
        started_at: None,
    }
}

impl World {
    fn adopt_with(&mut self, task: TaskId, claim: Allocation) -> Vec<Output> {
        self.input(Input::Adopt {
            task,
            agent: "a".into(),
            claim: Some(Box::new(claim)),
        })
    }

    fn held_by_ada(&self) -> Resources {
        let held = self.broker.held.get("ada");
        held.copied().unwrap_or(Resources::ZERO)
    }

    fn held_on_a(&self) -> Resources {
        self.broker.roles["*"].agents.held("a")
    }
}

#[test]
fn adopted_task_is_counted_once_until_it_ends() {
    let mut world = World::new();
    for _ in 0..2 {
        world.adopt_with(task(1), claim(2));
        assert_eq!(world.held_by_ada(), resources(2, 64));
        assert_eq!(world.held_on_a(), resources(2, 64));
    }
    world.update(1, FINISHED, Some(b"1"));
    assert_eq!(world.broker.held.len(), 0);
    assert_eq!(world.held_on_a(), Resources::ZERO);
}

#[test]
fn each_adopted_task_of_a_gang_is_counted() {
    let mut world = World::new();
    for rank in 0..3 {
        world.adopt_with(task(1).member(rank), claim(1));
    }
    assert_eq!(world.held_by_ada(), resources(3, 192));
    world.update(1, FINISHED, Some(b"1"));
    assert_eq!(world.held_by_ada(), resources(2, 128));
}

#[test]
fn found_task_is_counted_from_its_adoption_on() {
    let mut world = World::new();
    world.update(1, RUNNING, Some(b"1"));
    assert_eq!(world.held_on_a(), Resources::ZERO);
    world.adopt_with(task(1), claim(2));
    assert_eq!(world.held_on_a(), resources(2, 64));
    // This one has ended before its adoption.
    world.update(2, FINISHED, Some(b"2"));
    world.adopt_with(task(2), claim(1));
    assert_eq!(world.held_by_ada(), resources(2, 64));
}

#[test]
fn running_task_that_is_enqueued_again_is_counted() {
    let mut world = World::new();
    world.update(1, RUNNING, Some(b"1"));
    world.enqueue(1, 2);
    assert_eq!(world.held_by_ada(), resources(2, 64));
    // In the other order.
    world.enqueue(2, 1);
    world.update(2, RUNNING, Some(b"2"));
    assert_eq!(world.held_by_ada(), resources(3, 128));
}

#[test]
fn adopted_task_counts_against_the_quota() {
    let mut world = World::with(|settings| {
        let terms = OwnerTerms {
            quota: Some(resources(2, 1024)),
            ..OwnerTerms::default()
        };
        settings.owners.insert("ada".to_owned(), terms);
    });
    world.adopt_with(task(1), claim(2));
    world.enqueue(2, 1);
    assert!(placed(&world.report("b", 4)).is_empty());
    world.update(1, FINISHED, Some(b"1"));
    assert_eq!(placed(&world.report("b", 4)), [task(2)]);
}

#[test]
fn explain_names_adopted_tasks_and_their_end() {
    let mut world = World::new();
    world.adopt_with(task(1), claim(3));
    world.report("a", 1);
    world.enqueue(2, 4);
    world.report("a", 1);
    let waiting = world.broker.explain(&task(2), world.now).unwrap();
    let next = waiting.view.next.expect("the agent is large enough");
    assert_eq!(next.holders.len(), 1, "{next:?}");
    assert_eq!(next.holders[0].owner, "ada");
    assert_eq!(next.holders[0].guessed_from, "timeout");
    let end = world.now.after(Duration::from_secs(600)).to_rfc3339();
    assert_eq!(next.holders[0].until, Some(end));
}

#[test]
fn explain_lists_only_agents_that_have_reported_capacity() {
    let mut world = World::new();
    world.adopt_with(task(1), claim(2));
    world.enqueue(2, 8);
    world.report("b", 4);
    let waiting = world.broker.explain(&task(2), world.now).unwrap();
    let agents = waiting.view.agents.iter().map(|it| it.agent.as_str());
    assert_eq!(agents.collect::<Vec<_>>(), ["b"]);
}
