//! Tasks that run several attempts.

use meson_core::run::Allocation;
use meson_core::run::backlog::Backlog;
use meson_protocol::task::TaskResult;
use meson_protocol::worker::{Success, WindowReport, WorkerAnswer, WorkerRequest};

use super::*;

const SEAT: &str = "a/run-1.step.1.1";
const COMMITTED: WorkerAnswer = WorkerAnswer::Leave { is_committed: true };
const NOT_COMMITTED: WorkerAnswer = WorkerAnswer::Leave {
    is_committed: false,
};

fn result(of: Option<u32>) -> Bytes {
    let result = TaskResult {
        attempt: of.map(task),
        ..TaskResult::default()
    };
    result.encode().unwrap().into()
}

fn answers(out: &[Output]) -> Vec<WorkerAnswer> {
    let answers = out.iter().filter_map(|output| match output {
        Output::Worker(_, answer) => Some(answer.clone()),
        _ => None,
    });
    answers.collect()
}

fn receivers(out: &[Output]) -> Vec<TaskId> {
    let tasks = out.iter().filter_map(|output| match output {
        Output::Signal(task, TaskSignal::State { .. }) => Some(task.clone()),
        _ => None,
    });
    tasks.collect()
}

impl World {
    fn request(&mut self, task: TaskId, owner: &str, cpus: u64) -> Vec<Output> {
        self.input(Input::Enqueue {
            task,
            shape: Shape {
                in_worker: true,
                ..shape(cpus)
            },
            owner: owner.to_owned(),
            deadline: None,
        })
    }

    fn succeed(&mut self, worker: u32, n: u32) -> Vec<Output> {
        self.input(Input::Work {
            worker: task(worker),
            request: WorkerRequest {
                pool: String::new(),
                succeeded: task(n),
                result: result((n != worker).then_some(n)),
                micros: Some(1_000),
                window: None,
            },
        })
    }

    /// Acknowledges the updates in `out`, as their step actors do after the commit.
    fn commit(&mut self, out: &[Output]) -> Vec<Output> {
        let mut all = Vec::new();
        for output in out {
            if let Output::Signal(task, TaskSignal::State { agent, uuid, .. }) = output.clone()
                && let Some((agent, uuid)) = agent.zip(uuid)
            {
                all.extend(self.input(Input::Acknowledge { task, agent, uuid }));
            }
        }
        all
    }

    /// Tasks 1 to `count` run on agent `a`, and fill it.
    fn full(count: u32) -> Self {
        let mut world = Self::new();
        for n in 1..=count {
            world.request(task(n), "ada", 1);
        }
        world.report("a", count.into());
        world.confirm(1..=count);
        for n in 1..=count {
            world.update(n, RUNNING, None);
        }
        world
    }

    /// Task 1 fills agent `a`, and waits for an attempt.
    fn idle() -> Self {
        let mut world = Self::full(1);
        let out = world.succeed(1, 1);
        world.commit(&out);
        world
    }

    /// Task 1 runs attempt 2.
    fn busy() -> Self {
        let mut world = Self::idle();
        world.request(task(2), "ada", 1);
        world.confirm([2]);
        world
    }

    /// Task 1 has attempts 13 to 15 in its window, and 16 to 20 wait. Task 0 runs beside it.
    fn with_window() -> Self {
        let mut world = Self::new();
        for n in [0, 1] {
            world.request(task(n), "ada", 1);
        }
        world.report("a", 2);
        world.confirm([0, 1]);
        for n in 1..12 {
            let out = world.succeed(1, n);
            world.commit(&out);
            world.request(task(n + 1), "ada", 1);
            world.confirm([n + 1]);
        }
        for n in 13..=20 {
            world.request(task(n), "ada", 1);
        }
        let out = world.succeed(1, 12);
        assert_eq!(placed(&out), [13, 14, 15].map(task));
        world.commit(&out);
        world.confirm(13..=15);
        world
    }

    /// Reports these successes from the window of task 1, and a slow attempt.
    fn report_window(&mut self, successes: &[u32], slow: Option<u32>) -> Vec<Output> {
        self.report_current(successes, slow, slow.is_some())
    }

    /// Attempts that are neither successful nor `current` are returned.
    fn report_current(
        &mut self,
        successes: &[u32],
        current: Option<u32>,
        is_slow: bool,
    ) -> Vec<Output> {
        let success = |n: &u32| Success {
            ticket: u64::from(n - 12),
            task: task(*n),
            result: result(Some(*n)),
            micros: 1_000,
        };
        let report = WindowReport {
            received: 3,
            successes: successes.iter().map(success).collect(),
            current: current.map(task),
            is_slow,
            ..WindowReport::default()
        };
        let request = WorkerRequest::of_window(String::new(), task(1), report);
        self.input(Input::Work {
            worker: task(1),
            request,
        })
    }

    fn adopt_in_worker(&mut self, n: u32) -> Vec<Output> {
        let claim = Allocation {
            preemptible: false,
            priority: 0,
            resources: resources(1, 64),
            owner: "ada".into(),
            lasts: None,
            deadline: None,
            started_at: None,
        };
        self.input(Input::Adopt {
            task: task(n),
            agent: SEAT.into(),
            claim: Some(Box::new(claim)),
        })
    }
}

#[test]
fn worker_gets_an_attempt_after_both_commits() {
    let mut world = World::full(1);
    world.request(task(2), "ada", 1);
    let ended = world.succeed(1, 1);
    let seat = |output: &Output| matches!(output, Output::Signal(_, TaskSignal::Placed { agent, .. }) if *agent == SEAT.into());
    assert!(ended.iter().any(seat), "{ended:?}");
    let out = world.confirm([2]);
    assert_eq!((answers(&out), launched(&out)), (vec![], vec![]));
    let out = world.commit(&ended);
    assert_eq!(answers(&out), [WorkerAnswer::Run(payload())]);
    assert_eq!(count(&out, is_acknowledge), 0);
    // The answer got lost.
    let out = world.succeed(1, 1);
    assert_eq!(answers(&out), [WorkerAnswer::Run(payload())]);
    assert_eq!(states(&out).len(), 0);
}

#[test]
fn worker_continues_after_a_lost_acknowledgement() {
    let mut world = World::full(1);
    world.request(task(2), "ada", 1);
    world.succeed(1, 1);
    world.confirm([2]);
    let asks = |world: &mut World| {
        let is_question = |it: &Output| matches!(it, Output::CheckWanted(it) if *it == task(1));
        world.wait(1_000).iter().any(is_question)
    };
    for uncommitted in [None, Some(true)] {
        assert!(asks(&mut world));
        assert_eq!(answers(&world.wanted(task(1), uncommitted)), []);
    }
    let out = world.wanted(task(1), Some(false));
    assert_eq!(answers(&out), [WorkerAnswer::Run(payload())]);
    assert!(!asks(&mut world));
}

#[test]
fn idle_worker_leaves_and_is_killed_if_it_stays() {
    let mut world = World::idle();
    assert_eq!(world.broker.view("", world.now).idle_workers, 1);
    assert_eq!(answers(&world.wait(4_999)), []);
    assert_eq!(answers(&world.wait(1)), [COMMITTED]);
    assert_eq!(count(&world.wait(60_000), is_kill), 1);
}

#[test]
fn worker_leaves_at_once_for_what_it_cannot_run() {
    let repeated = "run-1.step.2.2".parse().unwrap();
    for (task, owner) in [(task(2), "bob"), (repeated, "ada")] {
        let mut world = World::idle();
        let out = world.request(task.clone(), owner, 1);
        assert_eq!((answers(&out), placed(&out)), (vec![COMMITTED], vec![]));
        let finished = TaskReport::Finished {
            result: result(None),
        };
        let out = world.update(1, finished, Some(b"end"));
        assert_eq!((count(&out, is_acknowledge), states(&out).len()), (1, 0));
        assert_eq!(placed(&world.report("a", 1)), [task]);
    }
}

#[test]
fn share_of_another_owner_goes_before_older_requests() {
    let mut world = World::full(2);
    world.request(task(3), "ada", 1);
    world.wait(10);
    world.request(task(4), "bob", 1);
    let out = world.succeed(1, 1);
    assert_eq!((answers(&out), placed(&out)), (vec![NOT_COMMITTED], vec![]));
    assert_eq!(placed(&world.report("a", 1)), [task(4)]);
}

#[test]
fn large_request_gets_the_room_of_several_workers() {
    let mut world = World::full(3);
    for n in 1..=3 {
        let out = world.succeed(n, n);
        world.commit(&out);
    }
    let out = world.request(task(4), "ada", 2);
    assert_eq!(answers(&out), [COMMITTED, COMMITTED]);
    assert_eq!(answers(&world.wait(1_000)), []);
}

#[test]
fn worker_leaves_for_a_task_that_cannot_start() {
    let mut world = World::full(1);
    world.request(task(2), "bob", 1);
    world.report("b", 1);
    world.confirm([2]);
    world.wait(15_000);
    assert_eq!(answers(&world.succeed(1, 1)), [NOT_COMMITTED]);
}

#[test]
fn kill_of_an_attempt_ends_its_worker() {
    let mut world = World::busy();
    let agent = Some(SEAT.into());
    let out = world.input(Input::Kill {
        task: task(2),
        agent,
    });
    let kill = Command::Kill {
        task: task(1),
        agent: Some("a".to_owned()),
    };
    assert!(commands(&out).contains(&&kill), "{out:?}");
    assert_eq!(answers(&world.succeed(1, 2)), [NOT_COMMITTED]);
}

#[test]
fn last_result_is_acknowledged_after_its_commit() {
    let mut world = World::busy();
    let finished = TaskReport::Finished {
        result: result(Some(2)),
    };
    let out = world.update(1, finished.clone(), Some(b"end"));
    assert_eq!(receivers(&out), [task(2)]);
    let again = world.update(1, finished, Some(b"end"));
    assert_eq!(
        count(&out, is_acknowledge) + count(&again, is_acknowledge),
        0
    );
    let acknowledge = Command::Acknowledge {
        task: task(1),
        agent: "a".into(),
        uuid: b"end".to_vec(),
    };
    assert!(commands(&world.commit(&out)).contains(&&acknowledge));
}

#[test]
fn end_of_a_worker_waits_for_the_commit_of_its_last_success() {
    let mut world = World::full(1);
    world.request(task(2), "ada", 1);
    world.succeed(1, 1);
    world.confirm([2]);
    let killed = TaskReport::Failed(TaskFailure::infrastructure("the executor was killed"));
    let out = world.update(1, killed, Some(b"end"));
    let is_for_next = |it: &Output| matches!(it, Output::Signal(to, _) if *to == task(2));
    let (next, rest): (Vec<_>, Vec<_>) = out.into_iter().partition(is_for_next);
    assert_eq!(failure(&next), Some(FailureClass::Infrastructure));
    assert_eq!(count(&rest, is_acknowledge), 0);
    assert_eq!(count(&world.commit(&next), is_acknowledge), 0);
    // The run has committed the success.
    let (task, wanted) = (task(1), Some(false));
    let out = world.input(Input::Wanted { task, wanted });
    assert_eq!(count(&out, is_acknowledge), 1);
}

#[test]
fn attempt_gets_no_result_or_blame_of_an_earlier_one() {
    let out_of_memory = TaskFailure {
        class: FailureClass::OutOfMemory,
        ..step_failure()
    };
    let of_first = TaskReport::Finished {
        result: result(None),
    };
    for report in [of_first, FINISHED, TaskReport::Failed(out_of_memory)] {
        let out = World::busy().update(1, report, Some(b"end"));
        assert_eq!(receivers(&out), [task(2)]);
        assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
    }
}

#[test]
fn worker_cannot_report_the_attempt_of_another_task() {
    let mut world = World::full(2);
    let out = world.succeed(1, 2);
    assert_eq!(
        (answers(&out), receivers(&out)),
        (vec![NOT_COMMITTED], vec![])
    );
    world.succeed(1, 1);
    let finished = TaskReport::Finished {
        result: result(Some(2)),
    };
    assert_eq!(receivers(&world.update(1, finished, Some(b"end"))), []);
}

#[test]
fn next_broker_finds_an_attempt_through_its_worker() {
    let mut world = World::new();
    let mut out = world.adopt_in_worker(2);
    out.extend(world.wait(1_000));
    let question = Command::Reconcile(vec![(task(1), Some("a".to_owned()))]);
    assert!(commands(&out).contains(&&question), "{out:?}");

    let mut world = World::new();
    world.update(1, RUNNING, None);
    let out = world.adopt_in_worker(2);
    assert_eq!(receivers(&out), [task(2)]);
    let later = world.wait(31_000);
    assert!(!later.iter().any(|it| matches!(it, Output::CheckWanted(_))));
    assert_eq!(receivers(&world.succeed(1, 2)), [task(2)]);
    assert_eq!(world.broker.view("", world.now).idle_workers, 1);
}

#[test]
fn attempt_fails_if_an_earlier_broker_did_not_pass_it_on() {
    let out = World::idle().adopt_in_worker(2);
    assert_eq!(failure(&out), Some(FailureClass::Infrastructure));
}

#[test]
fn attempt_with_the_id_of_a_living_worker_does_not_start() {
    let mut world = World::idle();
    world.request(task(1), "ada", 1);
    let out = world.confirm([1]);
    assert_eq!(receivers(&out), [task(1)]);
    assert!(
        !answers(&out)
            .iter()
            .any(|it| matches!(it, WorkerAnswer::Run(_)))
    );
}

#[test]
fn window_holds_the_resources_of_one_attempt() {
    let mut world = World::with_window();
    let out = world.report_window(&[13], Some(14));
    assert_eq!(receivers(&out), [13, 15, 14].map(task));
    assert_eq!(states(&out)[1], &AttemptState::Returned);
    assert_eq!(world.broker.held["ada"], resources(2, 128));
    assert_eq!(placed(&out), []);
}

#[test]
fn another_owner_gets_its_share_after_the_turn() {
    let mut world = World::with_window();
    world.request(task(21), "bob", 1);
    world.wait(400);
    let out = world.report_window(&[13, 14, 15], None);
    assert!(
        matches!(&answers(&out)[..], [WorkerAnswer::Window(it)] if it.closes),
        "{out:?}"
    );
}

#[test]
fn kill_of_a_waiting_attempt_spares_the_running_one() {
    let mut world = World::with_window();
    let mut out = world.input(Input::Kill {
        task: task(15),
        agent: Some(SEAT.into()),
    });
    out.extend(world.report_window(&[], Some(13)));
    out.extend(world.wait(120_000));
    assert_eq!(count(&out, is_kill), 0);
}

#[test]
fn window_leaves_last_request_of_a_backlog_if_others_wait() {
    for is_alone in [true, false] {
        let mut world = World::with_window();
        for n in 17..=20 {
            world.cancel(n);
        }
        let backlog = Backlog {
            count: 9,
            refills: true,
            since: None,
        };
        world.input(Input::Recount {
            task: task(16),
            backlog,
        });
        if !is_alone {
            world.request("run-2.other.1".parse().unwrap(), "ada", 1);
        }
        let out = world.report_current(&[13], Some(14), false);
        assert_eq!(placed(&out).contains(&task(16)), is_alone);
        assert_eq!(world.broker.roles["*"].queue.refill_due(), None);
    }
}
