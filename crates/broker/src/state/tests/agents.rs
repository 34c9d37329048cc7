//! Agents that come and go, and maintenance.

use meson_core::matching::Outage;

use super::*;

fn lose(world: &mut World, agent: &str) -> Vec<Output> {
    world.event(Event::AgentLost(agent.to_owned()))
}

#[test]
fn lost_agents_without_tasks_are_forgotten() {
    let mut world = World::running(1);
    let known = |world: &World| world.broker.roles["*"].agents.iter().count();
    for n in 1..1_000 {
        let agent = format!("a{n}");
        world.report(&agent, 4);
        world.withdraw(&agent);
        lose(&mut world, &agent);
        // The circuit breaker has its own tests.
        world.input(Input::ResumeLaunches);
    }
    lose(&mut world, "a");
    world.wait(1_100_000);
    assert_eq!(known(&world), 1, "only the one with a task");
    assert_eq!(world.broker.roles["*"].agents.held("a"), resources(1, 64));
    // An agent that returns is known again.
    world.report("a7", 4);
    assert_eq!(known(&world), 2);
    world.wait(1_100_000);
    assert_eq!(known(&world), 2);
}

#[test]
fn size_of_an_agent_is_remembered_in_the_next_session() {
    let mut world = World::running(1);
    world.input(Input::SessionEnded);
    world.start_session();
    let total = |world: &World| {
        let offers = world.broker.roles["*"].agents.offers(|_, _| true);
        offers.first().map(|offer| offer.total.cpus)
    };
    assert_eq!(total(&world), Some(MilliCpus(4_000)));
    // An agent that is full of our tasks reports nothing for hours.
    world.now = Timestamp(world.now.0 + 6_000_000);
    world.start_session();
    assert_eq!(total(&world), Some(MilliCpus(4_000)));
    world.update(1, FINISHED, Some(b"2"));
    world.now = Timestamp(world.now.0 + 600_000);
    world.start_session();
    assert_eq!(total(&world), None, "it may be gone");
}

#[test]
fn agent_of_an_unreachable_task_is_listed() {
    let mut world = World::running(1);
    world.update(1, TaskReport::Unreachable, None);
    let view = world.broker.view("default", world.now);
    assert_eq!((view.agents, view.unreachable_hosts.len()), (0, 1));
}

#[test]
fn unreachable_agent_is_listed_until_it_returns() {
    let mut world = World::running(1);
    world.report("b", 2);
    world.enqueue(2, 4);
    let lost = Output::AgentLost {
        host: "a.example".to_owned(),
        tasks: 1,
    };
    assert!(lose(&mut world, "a").contains(&lost));
    assert!(!lose(&mut world, "a").contains(&lost), "once");
    let view = world.broker.view("default", world.now);
    assert_eq!(view.agents, 1);
    assert_eq!(view.unreachable_hosts, ["a.example"]);
    let waiting = world.broker.explain(&task(2), world.now).unwrap();
    assert_eq!(waiting.view.offers.agents_known, 1);
    assert!(waiting.view.next.is_none(), "{waiting:?}");
    assert_eq!(waiting.view.agents.len(), 1, "{waiting:?}");

    world.wait(3_600_000);
    let view = world.broker.view("default", world.now);
    assert_eq!(view.unreachable_hosts.len(), 1, "it may still run a task");
    let out = world.event(Event::AgentSeen("a".to_owned()));
    let returned = Output::AgentReturned("a.example".to_owned());
    assert!(out.contains(&returned), "{out:?}");
    let view = world.broker.view("default", world.now);
    assert_eq!((view.agents, view.unreachable_hosts.len()), (2, 0));
    world.report("b", 2);
    let waiting = world.broker.explain(&task(2), world.now).unwrap();
    assert!(waiting.view.next.is_some(), "{waiting:?}");

    world.update(1, FINISHED, Some(b"3"));
    lose(&mut world, "a");
    let unreachable = |world: &World| {
        let view = world.broker.view("default", world.now);
        view.unreachable_hosts.len()
    };
    assert_eq!(unreachable(&world), 1);
    world.wait(600_000);
    assert_eq!(unreachable(&world), 0, "no task of ours was there");
}

fn maintenance(agent: &str, from: Timestamp) -> Event {
    Event::Maintenance {
        agent: agent.to_owned(),
        outage: Outage { from, until: None },
    }
}

#[test]
fn near_maintenance_closes_an_agent_and_is_explained() {
    let mut world = World::running(1);
    let from = Timestamp(world.now.0 + 900_000);
    let out = world.event(maintenance("a", from));
    assert_eq!(count(&out, is_kill), 0);
    world.enqueue(2, 1);
    let outage = Some(Outage { from, until: None });
    let capacity = world.capacity("a", 4);
    let out = world.event(Event::Capacity(Capacity { outage, ..capacity }));
    assert!(placed(&out).is_empty());
    assert_eq!(world.broker.stats().released[&ReleaseReason::Leaving], 1);
    world.wait(10_000);
    let reasons = world.broker.explain(&task(2), world.now).unwrap().reasons;
    let codes: Vec<&str> = reasons.iter().map(|it| it.code.as_str()).collect();
    assert_eq!(codes, ["leaving", "remark"]);
    let remarks = world.broker.view("default", world.now).remarks;
    assert!(remarks[0].contains("maintenance: a.example"), "{remarks:?}");
    // Capacity without an outage shows that the maintenance was called off.
    assert_eq!(placed(&world.report("a", 4)), [task(2)]);
}

#[test]
fn agent_takes_tasks_until_its_time_to_vacate_is_near() {
    let week = Duration::from_secs(7 * 24 * 3600);
    for (before, places) in [(None, 1), (Some(Duration(600_000)), 1), (Some(week), 0)] {
        let mut world = World::with(|settings| settings.vacate_before = before);
        let from = world.now.after(week);
        world.event(maintenance("a", from));
        world.enqueue(1, 1);
        let outage = Some(Outage { from, until: None });
        let capacity = world.capacity("a", 4);
        let out = world.event(Event::Capacity(Capacity { outage, ..capacity }));
        assert_eq!(placed(&out).len(), places, "{before:?}");
    }
}

/// Returns a task on an agent that must be vacated in a second, and the start of the maintenance.
fn about_to_vacate() -> (World, Timestamp) {
    let before = Duration::from_secs(60);
    let mut world = World::with(|settings| settings.vacate_before = Some(before));
    world.enqueue(1, 1);
    world.report("a", 4);
    world.confirm([1]);
    world.update(1, RUNNING, Some(b"1"));
    let from = Timestamp(world.now.0 + 61_000);
    let out = world.event(maintenance("a", from));
    assert_eq!(count(&out, is_kill), 0);
    (world, from)
}

#[test]
fn maintenance_that_is_not_repeated_kills_nothing_and_ends() {
    let (mut world, _) = about_to_vacate();
    assert_eq!(count(&world.wait(1_000), is_kill), 0);
    assert_eq!(count(&world.wait(30_000), is_kill), 0);
    assert!(world.broker.view("default", world.now).remarks.is_empty());
}

#[test]
fn agent_is_vacated_before_its_maintenance_if_configured() {
    let (mut world, from) = about_to_vacate();
    world.wait(1_000);
    assert_eq!(count(&world.event(maintenance("a", from)), is_kill), 1);
    let killed = TaskReport::Killed(TaskFailure::infrastructure("killed"));
    let out = world.update(1, killed, Some(b"2"));
    assert!(format!("{out:?}").contains("the maintenance of a.example"));
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
}

#[test]
fn end_of_a_vacated_task_waits_for_its_next_step_actor() {
    let (mut world, from) = about_to_vacate();
    world.wait(1_000);
    world.event(maintenance("a", from));
    world.input(Input::Unobserved(task(1)));
    let killed = TaskReport::Killed(TaskFailure::infrastructure("killed"));
    let out = world.update(1, killed, Some(b"2"));
    assert_eq!(count(&out, is_acknowledge), 0);
    let out = world.adopt(task(1));
    assert!(format!("{out:?}").contains("the maintenance of a.example"));
}
