//! Agents on which launches fail, and steps that start nowhere.

use meson_core::run::{Allocation, Failure, FailureCause};
use meson_protocol::task::TaskResult;

use super::*;

fn id(text: &str) -> TaskId {
    text.parse().expect("it is a task id")
}

fn ask(world: &mut World, task: &TaskId, owner: &str) {
    world.input(Input::Enqueue {
        task: task.clone(),
        shape: shape(1),
        owner: owner.to_owned(),
        deadline: None,
    });
}

/// Reports the capacity of an agent, and returns the launches that follow.
fn offer(world: &mut World, agent: &str) -> Vec<LaunchTask> {
    let mut out = Vec::new();
    for task in placed(&world.report(agent, 8)) {
        out.extend(world.input(world.broker.confirmation(task)));
    }
    launches(&out).into_iter().cloned().collect()
}

/// Lets a launch fail in the executor. Returns whether that is free.
fn fail(world: &mut World, task: &TaskId, agent: &str) -> bool {
    let result = TaskResult {
        failure: Some(Failure::new(FailureClass::Infrastructure, "disk full")),
        ..TaskResult::default()
    };
    let report = TaskReport::Failed(TaskFailure {
        result: result.encode().expect("it is small").into(),
        ..step_failure()
    });
    let out = world.event(update(task.clone(), agent, report, Some(b"1")));
    let AttemptState::Failed { cause, message, .. } = states(&out)[0] else {
        panic!("{out:?}")
    };
    assert!(message.contains("the launch failed on "), "{message}");
    *cause == Some(FailureCause::NotStarted)
}

fn remarks(world: &World) -> String {
    world.broker.view("p", world.now).remarks.concat()
}

/// Task 0 runs on agent `a`, and three launches have failed on `b`.
fn with_broken_agent() -> World {
    let mut world = World::running(0);
    for n in 1..=3 {
        world.enqueue(n, 1);
    }
    for launch in offer(&mut world, "b") {
        assert!(fail(&mut world, &launch.task, "b"));
    }
    assert!(remarks(&world).contains("b.example is set aside"));
    world
}

#[test]
fn broken_agent_gets_one_free_probe_until_it_recovers() {
    let mut world = with_broken_agent();
    for n in 4..=9 {
        world.enqueue(n, 1);
    }
    let waiting = world.broker.explain(&task(9), world.now).unwrap();
    assert_eq!(
        waiting.reasons[0].text,
        "launches fail on b.example: disk full"
    );
    for pause in [5_000, 20_000, 80_000] {
        world.wait(pause - 1);
        assert!(offer(&mut world, "b").is_empty());
        assert_eq!(count(&world.wait(1), is_grown_demand), 1);
        let probes = offer(&mut world, "b");
        assert_eq!(probes.len(), 1);
        assert!(fail(&mut world, &probes[0].task, "b"));
    }
    world.wait(300_000);
    let probe = offer(&mut world, "b").remove(0).task;
    let out = world.event(update(probe, "b", RUNNING, Some(b"1")));
    assert!(out.contains(&Output::AgentInUse("b.example".to_owned())));
    assert_eq!(offer(&mut world, "b").len(), 2);
}

#[test]
fn agent_is_set_aside_only_for_the_owner_that_failed() {
    let mut world = with_broken_agent();
    ask(&mut world, &id("run-2.other.1"), "ada");
    assert!(offer(&mut world, "b").is_empty());
    ask(&mut world, &id("run-3.other.1"), "bob");
    assert_eq!(offer(&mut world, "b").len(), 1);
}

#[test]
fn step_that_starts_nowhere_is_charged_and_blames_no_agent() {
    for (agents, expected) in [(1, 0), (2, 1), (20, 3)] {
        let mut world = World::new();
        for agent in 0..agents {
            world.report(&agent.to_string(), 8);
            world.withdraw(&agent.to_string());
        }
        let mut free = 0;
        for attempt in 1..=14 {
            let task = id(&format!("run-1.bad.{attempt}"));
            let agent = (attempt % agents).to_string();
            ask(&mut world, &task, "ada");
            assert_eq!(offer(&mut world, &agent).len(), 1);
            free += u32::from(fail(&mut world, &task, &agent));
        }
        assert_eq!((free, remarks(&world)), (expected, String::new()));
    }
}

#[test]
fn gang_is_excused_only_if_it_fits_on_other_agents() {
    for (tasks, is_free) in [(4, true), (5, false)] {
        let mut world = World::running(0);
        let mut gang = shape(1);
        gang.gang.tasks = tasks;
        world.enqueue_shape(1, gang);
        offer(&mut world, "b");
        assert_eq!(fail(&mut world, &task(1), "b"), is_free);
    }
}

#[test]
fn new_broker_waits_for_a_full_agent_without_an_offer() {
    let mut world = World::new();
    let claim = Allocation {
        resources: resources(4, 64),
        owner: "ada".into(),
        lasts: None,
        deadline: None,
        started_at: None,
        preemptible: false,
        priority: 0,
    };
    world.input(Input::Adopt {
        task: task(0),
        agent: "a".into(),
        claim: Some(Box::new(claim)),
    });
    world.enqueue(1, 1);
    offer(&mut world, "b");
    assert!(fail(&mut world, &task(1), "b"));
    world.enqueue(2, 1);
    assert!(offer(&mut world, "b").is_empty());
}

/// The node is an agent on Slurm, but not on Kubernetes.
#[test]
fn launch_excludes_the_node_that_the_manager_chose() {
    for (node, next) in [("b", "a"), ("node-7", "b")] {
        let mut world = World::new();
        world.broker.exclusive = false;
        world.report("b", 8);
        world.withdraw("b");
        for (n, planned, excluded) in [(1, "a", vec![]), (2, next, vec![node])] {
            world.enqueue(n, 1);
            assert_eq!(offer(&mut world, planned)[0].excluded, excluded);
            world.event(Event::OnNode {
                task: task(n),
                node: node.to_owned(),
            });
            // The second failure shows that the manager has no other node.
            assert_eq!(fail(&mut world, &task(n), planned), n == 1);
        }
    }
}

#[test]
fn step_waits_for_a_full_agent_but_not_for_one_that_is_gone() {
    for (exclusive, is_busy) in [(false, false), (false, true), (true, false)] {
        let mut world = World::running(0);
        world.broker.exclusive = exclusive;
        if !is_busy {
            world.update(0, FINISHED, None);
        }
        for n in 1..=3 {
            world.enqueue(n, 1);
            assert_eq!(offer(&mut world, "b").len(), 1);
            world.event(Event::OnNode {
                task: task(n),
                node: "b".to_owned(),
            });
            let is_free = n < 3 || exclusive || is_busy;
            assert_eq!(fail(&mut world, &task(n), "b"), is_free);
            world.wait(300_000);
        }
    }
}

#[test]
fn request_that_returns_to_the_queue_leaves_the_probe() {
    let mut world = with_broken_agent();
    world.enqueue(4, 1);
    world.wait(5_000);
    world.broker.settings.machine_cpus = Some(MilliCpus(1_000));
    assert!(offer(&mut world, "b").is_empty());
    world.broker.settings.machine_cpus = None;
    assert_eq!(offer(&mut world, "b").len(), 1);
}

#[test]
fn room_of_a_broken_agent_does_not_prevent_preemption() {
    let mut world = World::new();
    world.enqueue_shape(
        0,
        Shape {
            preemptible: true,
            ..shape(8)
        },
    );
    offer(&mut world, "a");
    world.update(0, RUNNING, None);
    for n in [1, 2] {
        world.enqueue(n, 1);
        offer(&mut world, "b");
        assert!(fail(&mut world, &task(n), "b"));
        world.wait(5_000);
    }
    let urgent = |cpus| Shape {
        priority: 1,
        ..shape(cpus)
    };
    // The agent is open to this request, which fits nowhere.
    world.input(Input::Enqueue {
        task: id("run-2.other.1"),
        shape: urgent(99),
        owner: "bob".to_owned(),
        deadline: None,
    });
    world.enqueue_shape(3, urgent(1));
    assert_eq!(count(&world.wait(500), is_kill), 1);
}

#[test]
fn agent_that_answers_no_launch_is_set_aside() {
    let mut world = World::running(0);
    for n in 1..=3 {
        world.enqueue(n, 1);
    }
    // In the second round, the probe fails more than 10 minutes after the last failure.
    for (expected, next) in [(3, 4), (1, 5)] {
        let silent = offer(&mut world, "b");
        assert_eq!(silent.len(), expected);
        for (ms, ends) in [(180_000, false), (179_999, false), (1, true)] {
            world.wait(ms);
            world.update(0, RUNNING, None);
            for launch in &silent {
                let out = world.event(update(
                    launch.task.clone(),
                    "b",
                    TaskReport::Launching,
                    None,
                ));
                let is_free = matches!(
                    states(&out)[0],
                    AttemptState::Failed {
                        cause: Some(FailureCause::NotStarted),
                        ..
                    }
                );
                assert_eq!((is_free, count(&out, is_kill) > 0), (ends, ends));
            }
        }
        for launch in silent {
            let killed = TaskReport::Killed(TaskFailure::infrastructure("killed"));
            world.event(update(launch.task, "b", killed, Some(b"1")));
        }
        assert!(remarks(&world).contains("b.example is set aside"));
        world.enqueue(next, 1);
        assert!(offer(&mut world, "b").is_empty());
        world.withdraw("b");
        world.wait(300_000);
    }
}

#[test]
fn slow_launch_goes_on_in_an_executor_or_a_manager() {
    for (exclusive, uuid) in [(true, Some(&b"1"[..])), (false, None)] {
        let mut world = World::new();
        world.broker.exclusive = exclusive;
        world.enqueue(1, 1);
        assert_eq!(offer(&mut world, "a").len(), 1);
        world.event(Event::OnNode {
            task: task(1),
            node: "a".to_owned(),
        });
        world.update(1, TaskReport::Launching, uuid);
        world.wait(360_000);
        assert_eq!(failure(&world.update(1, TaskReport::Launching, None)), None);
    }
}

#[test]
fn node_is_set_aside_while_a_moved_step_still_runs() {
    assert!(remarks_beside_a_running_pod(false).contains("agent b is set aside"));
}

#[test]
fn running_pod_does_not_show_that_its_step_can_be_prepared() {
    assert!(!remarks_beside_a_running_pod(true).contains("set aside"));
}

/// Three launches fail on `b`, while the step of the first one runs on `a`.
fn remarks_beside_a_running_pod(fail_in_executor: bool) -> String {
    let mut world = World::new();
    world.broker.exclusive = false;
    world.report("a", 8);
    world.withdraw("a");
    for (name, node) in [("long.1", "b"), ("long.2", "a"), ("x.1", "b"), ("y.1", "b")] {
        assert!(!remarks(&world).contains("set aside"));
        let task = id(&format!("run-1.{name}"));
        ask(&mut world, &task, "ada");
        assert_eq!(offer(&mut world, node).len(), 1);
        world.event(Event::OnNode {
            task: task.clone(),
            node: node.to_owned(),
        });
        if node == "a" {
            world.event(update(task, node, RUNNING, Some(b"1")));
        } else if fail_in_executor {
            assert!(fail(&mut world, &task, node));
        } else {
            let failed = TaskReport::Failed(TaskFailure::infrastructure("no executor"));
            world.event(update(task, node, failed, Some(b"1")));
        }
    }
    remarks(&world)
}

#[test]
fn probe_counts_before_the_manager_names_its_node() {
    for (host, opens) in [("b.example", true), ("alias", true), ("a.example", false)] {
        let mut world = with_broken_agent();
        world.broker.exclusive = false;
        world.enqueue(4, 1);
        world.wait(5_000);
        assert_eq!(offer(&mut world, "b").len(), 1);
        world.event(Event::Located {
            task: task(4),
            host: host.to_owned(),
        });
        world.event(update(task(4), "b", FINISHED, Some(b"1")));
        assert_eq!(remarks(&world).contains("set aside"), !opens, "{host}");
    }
}
