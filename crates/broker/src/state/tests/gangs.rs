//! Attempts of several tasks: placed, confirmed and launched together, and tracked one by one.

use meson_core::matching::Gang;
use meson_core::run::TaskPlacement;

use super::*;

const TASKS: u32 = 3;

fn member(rank: u32) -> TaskId {
    task(1).member(rank)
}

impl World {
    /// Enqueues a gang of three tasks with `cpus` each.
    fn enqueue_gang(&mut self, cpus: u64) -> Vec<Output> {
        let gang = Gang {
            tasks: TASKS,
            ..Gang::default()
        };
        self.enqueue_shape(
            1,
            Shape {
                gang,
                ..shape(cpus)
            },
        )
    }

    /// Reports several agents before the next tick.
    fn report_all(&mut self, agents: &[(&str, u64)]) -> Vec<Output> {
        let mut out = Vec::new();
        for (agent, cpus) in agents {
            let event = Event::Capacity(self.capacity(agent, *cpus));
            self.broker.handle(Input::Event(event), self.now, &mut out);
        }
        out.extend(self.wait(0));
        out
    }

    /// A gang with two tasks on agent `a` and one on `b`.
    fn with_placed_gang() -> Self {
        let mut world = Self::new();
        world.enqueue_gang(2);
        world.report_all(&[("a", 4), ("b", 3)]);
        assert_eq!(world.broker.live(), 3);
        world
    }

    fn with_running_gang() -> Self {
        let mut world = Self::with_placed_gang();
        world.confirm([1]);
        for rank in 0..TASKS {
            world.update_member(rank, RUNNING, b"1");
        }
        world
    }

    fn update_member(&mut self, rank: u32, report: TaskReport, uuid: &[u8]) -> Vec<Output> {
        let agent = if rank == 2 { "b" } else { "a" };
        self.event(update(member(rank), agent, report, Some(uuid)))
    }

    fn kill_member(&mut self, rank: u32, agent: Option<&str>) -> Vec<Output> {
        self.input(Input::Kill {
            task: member(rank),
            agent: agent.map(Into::into),
        })
    }
}

fn withdrawn(out: &[Output]) -> usize {
    let withdrawn = |it: &&Output| matches!(it, Output::Signal(_, TaskSignal::Withdrawn));
    out.iter().filter(withdrawn).count()
}

#[test]
fn gang_is_placed_completely_or_not_at_all() {
    let mut world = World::new();
    world.enqueue_gang(2);
    assert!(placed(&world.report("a", 4)).is_empty());
    let out = world.report_all(&[("a", 4), ("b", 3)]);
    let seat = |agent: &str| TaskPlacement {
        agent: agent.into(),
        host: format!("{agent}.example"),
    };
    let signal = Output::Signal(
        task(1),
        TaskSignal::Placed {
            agent: "a".into(),
            host: "a.example".to_owned(),
            mates: vec![seat("a"), seat("b")],
        },
    );
    assert!(out.contains(&signal), "{out:?}");
}

#[test]
fn tasks_of_a_gang_get_their_rank_and_all_hosts() {
    let mut world = World::with_placed_gang();
    let out = world.confirm([1]);
    assert_eq!(launched(&out), [member(0), member(1), member(2)]);
    assert_eq!(count(&out, |it| matches!(it, Command::Launch(_))), 2);
    for (rank, launch) in (0..).zip(launches(&out)) {
        let payload = TaskPayload::decode(&launch.payload).unwrap();
        assert_eq!(payload.spec.task.rank, rank);
        assert_eq!(payload.spec.hosts, ["a.example", "a.example", "b.example"]);
    }
}

#[test]
fn unconfirmed_gang_that_loses_a_place_waits_again() {
    let mut world = World::with_placed_gang();
    world.withdraw("b");
    assert_eq!((world.broker.queued(), world.broker.live()), (1, 0));
    assert_eq!(placed(&world.report_all(&[("a", 4), ("b", 3)])), [task(1)]);
    assert_eq!(launched(&world.confirm([1])).len(), 3);
}

#[test]
fn late_confirmation_of_a_gang_fails_all_of_its_tasks() {
    let mut world = World::with_placed_gang();
    world.withdraw("a");
    world.wait(600);
    assert_eq!((world.broker.queued(), world.broker.live()), (1, 0));
    let out = world.confirm([1]);
    assert!(launched(&out).is_empty());
    assert_eq!(states(&out).len(), 3);
    assert_eq!((world.broker.queued(), world.broker.live()), (0, 0));
}

#[test]
fn confirmed_gang_that_loses_a_place_fails_before_its_launch() {
    let mut world = World::with_placed_gang();
    let mut out = Vec::new();
    let confirmation = world.broker.confirmation(task(1));
    // Both happen before the next tick.
    world.broker.handle(confirmation, world.now, &mut out);
    let gone = Input::Event(Event::CapacityGone(key("b")));
    world.broker.handle(gone, world.now, &mut out);
    out.extend(world.wait(0));
    assert!(launched(&out).is_empty());
    assert_eq!(states(&out).len(), 3);
    assert_eq!((world.broker.queued(), world.broker.live()), (0, 0));
}

#[test]
fn gang_is_withdrawn_as_one_before_its_launch() {
    let mut world = World::new();
    world.enqueue_gang(2);
    assert_eq!(withdrawn(&world.kill_member(0, None)), 1);
    assert_eq!(world.broker.queued(), 0);
    let mut world = World::with_placed_gang();
    assert_eq!(withdrawn(&world.kill_member(0, None)), 1);
    assert_eq!(world.broker.live(), 0);
}

#[test]
fn placed_gang_that_is_killed_task_by_task_is_not_launched() {
    let mut world = World::with_placed_gang();
    for (rank, agent) in [(0, "a"), (1, "a"), (2, "b")] {
        let out = world.kill_member(rank, Some(agent));
        assert_eq!(withdrawn(&out), 1);
        assert!(launched(&out).is_empty());
        assert!(launched(&world.confirm([1])).is_empty());
    }
    assert_eq!(world.broker.live(), 0);
}

#[test]
fn tasks_of_a_running_gang_are_killed_one_by_one() {
    let mut world = World::with_running_gang();
    assert_eq!(count(&world.kill_member(1, Some("a")), is_kill), 1);
    assert_eq!(count(&world.wait(10_000), is_kill), 1, "the same one again");
}

#[test]
fn uncommitted_end_is_sent_again_when_the_agent_repeats_it() {
    let mut world = World::with_running_gang();
    let first = world.update_member(1, FINISHED, b"9");
    assert_eq!(states(&first).len(), 1);
    assert_eq!(count(&first, is_acknowledge), 0);
    let again = world.update_member(1, FINISHED, b"9");
    assert_eq!(states(&again), states(&first));
    assert_eq!(world.broker.live(), 2);
    // The next step actor receives it too.
    world.input(Input::Unobserved(member(1)));
    let out = world.adopt(member(1));
    assert_eq!(states(&out), states(&first));
}

#[test]
fn end_of_an_unneeded_task_is_acknowledged() {
    let mut world = World::with_running_gang();
    world.update_member(1, FINISHED, b"9");
    world.input(Input::Unobserved(member(1)));
    let out = world.wait(60_000);
    assert!(out.contains(&Output::CheckWanted(member(1))));
    let out = world.wanted(member(1), Some(false));
    assert_eq!(count(&out, is_acknowledge), 1);
    assert_eq!(world.broker.live(), 2);
}

#[test]
fn gang_may_exceed_the_limit_for_starting_tasks() {
    let mut world = World::with(|settings| settings.pacing.starting_per_agent = 2);
    world.enqueue_gang(1);
    assert_eq!(placed(&world.report("a", 4)), [task(1)]);
    assert_eq!(launched(&world.confirm([1])).len(), 3);
    world.enqueue(2, 1);
    assert!(placed(&world.report("a", 4)).is_empty());
}

#[test]
fn gang_with_an_invalid_payload_is_a_step_failure() {
    let mut world = World::new();
    world.enqueue_gang(1);
    assert_eq!(placed(&world.report("a", 4)), [task(1)]);
    let out = world.input(Input::Confirm {
        task: task(1),
        agents: vec!["a".into(); TASKS as usize],
        payload: Bytes::from_static(b"no payload"),
    });
    assert_eq!(failure(&out), Some(FailureClass::Step));
    assert_eq!((world.broker.queued(), world.broker.live()), (0, 0));
}
