//! One attempt as a Slurm job, without an agent. The results are in the task folder.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, ExitStatus, Stdio};

use meson_mesos::types::{Data, TaskInfo, TaskState, TaskStatus};
use meson_protocol::folder::{Claim, TaskFolder};
use meson_protocol::task::{ExecutorMessage, TaskPayload, TaskResult};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::support::{eventually, pid_in, shell};

struct Job {
    root: tempfile::TempDir,
    folder: TaskFolder,
}

impl Job {
    fn of(payload: &TaskPayload) -> Self {
        let root = tempfile::tempdir().unwrap();
        let folder = TaskFolder::new(root.path().join("task"));
        folder.create().unwrap();
        let info = TaskInfo {
            task_id: meson_mesos::types::TaskId::new(payload.spec.task.to_string()),
            data: Some(Data::from(payload.encode().unwrap())),
            ..TaskInfo::default()
        };
        folder
            .put_task(&serde_json::to_vec(&info).unwrap())
            .unwrap();
        Self { root, folder }
    }

    fn start(&self, number: u32, more: &[&str]) -> Child {
        crate::support::executor(&["PATH", "HOME", "USER"])
            .arg("--task-folder")
            .arg(self.folder.path())
            .args(more)
            .env("SLURM_JOB_ID", number.to_string())
            .env("SLURMD_NODENAME", "n1")
            .stdin(Stdio::null())
            .spawn()
            .unwrap()
    }

    fn run(&self, number: u32) -> ExitStatus {
        self.start(number, &[]).wait().unwrap()
    }

    /// Waits for the pid that the step writes to a file beside the task folder.
    async fn pid(&self) -> i32 {
        pid_in(&self.root.path().join("pid")).await
    }

    fn updates(&self) -> Vec<TaskStatus> {
        let numbers = self.folder.message_numbers().unwrap();
        numbers
            .into_iter()
            .map(|number| {
                let text = self.folder.read_message(number).unwrap().unwrap();
                serde_json::from_slice(&text).unwrap()
            })
            .collect()
    }

    fn states(&self) -> Vec<TaskState> {
        self.updates()
            .into_iter()
            .map(|status| status.state)
            .collect()
    }

    async fn wait_until_running(&self) {
        eventually("the state TASK_RUNNING", || {
            self.states().contains(&TaskState::Running).then_some(())
        })
        .await;
    }

    fn result(&self) -> TaskResult {
        let last = self.updates().pop().unwrap();
        TaskResult::decode(&last.data.unwrap()).unwrap()
    }

    /// Returns the files beside the task folder, and the task folder itself.
    fn files(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.root.path()).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }
}

#[tokio::test]
async fn the_task_folder_contains_all_updates_and_progress() {
    let mut payload = shell(
        "r-1.score.1",
        "echo '50 half' >> $MESON_PROGRESS; sleep 1.5; echo rmse=0.9 >> $MESON_OUTPUT; echo host=\\\"$SLURMD_NODENAME\\\" >> $MESON_OUTPUT",
    );
    payload.spec.outputs = vec!["rmse".to_owned(), "host".to_owned()];
    let job = Job::of(&payload);
    assert!(job.run(7).success());
    assert_eq!(
        job.states(),
        [TaskState::Starting, TaskState::Running, TaskState::Finished]
    );
    let uuids: std::collections::BTreeSet<_> = job
        .updates()
        .into_iter()
        .map(|status| status.uuid)
        .collect();
    assert_eq!(uuids.len(), 3, "each update has its own id");
    assert_eq!(
        job.result().outputs,
        BTreeMap::from([
            ("rmse".to_owned(), json!(0.9)),
            ("host".to_owned(), json!("n1"))
        ])
    );
    let progress = job.folder.progress().unwrap().unwrap();
    assert!(matches!(
        ExecutorMessage::decode(&progress),
        Ok(ExecutorMessage::Progress { percent: 50, .. })
    ));
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    assert!(
        matches!(job.folder.claimed().unwrap(), Some(Claim::Job { job, host, .. }) if job == "7" && host == hostname.trim())
    );
}

#[tokio::test]
async fn an_attempt_runs_once_if_several_jobs_start() {
    let job = Job::of(&shell("r-1.once.1", "echo run >> ../../../../../runs"));
    let mut jobs: Vec<Child> = (1..=4).map(|number| job.start(number, &[])).collect();
    for child in &mut jobs {
        assert!(child.wait().unwrap().success());
    }
    assert!(job.run(5).success());
    let runs = std::fs::read_to_string(job.root.path().join("runs")).unwrap();
    assert_eq!(runs.lines().count(), 1, "{runs}");
    assert_eq!(job.updates().len(), 3);
}

#[tokio::test]
async fn a_cancelled_or_deleted_attempt_does_not_run() {
    let job = Job::of(&shell("r-1.void.1", "echo run >> ../../../../../runs"));
    job.folder.claim(&Claim::Void).unwrap();
    assert!(job.run(1).success());
    assert!(job.updates().is_empty());
    job.folder.remove().unwrap();
    assert!(job.run(2).success());
    assert_eq!(job.files(), Vec::<PathBuf>::new());
}

#[tokio::test]
async fn a_failed_attempt_fails_the_job() {
    let job = Job::of(&shell("r-1.bad.1", "echo it hurts >&2; exit 3"));
    assert_eq!(job.run(1).code(), Some(1));
    assert_eq!(job.states().pop(), Some(TaskState::Failed));
    assert!(job.result().failure.unwrap().message.contains("it hurts"));
}

#[tokio::test]
async fn sigterm_kills_all_processes_of_the_attempt() {
    let job = Job::of(&shell(
        "r-1.long.1",
        "sleep 76543 & echo $! > ../../../../../pid; wait",
    ));
    let mut child = job.start(1, &[]);
    let pid = job.pid().await;
    job.wait_until_running().await;
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(
        job.states(),
        [
            TaskState::Starting,
            TaskState::Running,
            TaskState::Killing,
            TaskState::Killed
        ]
    );
    assert!(
        kill(Pid::from_raw(pid), None).is_err(),
        "the process was killed"
    );
}

#[tokio::test]
async fn deleting_the_task_folder_kills_the_attempt() {
    let job = Job::of(&shell(
        "r-1.forgotten.1",
        "echo $$ > ../../../../../pid; exec sleep 76542",
    ));
    let mut child = job.start(1, &[]);
    let pid = job.pid().await;
    job.wait_until_running().await;
    job.folder.remove().unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert!(
        kill(Pid::from_raw(pid), None).is_err(),
        "the process was killed"
    );
    assert!(
        !job.folder.path().exists(),
        "the folder is not created again"
    );
}

#[tokio::test]
async fn the_scratch_folder_is_empty_at_the_end() {
    let job = Job::of(&shell("r-1.a.1", "echo here > file"));
    let scratch = job.root.path().join("scratch");
    let mut child = job.start(1, &["--scratch", &scratch.display().to_string()]);
    assert!(child.wait().unwrap().success());
    assert_eq!(std::fs::read_dir(&scratch).unwrap().count(), 0);
    assert!(!job.folder.work().exists());
}
