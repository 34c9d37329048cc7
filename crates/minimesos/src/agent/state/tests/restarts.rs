//! Restarts of the agent.

use super::*;

/// The saved records.
#[derive(Default)]
struct Disk {
    framework: Option<Arc<FrameworkRecord>>,
    runs: BTreeMap<ContainerId, RunRecord>,
    tasks: BTreeMap<TaskId, TaskRecord>,
}

impl Disk {
    fn apply(&mut self, out: &[Output]) {
        for output in out {
            match output {
                Output::SaveFramework(record) => self.framework = Some(Arc::clone(record)),
                Output::SaveRun(run) => {
                    self.runs.insert(run.container_id.clone(), run.clone());
                }
                Output::SaveTask(task) => {
                    self.tasks.insert(task.task_id.clone(), task.clone());
                }
                Output::RemoveRun(_, id) => {
                    self.runs.remove(id);
                }
                Output::RemoveTask(_, id) => {
                    self.tasks.remove(id);
                }
                _ => {}
            }
        }
    }

    fn recovered(self, alive: bool) -> Vec<Recovered> {
        vec![Recovered {
            framework: (*self.framework.unwrap()).clone(),
            runs: self.runs.into_values().map(|run| (run, alive)).collect(),
            tasks: self.tasks.into_values().collect(),
        }]
    }
}

/// Returns the state on disk of an agent that crashed with the running task `t` on executor `e`.
fn crashed() -> (Disk, ContainerId) {
    let mut harness = Harness::new();
    let mut disk = Disk::default();
    let container = harness.start_custom("t");
    harness.subscribe("e");
    harness.update("e", status("t", TaskState::Running, 1));
    harness.acknowledge("t", 1);
    disk.apply(&harness.take());
    (disk, container)
}

#[test]
fn registration_waits_only_for_live_executors() {
    let (disk, _) = crashed();
    let mut harness = Harness::recovered(disk.recovered(true));
    assert_eq!(harness.take(), []);
    harness.pass(seconds(1));
    harness.subscribe("e");
    let out = harness.take();
    assert!(out.contains(&Output::Ready));
    let inventory = harness.state.inventory();
    assert_eq!(inventory.len(), 1);
    assert_eq!(inventory[0].executors.len(), 1);
    assert_eq!(inventory[0].tasks[0].state, TaskState::Running);
    harness.register();
    assert_eq!(harness.sent_updates(), []);
}

#[test]
fn tasks_not_delivered_before_a_crash_are_lost() {
    let mut harness = Harness::new();
    let mut disk = Disk::default();
    harness.start_custom("t");
    disk.apply(&harness.take());

    let mut harness = Harness::recovered(disk.recovered(true));
    harness.subscribe("e");
    assert_eq!(names(&harness.events()), ["SUBSCRIBED"]);
    harness.register();
    let update = harness.only_update();
    assert_eq!(update.state, TaskState::Lost);
    assert_eq!(update.reason, Some(StatusReason::AgentRestarted));
}

#[test]
fn executors_must_resubscribe_within_two_seconds() {
    for (aware, state) in [(false, TaskState::Lost), (true, TaskState::Gone)] {
        let (mut disk, container) = crashed();
        if aware {
            let framework = Arc::make_mut(disk.framework.as_mut().unwrap());
            framework
                .info
                .capabilities
                .push(CapabilityType::PartitionAware.into());
        }
        let mut harness = Harness::recovered(disk.recovered(true));
        harness.pass(Duration::from_millis(1_999));
        assert_eq!(harness.take(), []);
        harness.pass(Duration::from_millis(1));
        let out = harness.take();
        assert!(out.contains(&Output::Destroy(container.clone())));
        assert!(out.contains(&Output::Ready));
        harness.register();
        harness.take();
        harness.end(&container, 9);
        let update = harness.only_update();
        assert_eq!(update.state, state);
        assert_eq!(
            update.reason,
            Some(StatusReason::ExecutorReregistrationTimeout)
        );
        assert_eq!(
            update.message.as_deref(),
            Some("Executor did not reregister within 2secs")
        );
    }
}

#[test]
fn tasks_of_dead_executors_fail_after_a_restart() {
    let (disk, _) = crashed();
    let mut harness = Harness::recovered(disk.recovered(false));
    assert!(harness.take().contains(&Output::Ready));
    harness.register();
    let update = harness.only_update();
    assert_eq!(update.state, TaskState::Failed);
    assert_eq!(update.reason, Some(StatusReason::ExecutorTerminated));
}

#[test]
fn unacknowledged_updates_are_sent_after_a_crash() {
    let mut harness = Harness::new();
    let mut disk = Disk::default();
    harness.start_custom("t");
    harness.subscribe("e");
    harness.update("e", status("t", TaskState::Running, 1));
    disk.apply(&harness.take());

    let mut harness = Harness::recovered(disk.recovered(true));
    // The executor missed the acknowledgement, too, and sends both updates.
    harness.call(
        "e",
        Call::Subscribe(Subscribe {
            unacknowledged_tasks: vec![custom("t")],
            unacknowledged_updates: vec![
                Update {
                    status: status("t", TaskState::Running, 1),
                },
                Update {
                    status: status("t", TaskState::Finished, 2),
                },
            ],
        }),
    );
    harness.take();
    harness.register();
    assert_eq!(
        harness.sent_updates(),
        [("t".to_owned(), TaskState::Running)]
    );
    harness.acknowledge("t", 1);
    assert_eq!(
        harness.sent_updates(),
        [("t".to_owned(), TaskState::Finished)]
    );
    harness.acknowledge("t", 2);
    assert_eq!(harness.sent_updates(), []);
}

#[test]
fn finished_tasks_keep_their_update_across_a_restart() {
    let mut harness = Harness::new();
    let mut disk = Disk::default();
    let container = harness.start_custom("t");
    harness.subscribe("e");
    harness.update("e", status("t", TaskState::Finished, 1));
    harness.end(&container, 0);
    disk.apply(&harness.take());
    assert!(disk.runs.is_empty());

    let mut harness = Harness::recovered(disk.recovered(false));
    harness.register();
    assert_eq!(
        harness.sent_updates(),
        [("t".to_owned(), TaskState::Finished)]
    );
    harness.acknowledge("t", 1);
    assert!(
        harness
            .take()
            .contains(&Output::RemoveFramework(FrameworkId::new(FRAMEWORK)))
    );
}

#[test]
fn tasks_are_saved_only_with_checkpointing() {
    let mut harness = Harness::new();
    harness.checkpoint = false;
    harness.run_custom("t");
    let out = harness.take();
    assert!(
        !out.iter()
            .any(|output| matches!(output, Output::SaveTask(_)))
    );
    // Executors are always saved, so that a restarted agent can kill them.
    assert!(
        out.iter()
            .any(|output| matches!(output, Output::SaveRun(_)))
    );
}
