use meson_core::run::FailureClass;
use meson_mesos::types::KillPolicy;
use meson_protocol::task::TaskResult;
use proptest::prelude::*;

use super::*;
use crate::fixtures::payload;

fn stamps() -> impl FnMut() -> Stamp {
    let mut next = 0u8;
    move || {
        next += 1;
        Stamp {
            uuid: [next; 16],
            seconds: f64::from(next),
        }
    }
}

fn info(id: &str) -> TaskInfo {
    TaskInfo {
        name: id.into(),
        task_id: id.into(),
        data: Some(payload(id, "true").encode().unwrap().into()),
        ..TaskInfo::default()
    }
}

fn launch(id: &str) -> Input {
    Input::Launch(Box::new(info(id)))
}

fn kill(id: &str) -> Input {
    Input::Kill(Kill {
        task_id: id.into(),
        kill_policy: None,
    })
}

fn done(id: &str) -> Input {
    Input::Ended {
        task: id.into(),
        outcome: Outcome::Completed(Box::default()),
    }
}

fn states(actions: &[Action]) -> Vec<TaskState> {
    actions
        .iter()
        .filter_map(|action| match action {
            Action::Send(update) => Some(update.status.state.clone()),
            _ => None,
        })
        .collect()
}

/// Returns the tasks that have not ended.
fn running(machine: &Machine) -> impl Iterator<Item = &TaskId> {
    let tasks = machine.tasks.iter();
    tasks
        .filter(|(_, task)| task.phase != Phase::Ended)
        .map(|(id, _)| id)
}

const A: &str = "r-1.a.1";

fn started(id: &str) -> Input {
    Input::Started {
        task: id.into(),
        started: Started {
            url: Some("http://x".into()),
        },
    }
}

#[test]
fn a_task_starts_runs_and_finishes() {
    use TaskState::{Finished, Running, Starting};
    let lasts = || Input::Lasts(A.into());
    for (inputs, expected) in [
        (vec![started(A), done(A), lasts()], vec![Finished]),
        (vec![started(A), lasts(), done(A)], vec![Running, Finished]),
        (
            vec![lasts(), started(A), done(A)],
            vec![Starting, Running, Finished],
        ),
    ] {
        let (mut machine, mut stamp) = (Machine::default(), stamps());
        let actions = machine.decide(launch(A), &mut stamp);
        assert!(matches!(&actions[..], [Action::Run { task, .. }] if task.value == A));
        let actions = inputs
            .into_iter()
            .flat_map(|input| machine.decide(input, &mut stamp));
        let actions: Vec<Action> = actions.collect();
        assert_eq!(states(&actions), expected);
        let running = actions.iter().find_map(|action| match action {
            Action::Send(update) if update.status.state == Running => update.status.data.as_ref(),
            _ => None,
        });
        let url = running.map(|data| Started::decode(data).unwrap().url);
        assert!(url.is_none_or(|url| url.as_deref() == Some("http://x")));
        let unacknowledged = machine.subscription().unacknowledged_updates;
        assert_eq!(unacknowledged.len(), expected.len());
    }
}

#[test]
fn an_unreadable_description_fails_with_the_reason() {
    let (mut machine, mut stamp) = (Machine::default(), stamps());
    let mut task = info(A);
    task.data = Some("garbage".into());
    let actions = machine.decide(Input::Launch(Box::new(task)), &mut stamp);
    let [Action::Send(update)] = &actions[..] else {
        panic!("{actions:?}")
    };
    assert_eq!(update.status.state, TaskState::Failed);
    assert!(update.status.message.as_ref().unwrap().contains("version"));
    let failure = TaskResult::decode(update.status.data.as_ref().unwrap())
        .unwrap()
        .failure
        .unwrap();
    assert_eq!(
        (failure.class, failure.retryable),
        (FailureClass::Infrastructure, false)
    );
}

#[test]
fn the_description_of_another_task_is_refused() {
    let (mut machine, mut stamp) = (Machine::default(), stamps());
    let mut task = info("r-1.b.1");
    task.task_id = A.into();
    let actions = machine.decide(Input::Launch(Box::new(task)), &mut stamp);
    assert_eq!(states(&actions), [TaskState::Failed]);
}

#[test]
fn a_second_launch_is_ignored() {
    let (mut machine, mut stamp) = (Machine::default(), stamps());
    machine.decide(launch(A), &mut stamp);
    assert_eq!(machine.decide(launch(A), &mut stamp), []);
}

#[test]
fn task_killing_is_sent_once_if_the_framework_accepts_it() {
    for knows in [false, true] {
        let (mut machine, mut stamp) = (Machine::default(), stamps());
        machine.decide(Input::KillingState(knows), &mut stamp);
        machine.decide(launch(A), &mut stamp);
        let first = machine.decide(kill(A), &mut stamp);
        assert_eq!(
            states(&first),
            if knows {
                vec![TaskState::Killing]
            } else {
                vec![]
            }
        );
        assert_eq!(
            first.last(),
            Some(&Action::Stop {
                task: A.into(),
                grace: DEFAULT_GRACE,
                is_limit: false
            })
        );
        assert_eq!(states(&machine.decide(kill(A), &mut stamp)), []);
        // The process has started meanwhile. TASK_RUNNING must not be sent.
        let started = Input::Started {
            task: A.into(),
            started: Started::default(),
        };
        assert_eq!(machine.decide(started, &mut stamp), []);
        let killed = Input::Ended {
            task: A.into(),
            outcome: Outcome::Killed(Box::default()),
        };
        assert_eq!(
            states(&machine.decide(killed, &mut stamp)),
            [TaskState::Killed]
        );
        assert_eq!(machine.decide(kill(A), &mut stamp), []);
    }
}

#[test]
fn the_kill_request_overrides_the_policy_of_the_task() {
    let policy = |secs| {
        Some(KillPolicy {
            grace_period: Some(Duration::from_secs(secs).into()),
        })
    };
    let (mut machine, mut stamp) = (Machine::default(), stamps());
    let mut task = info(A);
    task.kill_policy = policy(9);
    machine.decide(Input::Launch(Box::new(task)), &mut stamp);
    for (given, expected) in [(None, 9), (policy(1), 1)] {
        let kill = Input::Kill(Kill {
            task_id: A.into(),
            kill_policy: given,
        });
        let actions = machine.decide(kill, &mut stamp);
        assert_eq!(
            actions,
            [Action::Stop {
                task: A.into(),
                grace: Duration::from_secs(expected),
                is_limit: true
            }]
        );
    }
}

#[test]
fn subscriptions_contain_only_unacknowledged_updates() {
    let (mut machine, mut stamp) = (Machine::default(), stamps());
    machine.decide(launch(A), &mut stamp);
    machine.decide(Input::Lasts(A.into()), &mut stamp);
    machine.decide(done(A), &mut stamp);
    assert_eq!(machine.subscription().unacknowledged_tasks.len(), 1);
    let ack = |n: u8| Input::Acknowledged {
        task: A.into(),
        uuid: Data::from(&[n; 16][..]),
    };
    machine.decide(ack(1), &mut stamp);
    let subscription = machine.subscription();
    assert_eq!(subscription.unacknowledged_tasks.len(), 0);
    assert_eq!(subscription.unacknowledged_updates.len(), 1);
    assert_eq!(
        subscription.unacknowledged_updates[0].status.state,
        TaskState::Finished
    );
    machine.decide(ack(2), &mut stamp);
    assert_eq!(machine.subscription(), Subscribe::default());
    assert!(machine.tasks.is_empty());
}

#[test]
fn a_task_launched_during_a_shutdown_fails() {
    let (mut machine, mut stamp) = (Machine::default(), stamps());
    machine.decide(launch(A), &mut stamp);
    let grace = Duration::from_secs(2);
    let actions = machine.decide(Input::Shutdown { grace }, &mut stamp);
    assert_eq!(
        actions,
        [Action::Stop {
            task: A.into(),
            grace,
            is_limit: false
        }]
    );
    assert_eq!(
        states(&machine.decide(launch("r-1.b.1"), &mut stamp)),
        [TaskState::Failed]
    );
}

fn input() -> impl Strategy<Value = (usize, u8)> {
    (0..3usize, 0..8u8)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn each_task_gets_one_terminal_update_as_its_last(inputs in prop::collection::vec(input(), 1..60)) {
        let ids = ["r-1.a.1", "r-1.b.1", "r-1.c.1"];
        let mut counter = 0u32;
        let mut stamp = || {
            counter += 1;
            let mut uuid = [0; 16];
            uuid[..4].copy_from_slice(&counter.to_be_bytes());
            Stamp { uuid, seconds: 0.0 }
        };
        let mut machine = Machine::default();
        let mut sent: BTreeMap<TaskId, Vec<TaskState>> = BTreeMap::new();
        let mut open: Vec<Update> = Vec::new();
        let mut launched = std::collections::BTreeSet::new();
        let mut lasting = std::collections::BTreeSet::new();
        machine.decide(Input::KillingState(true), &mut stamp);
        for (which, what) in inputs {
            let id = ids[which];
            let input = match what {
                // An agent launches each task once.
                0 | 1 if launched.insert(id) => launch(id),
                0 | 1 => continue,
                2 => Input::Started { task: id.into(), started: Started::default() },
                3 => done(id),
                4 => kill(id),
                5 => Input::Ended { task: id.into(), outcome: Outcome::Killed(Box::default()) },
                // It follows each launch once.
                6 if launched.contains(id) && lasting.insert(id) => Input::Lasts(id.into()),
                6 => continue,
                _ => match open.first().cloned() {
                    Some(update) => {
                        open.remove(0);
                        Input::Acknowledged { task: update.status.task_id, uuid: update.status.uuid.unwrap() }
                    }
                    None => continue,
                },
            };
            for action in machine.decide(input, &mut stamp) {
                if let Action::Send(update) = action {
                    let states = sent.entry(update.status.task_id.clone()).or_default();
                    prop_assert!(!states.iter().any(TaskState::is_terminal), "{states:?} then {:?}", update.status.state);
                    prop_assert!(!states.contains(&update.status.state));
                    if update.status.state == TaskState::Running {
                        prop_assert!(matches!(&states[..], [] | [TaskState::Starting]));
                    }
                    states.push(update.status.state.clone());
                    open.push(*update);
                }
            }
            // The next subscription contains exactly the unacknowledged updates.
            prop_assert_eq!(&machine.subscription().unacknowledged_updates, &open);
            for id in running(&machine) {
                prop_assert!(!sent.get(id).is_some_and(|sent| sent.iter().any(TaskState::is_terminal)));
            }
        }
    }
}
