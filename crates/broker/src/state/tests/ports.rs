//! Ports of tasks and gangs.

use std::ops::RangeInclusive;

use meson_core::matching::{Gang, Shortage};

use super::*;

impl World {
    /// Enqueues an attempt of `tasks` tasks with `ports` ports each.
    fn enqueue_server(&mut self, n: u32, ports: u32, tasks: u32) -> Vec<Output> {
        let mut with_ports = shape(1);
        with_ports.resources.ports = ports;
        with_ports.gang = Gang {
            tasks,
            ..Gang::default()
        };
        self.enqueue_shape(n, with_ports)
    }

    fn report_ports(&mut self, agent: &str, cpus: u64, ports: RangeInclusive<u16>) -> Vec<Output> {
        let ports = vec![ports];
        let capacity = self.capacity(agent, cpus);
        self.event(Event::Capacity(Capacity { ports, ..capacity }))
    }
}

fn spec(launch: &LaunchTask) -> LaunchSpec {
    TaskPayload::decode(&launch.payload).unwrap().spec
}

#[test]
fn tasks_on_one_agent_get_different_ports() {
    let mut world = World::new();
    world.enqueue_server(1, 2, 1);
    world.enqueue_server(2, 1, 1);
    world.enqueue(3, 1);
    let out = world.report_ports("a", 8, 31_000..=31_002);
    assert_eq!(placed(&out).len(), 3);
    let out = world.confirm([1, 2, 3]);
    let launches = launches(&out);
    let mut all = Vec::new();
    for launch in &launches[..2] {
        let spec = spec(launch);
        assert_eq!(spec.ports, launch.ports);
        assert!(spec.hosts.is_empty() && spec.gang_ports.is_empty());
        all.extend(spec.ports);
    }
    all.sort_unstable();
    assert_eq!(all, [31_000, 31_001, 31_002]);
    assert!(launches[2].ports.is_empty());
    assert_eq!(launches[2].payload, payload());
}

#[test]
fn released_port_is_used_last() {
    let mut world = World::new();
    let mut seen = Vec::new();
    for n in 1..=4 {
        world.enqueue_server(n, 1, 1);
        world.report_ports("a", 8, 31_000..=31_003);
        let out = world.confirm([n]);
        seen.extend(launches(&out)[0].ports.clone());
        world.update(n, FINISHED, Some(b"1"));
    }
    let next = |port: u16| if port == 31_003 { 31_000 } else { port + 1 };
    for pair in seen.windows(2) {
        assert_eq!(pair[1], next(pair[0]), "{seen:?}");
    }
}

#[test]
fn missing_ports_are_explained() {
    let mut world = World::new();
    world.enqueue_server(1, 3, 1);
    assert!(placed(&world.report_ports("a", 8, 31_000..=31_001)).is_empty());
    let waiting = world.broker.explain(&task(1), world.now).unwrap();
    assert_eq!(waiting.reasons[0].code, "ports_total");
    assert_eq!(
        waiting.reasons[0].text,
        "ports: needs 3, at most 2 free of 2"
    );
    assert_eq!(waiting.would_fit, ["fits now on 1 agent if ports ≤ 2"]);
    assert_eq!(waiting.view.changes[0].ports, Some(2));
    let too_few = ReleaseReason::TooSmall(Shortage::Ports);
    assert_eq!(world.broker.stats().released[&too_few], 1);
    let out = world.report_ports("a", 8, 31_000..=31_002);
    assert_eq!(placed(&out), [task(1)]);
}

#[test]
fn explain_names_tasks_that_hold_missing_ports() {
    let mut world = World::new();
    world.enqueue_server(1, 2, 1);
    world.report_ports("a", 8, 31_000..=31_002);
    world.confirm([1]);
    world.enqueue_server(2, 2, 1);
    world.report_ports("a", 7, 31_000..=31_000);
    let waiting = world.broker.explain(&task(2), world.now).unwrap();
    assert_eq!(waiting.reasons[0].code, "ports");
    let next = waiting.view.next.unwrap();
    assert_eq!(next.text, "waits for 1 of 3 ports");
    assert_eq!(next.holders[0].step, "step");
    assert_eq!(waiting.view.owner.ports, 2);
}

#[test]
fn gang_knows_the_first_port_of_each_task() {
    let mut world = World::new();
    world.enqueue_server(1, 2, 3);
    for agent in ["a", "b"] {
        let ports = vec![std::ops::RangeInclusive::new(31_000, 31_005)];
        let capacity = world.capacity(agent, 2);
        let event = Event::Capacity(Capacity { ports, ..capacity });
        let mut out = Vec::new();
        world
            .broker
            .handle(Input::Event(event), world.now, &mut out);
    }
    assert_eq!(placed(&world.wait(0)), [task(1)]);
    let out = world.confirm([1]);
    let launches = launches(&out);
    assert_eq!(launches.len(), 3);
    let specs: Vec<_> = launches.iter().map(|launch| spec(launch)).collect();
    let firsts: Vec<u16> = specs.iter().map(|spec| spec.ports[0]).collect();
    for (launch, spec) in launches.iter().zip(&specs) {
        assert_eq!(spec.ports, launch.ports);
        assert_eq!(spec.hosts.len(), 3);
        assert_eq!(spec.gang_ports, firsts);
    }
}
