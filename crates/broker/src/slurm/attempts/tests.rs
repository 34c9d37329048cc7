//! Attempts from their launch to the removal of their folder.

use meson_core::units::Duration;
use meson_mesos::types::{AgentId, Resource, StatusReason};

use super::super::spool::SavedUpdate;
use super::attempt::MAX_SUBMISSIONS;
use super::*;

const NAME: &str = "r-1.a.1";

/// The attempts, a clock, and the actions that followed from the last observation.
struct World {
    attempts: Attempts,
    now: Timestamp,
    actions: Vec<Action>,
}

fn info() -> TaskInfo {
    TaskInfo {
        task_id: TaskId::new(NAME),
        agent_id: AgentId::new("n1"),
        resources: vec![
            Resource::scalar("cpus", 0.5),
            Resource::scalar("mem", 100.0),
        ],
        ..TaskInfo::default()
    }
}

fn job(id: u64, state: JobState) -> Job {
    Job {
        id: JobId(id),
        state,
        node: Some("n1".to_owned()),
        wait_status: 0,
        reason: "None".to_owned(),
        name: NAME.to_owned(),
    }
}

fn claimed_by(id: u64) -> Claim {
    Claim::Job {
        job: id.to_string(),
        host: "n1".to_owned(),
        incarnation: "i".to_owned(),
    }
}

fn update(state: TaskState) -> TaskStatus {
    TaskStatus {
        uuid: Some(Data::from(state.as_str())),
        source: Some(StatusSource::Executor),
        ..TaskStatus::new(TaskId::new(NAME), state)
    }
}

fn timed_out() -> SlurmError {
    SlurmError::TimedOut {
        command: "sbatch",
        limit: std::time::Duration::from_secs(60),
    }
}

impl World {
    fn new() -> Self {
        Self {
            attempts: Attempts::new(64),
            now: Timestamp(1_000_000),
            actions: Vec::new(),
        }
    }

    fn launched() -> Self {
        let mut world = Self::new();
        world.attempts.launch(info(), &mut world.actions);
        world.decide();
        assert!(matches!(
            &world.actions[..],
            [Action::Submit { info: Some(_), .. }]
        ));
        world
    }

    /// Submitted as job 7 and claimed by it.
    fn running() -> Self {
        let mut world = Self::launched();
        world.submitted(Ok(JobId(7)));
        world.wait(1000);
        world.jobs(&[job(7, JobState::Running)]);
        world.read_folder(Some(claimed_by(7)), &[]);
        world
    }

    fn wait(&mut self, millis: u64) {
        self.now = self.now.after(Duration(millis));
    }

    fn decide(&mut self) {
        self.attempts.decide(self.now, &mut self.actions);
    }

    fn submitted(&mut self, result: Result<JobId, SlurmError>) {
        self.actions.clear();
        self.attempts.submitted(NAME, result, self.now);
        self.decide();
    }

    fn jobs(&mut self, jobs: &[Job]) {
        self.actions.clear();
        self.wait(10);
        self.attempts
            .jobs_listed(jobs.to_vec(), self.now, &mut self.actions);
        self.decide();
    }

    fn read_folder(&mut self, claim: Option<Claim>, updates: &[(u64, TaskState)]) {
        self.actions.clear();
        self.wait(10);
        let known = self.attempts.known_updates();
        let content = FolderContent {
            task: Some(info()),
            claim,
            updates: updates
                .iter()
                .map(|(number, state)| {
                    (
                        *number,
                        SavedUpdate::Status(Box::new(update(state.clone()))),
                    )
                })
                .collect(),
            ..FolderContent::default()
        };
        let contents = [(NAME.to_owned(), content)].into();
        self.attempts
            .folders_read(contents, &known, self.now, &mut self.actions);
        self.decide();
    }

    fn kill(&mut self) {
        self.actions.clear();
        assert!(self.attempts.kill(NAME, self.now));
        self.decide();
    }

    fn reported(&self) -> Vec<TaskStatus> {
        let reported = self.actions.iter().filter_map(|action| match action {
            Action::Report(status) => Some((**status).clone()),
            _ => None,
        });
        reported.collect()
    }

    fn states(&self) -> Vec<TaskState> {
        self.reported()
            .into_iter()
            .map(|status| status.state)
            .collect()
    }

    fn acknowledge(&mut self, state: TaskState) {
        self.actions.clear();
        let uuid = Data::from(state.as_str());
        self.attempts.acknowledge(NAME, &uuid, &mut self.actions);
        self.decide();
    }

    /// Carries out the claim of an attempt that is given up. Returns the update that is then written.
    fn give_up(&mut self) -> TaskStatus {
        assert_eq!(self.actions, [Action::Claim(NAME.to_owned())]);
        self.actions.clear();
        self.attempts.claimed(NAME, Claim::Void);
        self.decide();
        self.own_update()
    }

    fn own_update(&mut self) -> TaskStatus {
        let written = self.actions.iter().find_map(|action| match action {
            Action::WriteUpdate(_, status) => Some((**status).clone()),
            _ => None,
        });
        let mut status =
            written.unwrap_or_else(|| panic!("no update is written: {:?}", self.actions));
        status.uuid = Some(Data::from("ours"));
        self.actions.clear();
        self.attempts.update_written(NAME, status.clone());
        self.decide();
        assert_eq!(self.reported(), [status.clone()]);
        status
    }
}

#[test]
fn updates_are_reported_one_by_one_until_acknowledged() {
    use TaskState as T;
    let mut world = World::running();
    world.read_folder(
        Some(claimed_by(7)),
        &[(1, T::Starting), (2, T::Running), (3, T::Finished)],
    );
    assert_eq!(world.states(), [T::Starting]);
    world.acknowledge(T::Starting);
    assert_eq!(world.states(), [T::Running]);
    assert!(
        world
            .actions
            .contains(&Action::DeleteUpdate(NAME.to_owned(), 1))
    );
    world.acknowledge(T::Running);
    assert_eq!(world.states(), [T::Finished]);
    world.wait(9_999);
    world.actions.clear();
    world.decide();
    assert_eq!(world.states(), []);
    world.wait(1);
    world.decide();
    assert_eq!(world.states(), [T::Finished], "not acknowledged yet");
    world.acknowledge(T::Finished);
    assert!(world.actions.contains(&Action::Close(NAME.to_owned())));
    world.jobs(&[job(7, JobState::Completing)]);
    assert_eq!(world.actions, [], "its executor may still send logs");
    world.jobs(&[job(7, JobState::Completed)]);
    assert_eq!(world.actions, [Action::Remove(NAME.to_owned())]);
    world.attempts.folder_removed(NAME);
    assert!(world.attempts.is_empty());
}

#[test]
fn failure_waits_for_the_end_of_its_job() {
    let mut world = World::running();
    world.read_folder(Some(claimed_by(7)), &[(1, TaskState::Failed)]);
    assert_eq!(world.states(), []);
    world.jobs(&[job(7, JobState::Preempted)]);
    let reported = world.reported();
    assert_eq!(reported[0].reason, Some(StatusReason::ContainerPreempted));
    // If the job does not end, the failure is reported anyway.
    let mut world = World::running();
    world.read_folder(Some(claimed_by(7)), &[(1, TaskState::Failed)]);
    world.wait(15_000);
    world.decide();
    assert_eq!(world.states(), [TaskState::Failed]);
}

#[test]
fn refused_launch_is_dropped_with_slurms_message() {
    let mut world = World::launched();
    world.submitted(Err(SlurmError::Refused {
        command: "sbatch",
        message: "Invalid account".to_owned(),
    }));
    let status = world.give_up();
    assert_eq!(status.state, TaskState::Dropped);
    assert!(status.message.unwrap().contains("Invalid account"));
}

#[test]
fn uncertain_submission_is_found_by_name_or_repeated() {
    let mut world = World::launched();
    world.submitted(Err(timed_out()));
    assert_eq!(world.actions, []);
    world.jobs(&[job(9, JobState::Pending)]);
    world.wait(60_000);
    world.jobs(&[job(9, JobState::Pending)]);
    assert_eq!(world.actions, [], "it is there");

    let mut world = World::launched();
    world.submitted(Err(timed_out()));
    world.wait(6_000);
    world.jobs(&[]);
    let again = Action::Submit {
        task: NAME.to_owned(),
        info: None,
    };
    assert_eq!(world.actions, std::slice::from_ref(&again));
    world.jobs(&[]);
    assert_eq!(world.actions, [], "one at a time");
    // The number of tries is limited.
    for _ in 2..MAX_SUBMISSIONS {
        world.submitted(Err(timed_out()));
        world.wait(6_000);
        world.jobs(&[]);
        assert_eq!(world.actions, std::slice::from_ref(&again));
    }
    world.submitted(Err(timed_out()));
    world.wait(6_000);
    world.jobs(&[]);
    world.wait(6_000);
    world.read_folder(None, &[]);
    assert_eq!(world.give_up().state, TaskState::Lost);
}

#[test]
fn of_two_jobs_the_one_with_the_claim_counts() {
    let mut world = World::launched();
    world.submitted(Err(timed_out()));
    world.jobs(&[job(8, JobState::Running), job(9, JobState::Pending)]);
    assert_eq!(world.actions, [Action::Cancel(JobId(9))]);
    world.read_folder(Some(claimed_by(9)), &[]);
    world.jobs(&[job(8, JobState::Completed), job(9, JobState::Running)]);
    world.wait(60_000);
    world.read_folder(Some(claimed_by(9)), &[]);
    assert_eq!(world.actions, [], "job 9 runs it");
}

#[test]
fn final_update_is_written_for_a_dead_executor() {
    let mut world = World::running();
    world.jobs(&[job(7, JobState::Failed)]);
    world.wait(4_000);
    world.read_folder(Some(claimed_by(7)), &[]);
    assert_eq!(world.actions, [], "its last update may be late");
    world.wait(1_000);
    world.read_folder(Some(claimed_by(7)), &[]);
    let status = world.own_update();
    assert_eq!(
        (status.state, status.reason),
        (TaskState::Failed, Some(StatusReason::ExecutorTerminated))
    );
}

#[test]
fn unread_folders_lead_to_no_conclusion() {
    let mut world = World::running();
    world.jobs(&[]);
    world.wait(60_000);
    world.jobs(&[]);
    assert_eq!(world.actions, []);
    world.read_folder(Some(claimed_by(7)), &[(1, TaskState::Finished)]);
    assert_eq!(world.states(), [TaskState::Finished]);
}

#[test]
fn job_list_from_before_the_submission_is_ignored() {
    let mut world = World::launched();
    let asked = world.now;
    world.wait(1_000);
    world.submitted(Ok(JobId(7)));
    world
        .attempts
        .jobs_listed(Vec::new(), asked, &mut world.actions);
    world.wait(60_000);
    world.read_folder(None, &[]);
    assert_eq!(world.actions, []);
}

#[test]
fn kill_ends_a_pending_job() {
    let mut world = World::launched();
    world.submitted(Ok(JobId(7)));
    world.jobs(&[job(7, JobState::Pending)]);
    world.kill();
    assert_eq!(world.give_up().state, TaskState::Killed);
}

#[test]
fn kill_waits_for_the_end_of_the_submission() {
    let mut world = World::launched();
    world.kill();
    assert_eq!(world.actions, []);
    world.submitted(Ok(JobId(7)));
    assert_eq!(world.give_up().state, TaskState::Killed);
}

#[test]
fn kill_sends_sigterm_and_then_cancels_the_job() {
    let mut world = World::running();
    // An update that is not acknowledged does not delay the kill.
    world.read_folder(Some(claimed_by(7)), &[(1, TaskState::Running)]);
    world.kill();
    assert_eq!(world.actions, [Action::Terminate(JobId(7))]);
    let mut hard = false;
    for _ in 0..10 {
        world.wait(5_000);
        world.kill();
        let actions: Vec<_> = world
            .actions
            .iter()
            .filter(|act| !matches!(act, Action::Report(_)))
            .collect();
        hard = actions == [&Action::Cancel(JobId(7))];
        assert!(
            hard || actions == [&Action::Terminate(JobId(7))],
            "{actions:?}"
        );
    }
    assert!(hard);
    world.acknowledge(TaskState::Running);
    world.read_folder(Some(claimed_by(7)), &[(2, TaskState::Failed)]);
    assert_eq!(world.states(), [TaskState::Killed], "as asked");
}

#[test]
fn limit_of_submitted_jobs_defers_all_but_one_try() {
    let full = || SlurmError::Refused {
        command: "sbatch",
        message: "QOSMaxSubmitJobPerUserLimit; Batch job submission failed".to_owned(),
    };
    let submit = |task: &str| {
        [Action::Submit {
            task: task.to_owned(),
            info: None,
        }]
    };
    let mut world = World::launched();
    world.submitted(Err(full()));
    for name in ["r-1.c.1", "r-1.b.1"] {
        let task_id = TaskId::new(name);
        world
            .attempts
            .launch(TaskInfo { task_id, ..info() }, &mut Vec::new());
        assert!(world.attempts.must_wait(name));
        world.attempts.written(name);
    }
    for _ in 0..1_000 {
        world.submitted(Err(full()));
        world.jobs(&[]);
        assert_eq!(world.actions, []);
        world.wait(20_000);
        world.read_folder(None, &[]);
        assert_eq!(world.actions, submit(NAME));
    }
    world.submitted(Ok(JobId(7)));
    assert_eq!(world.actions, submit("r-1.c.1"));
}

#[test]
fn time_limit_is_a_timeout_only_without_a_new_checkpoint() {
    for (has_saved, reason) in [
        (false, Some(StatusReason::MaxCompletionTimeReached)),
        (true, None),
    ] {
        let mut world = World::running();
        world.attempts.all.get_mut(NAME).unwrap().has_saved = has_saved;
        world.read_folder(Some(claimed_by(7)), &[(1, TaskState::Killed)]);
        world.jobs(&[job(7, JobState::Timeout)]);
        assert_eq!(world.reported()[0].reason, reason);
    }
}

#[test]
fn job_that_starts_before_the_claim_is_terminated() {
    let mut world = World::launched();
    world.submitted(Ok(JobId(7)));
    world.kill();
    assert_eq!(world.actions, [Action::Claim(NAME.to_owned())]);
    world.actions.clear();
    world.attempts.claimed(NAME, claimed_by(7));
    world.decide();
    assert_eq!(world.actions, [Action::Terminate(JobId(7))]);
}

#[test]
fn new_session_adopts_running_and_submits_written_attempts() {
    let mut world = World::new();
    world.read_folder(Some(claimed_by(7)), &[]);
    world.jobs(&[job(7, JobState::Running)]);
    world.actions.clear();
    world
        .attempts
        .reconcile(&[NAME.to_owned()], &mut world.actions);
    let reported = world.reported();
    assert_eq!(
        (&reported[0].state, &reported[0].uuid),
        (&TaskState::Running, &None)
    );
    assert_eq!(reported[0].agent_id, Some(AgentId::new("n1")));

    let mut world = World::new();
    world.read_folder(None, &[]);
    world.jobs(&[]);
    world.wait(6_000);
    world.read_folder(None, &[]);
    assert_eq!(world.actions, [], "it may not be needed any more");
    world
        .attempts
        .reconcile(&[NAME.to_owned()], &mut world.actions);
    world.read_folder(None, &[]);
    assert!(matches!(
        &world.actions[..],
        [Action::Submit { info: None, .. }]
    ));
}

#[test]
fn unknown_attempt_is_claimed_and_reported_as_dropped() {
    let mut world = World::new();
    world
        .attempts
        .reconcile(&[NAME.to_owned()], &mut world.actions);
    assert_eq!(world.actions, [Action::ClaimAbsent(NAME.to_owned())]);
    world.actions.clear();
    world.attempts.absent_claimed(NAME, &mut world.actions);
    assert_eq!(world.states(), [TaskState::Dropped]);
    world.actions.clear();
    world.attempts.reconcile(&[], &mut world.actions);
    assert_eq!(world.states(), []);
    world
        .attempts
        .reconcile(&[NAME.to_owned()], &mut world.actions);
    assert_eq!(
        world.states(),
        [TaskState::Dropped],
        "as often as it is asked"
    );
    // The claim stays for a while, to stop a deposed coordinator.
    world.jobs(&[]);
    world.wait(599_000);
    world.jobs(&[]);
    assert_eq!(world.actions, []);
    world.wait(1_000);
    world.jobs(&[]);
    assert_eq!(world.actions, [Action::Remove(NAME.to_owned())]);
}

#[test]
fn folder_removed_during_a_reading_stays_removed() {
    let mut world = World::running();
    let known = world.attempts.known_updates();
    world.attempts.folder_removed(NAME);
    let contents = [(NAME.to_owned(), FolderContent::default())].into();
    world
        .attempts
        .folders_read(contents, &known, world.now, &mut world.actions);
    assert!(world.attempts.is_empty());
}

#[test]
fn resources_count_until_the_end_is_acknowledged() {
    let mut world = World::launched();
    let holds = Amounts {
        cpus: 1,
        mem_mib: 164,
        gpus: 0,
    };
    let expected = BTreeMap::from([("n1".to_owned(), holds)]);
    assert_eq!(world.attempts.planned(), expected);
    world.submitted(Ok(JobId(7)));
    world.jobs(&[job(7, JobState::Pending)]);
    assert_eq!(world.attempts.planned(), expected);
    world.read_folder(Some(claimed_by(7)), &[(1, TaskState::Finished)]);
    world.acknowledge(TaskState::Finished);
    assert_eq!(world.attempts.planned(), BTreeMap::new());
}

#[test]
fn failed_write_is_retried_later() {
    let mut world = World::launched();
    world.submitted(Ok(JobId(7)));
    world.kill();
    assert_eq!(world.actions, [Action::Claim(NAME.to_owned())]);
    world.attempts.write_failed(NAME, world.now);
    world.kill();
    assert_eq!(world.actions, []);
    world.wait(5_000);
    world.kill();
    assert_eq!(world.actions, [Action::Claim(NAME.to_owned())]);
}
