//! Rate limits, the circuit breaker, and measured times.

use meson_core::matching::Outage;

use super::*;

/// Returns a broker with `n` launched tasks, four on each agent.
fn launched_tasks(n: u32) -> World {
    let mut world = World::with(|settings| settings.pacing.per_second = 100_000);
    for n in 1..=n {
        world.enqueue(n, 1);
    }
    for agent in 0..n.div_ceil(4) {
        let out = world.report(&format!("a{agent}"), 4);
        for task in placed(&out) {
            world.input(world.broker.confirmation(task));
        }
    }
    assert_eq!(world.broker.live(), n as usize);
    world
}

fn lose_agents(world: &mut World, agents: std::ops::Range<u32>) -> Vec<Output> {
    let lose = |agent| world.event(Event::AgentLost(format!("a{agent}")));
    agents.flat_map(lose).collect()
}

fn is_paused(out: &[Output]) -> bool {
    let is_pause = |output: &Output| matches!(output, Output::LaunchesPaused(_));
    out.iter().any(is_pause)
}

#[test]
fn at_most_1000_tasks_are_killed_per_second() {
    let mut world = World::new();
    for n in 0..25_000 {
        let kill = Input::Kill {
            task: task(n),
            agent: Some(format!("a{}", n % 500).into()),
        };
        let mut out = Vec::new();
        world.broker.handle(kill, world.now, &mut out);
    }
    let mut killed = BTreeMap::<TaskId, u32>::new();
    let mut wait = 0;
    let mut ticks = 0;
    while killed.len() < 25_000 {
        let before = killed.len();
        for command in commands(&world.wait(wait)) {
            if let Command::Kill { task, .. } = command {
                *killed.entry(task.clone()).or_default() += 1;
            }
        }
        let at_once = killed.len() - before;
        assert!(at_once <= 1_000 && (ticks > 0 || at_once == 1_000));
        let next = world.broker.next_tick().expect("more to do");
        assert!(next > world.now || killed.len() == 25_000);
        wait = next.since(world.now).0;
        ticks += 1;
        assert!(ticks < 1_000, "{}", killed.len());
    }
    assert!(killed.values().all(|kills| *kills == 1));
}

#[test]
fn launches_pause_after_losses_and_resume_after_calm() {
    let mut world = launched_tasks(40);
    assert!(!is_paused(&lose_agents(&mut world, 0..2)));
    let out = lose_agents(&mut world, 2..3);
    let reason = out.iter().find_map(|output| match output {
        Output::LaunchesPaused(reason) => Some(reason),
        _ => None,
    });
    assert!(reason.expect("a pause").contains("3 of 10 agents"));
    world.enqueue(100, 1);
    let out = world.report("b", 4);
    assert!(placed(&out).is_empty(), "{out:?}");
    assert_eq!(world.broker.stats().released[&ReleaseReason::Breaker], 1);
    let waiting = world.broker.explain(&task(100), world.now).unwrap();
    assert!(waiting.reasons[0].text.contains("launches are paused"));
    let view = world.broker.view("default", world.now);
    assert!(view.breaker.unwrap().reason.contains("3 of 10"));
    let next = world.broker.next_tick();
    assert!(next.is_none_or(|at| at > world.now), "{next:?}");

    let out = world.wait(60_000);
    assert!(out.contains(&Output::LaunchesResumed), "{out:?}");
    assert_eq!(count(&out, is_grown_demand), 1);
    assert_eq!(placed(&world.report("b", 4)), [task(100)]);
}

/// Returns a broker with capacity of agent `b`, and requests that fit nowhere. The matching stops early each time.
fn unfinished_matching() -> World {
    let mut world = launched_tasks(40);
    world.broker.settings.policy.max_work = 1;
    for n in 100..150 {
        world.enqueue(n, u64::from(n));
    }
    assert!(released(&world.report("b", 4)).is_empty());
    assert!(world.broker.roles["*"].queue.is_unfinished());
    world
}

#[test]
fn pause_releases_capacity_of_an_unfinished_matching() {
    let mut world = unfinished_matching();
    let out = lose_agents(&mut world, 0..3);
    assert!(is_paused(&out));
    assert_eq!(released(&out), ["b"]);
}

#[test]
fn maintenance_releases_capacity_of_an_unfinished_matching() {
    let mut world = unfinished_matching();
    let outage = Outage {
        from: world.now,
        until: None,
    };
    let agent = "b".to_owned();
    let out = world.event(Event::Maintenance { agent, outage });
    assert_eq!(released(&out), ["b"]);
}

#[test]
fn operator_resumes_launches() {
    let mut world = launched_tasks(40);
    lose_agents(&mut world, 0..5);
    assert!(world.broker.status().paused);
    let out = world.input(Input::ResumeLaunches);
    assert!(out.contains(&Output::LaunchesResumed), "{out:?}");
    world.enqueue(100, 1);
    assert_eq!(placed(&world.report("b", 4)), [task(100)]);
    let out = world.input(Input::ResumeLaunches);
    assert!(!out.contains(&Output::LaunchesResumed), "no pause: {out:?}");
}

#[test]
fn unreachable_tasks_pause_launches_and_failed_ones_do_not() {
    let mut world = launched_tasks(40);
    for n in 1..=20 {
        let failed = TaskReport::Failed(step_failure());
        assert!(!is_paused(&world.update(n, failed, Some(b"9"))));
    }
    let mut paused = false;
    for n in 21..=40 {
        paused |= is_paused(&world.event(Event::Update(TaskUpdate {
            task: task(n),
            agent: None,
            uuid: None,
            report: TaskReport::Unreachable,
            container: None,
        })));
    }
    assert!(paused);
}

#[test]
fn tasks_that_start_on_one_agent_are_limited() {
    let mut world = World::with(|settings| settings.pacing.starting_per_agent = 2);
    for n in 1..=5 {
        world.enqueue(n, 1);
    }
    assert_eq!(placed(&world.report("a", 8)).len(), 2);
    assert_eq!(launched(&world.confirm([1, 2])).len(), 2);
    let waiting = world.broker.explain(&task(3), world.now).unwrap();
    let text = &waiting.reasons[0].text;
    assert!(text.contains("limit for starting tasks"), "{text}");
    assert!(placed(&world.report("a", 6)).is_empty());
    assert_eq!(world.broker.stats().released[&ReleaseReason::Paced], 1);
    world.wait(1_000);
    let out = world.update(1, RUNNING, Some(b"1"));
    let took = Output::Measured(Timing::LaunchToRunning(Duration(1_000)));
    assert!(out.contains(&took), "{out:?}");
    assert_eq!(count(&out, is_grown_demand), 1);
    assert_eq!(placed(&world.report("a", 6)), [task(3)]);
}

#[test]
fn launches_per_second_are_limited() {
    let mut world = World::with(|settings| settings.pacing.per_second = 10);
    for n in 1..=30 {
        world.enqueue(n, 1);
    }
    let mut launches = Vec::new();
    let (mut agents, began) = (0, world.now);
    while world.broker.queued() > 0 {
        agents += 1;
        let out = world.report(&format!("a{agents}"), 100);
        for task in placed(&out) {
            launches.push(world.now.since(began).0);
            world.input(world.broker.confirmation(task));
        }
        let next = world.broker.next_tick().expect("more to launch");
        world.wait(next.since(world.now).0.max(1));
    }
    assert_eq!(launches.iter().filter(|at| **at == 0).count(), 10);
    let last = launches.last().unwrap();
    assert!((1_900..3_000).contains(last), "{launches:?}");
}

#[test]
fn launches_are_counted_and_measured() {
    let mut world = World::new();
    world.enqueue(1, 1);
    world.wait(40);
    world.report("a", 4);
    world.wait(7);
    let out = world.confirm([1]);
    for timing in [
        Timing::RequestToLaunch(Duration(47)),
        Timing::CapacityToLaunch(Duration(7)),
        Timing::CapacityHeld(Duration(7)),
    ] {
        assert!(
            out.contains(&Output::Measured(timing)),
            "{timing:?}: {out:?}"
        );
    }
    world.update(1, FINISHED, Some(b"1"));
    let (stats, status) = (world.broker.stats(), world.broker.status());
    assert_eq!(stats.launched, 1);
    assert!(stats.reconciliations >= 1);
    let counts = (status.unacknowledged, status.starting, status.live);
    assert_eq!(counts, (1, 0, 0));
}

#[test]
fn agents_of_one_machine_share_its_memory() {
    let mut world = World::with(|it| {
        it.machine_cpus = Some(MilliCpus(8000));
        it.machine_mem.0 = 1;
    });
    for n in [1, 2] {
        world.enqueue(n, 1);
        world.wait(1);
    }
    assert_eq!(placed(&world.report("a", 4)), [task(1)]);
}

#[test]
fn agents_of_one_machine_share_its_processors() {
    let mut world = World::with(|it| it.machine_cpus = Some(MilliCpus(2000)));
    for (n, cpus) in [(1, 1), (2, 3), (3, 1)] {
        world.enqueue(n, cpus);
        world.wait(1);
    }
    assert_eq!(placed(&world.report("a", 1)), [task(1)]);
    world.confirm([1]);
    let out = world.report("b", 4);
    assert_eq!((placed(&out), released(&out)), (vec![], vec![]));
    let waiting = world.broker.explain(&task(3), world.now).unwrap();
    assert!(waiting.reasons[0].text.contains("this machine"));
    assert_eq!(placed(&world.update(1, FINISHED, Some(b"1"))), [task(2)]);
}

#[test]
fn steps_without_cpus_divide_the_idle_cores() {
    for (steps, expected) in [(1, Some("8")), (2, Some("4")), (12, None)] {
        let mut world = World::with(|it| it.machine_cpus = Some(MilliCpus(8000)));
        for n in 0..steps {
            world.enqueue_shape(
                n,
                Shape {
                    resources: Resources::DEFAULT,
                    ..Shape::default()
                },
            );
        }
        let count = placed(&world.report("a", 8)).len() as u32;
        let out = world.confirm(0..count);
        let spec = TaskPayload::decode(&launches(&out)[0].payload)
            .unwrap()
            .spec;
        assert_eq!(spec.threads.map(|it| it.to_string()).as_deref(), expected);
    }
}

#[test]
fn warm_step_gets_the_cores_only_if_it_is_alone() {
    let mut payload = TaskPayload::decode(&payload()).unwrap();
    payload.spec.options.warm = true;
    for (ids, has_share) in [
        (&["run-1.a.1"][..], true),
        (&["run-1.a.1", "run-1.b.1"], false),
        (&["run-1.a.0.1"], false),
    ] {
        let mut world = World::with(|it| it.machine_cpus = Some(MilliCpus(8000)));
        for id in ids {
            world.input(Input::Enqueue {
                task: id.parse().unwrap(),
                shape: Shape {
                    resources: Resources::DEFAULT,
                    ..Shape::default()
                },
                owner: "ada".to_owned(),
                deadline: None,
            });
        }
        let first = placed(&world.report("a", 8)).remove(0);
        let changed = (world.broker).with_threads(&first, &payload.encode().unwrap());
        assert_eq!(changed.is_some(), has_share, "{ids:?}");
    }
}
