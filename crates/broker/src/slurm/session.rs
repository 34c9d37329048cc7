//! A session with Slurm: carries out the decisions about attempts, and reports the results back to them. It runs only while
//! its stream of events is polled, and ends when the stream is dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use meson_core::clock::SharedClock;
use meson_core::ids::TaskId;
use meson_core::units::Timestamp;
use meson_mesos::types::{AgentId, Data, TaskInfo, TaskStatus};
use meson_protocol::folder::Claim;
use meson_slurm::{Job, JobId, Node, Slurm, SlurmError, Submission};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::SlurmPool;
use super::attempts::{Action, Attempts, OWN_UPDATE};
use super::nodes::{Nodes, amounts};
use super::spool::{FolderContent, Spool};
use crate::manager::{Command, Event, LaunchTask, Remarks, SessionEnd, events};
use crate::mesos::{OWNER_LABEL, resources, status};

/// How often folders are read while there are attempts. The end of a step is noticed this late.
const READ_EVERY: Duration = Duration::from_millis(250);
/// How often folders are read otherwise, only to notice a newer session.
const READ_IDLE: Duration = Duration::from_secs(2);
/// After a change, Slurm is asked after this fraction of the usual time.
const POLL_SOONER: u32 = 4;
/// Most submissions at once. Each starts a process and calls the controller.
const SUBMISSIONS_AT_ONCE: usize = 8;

/// The environment of a session.
pub(super) struct SessionContext {
    pub(super) pool: Arc<SlurmPool>,
    pub(super) slurm: Slurm,
    pub(super) spool: Arc<Spool>,
    pub(super) clock: SharedClock,
    pub(super) remarks: Remarks,
    pub(super) random: StdRng,
    /// The id of the session.
    pub(super) session: String,
}

pub(super) struct Driver {
    context: SessionContext,
    attempts: Attempts,
    nodes: Nodes,
    commands: mpsc::Receiver<Command>,
    /// Work in the background.
    work: JoinSet<Completed>,
    /// Submissions that have not started.
    queue: VecDeque<(String, Option<Box<TaskInfo>>)>,
    submitting: usize,
    /// Events for the broker.
    ready: VecDeque<Event>,
    end: Option<SessionEnd>,
    polling: bool,
    polled_at: Instant,
    next_poll: Instant,
    reading: bool,
    next_read: Instant,
}

/// The result of work in the background. The first value is the task id.
enum Completed {
    Polled {
        asked_at: Timestamp,
        jobs: Option<Result<Vec<Job>, SlurmError>>,
        nodes: Option<Result<Vec<Node>, SlurmError>>,
    },
    Read {
        began: Timestamp,
        known: BTreeMap<String, BTreeSet<u64>>,
        /// Whether this is still the newest session, and all folders.
        contents: std::io::Result<(bool, BTreeMap<String, FolderContent>)>,
    },
    Submitted(String, SubmissionResult),
    Claimed(String, std::io::Result<Claim>),
    AbsentClaimed(String, std::io::Result<Claim>),
    UpdateWritten(String, std::io::Result<Box<TaskStatus>>),
    Removed(String, std::io::Result<()>),
    /// Nothing follows.
    Other,
}

enum SubmissionResult {
    /// There is a newer session, so nothing was submitted.
    Replaced,
    /// The folder could not be written, for this reason.
    NotWritten(String),
    Answered(Result<JobId, SlurmError>),
}

impl Driver {
    /// Returns a session that starts with these folders, and the jobs that were requested at `asked_at`, after the folders
    /// were read.
    pub(super) fn new(
        context: SessionContext,
        contents: BTreeMap<String, FolderContent>,
        jobs: Vec<Job>,
        asked_at: Timestamp,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        let pool = &context.pool;
        let role = &pool.settings.role;
        let now = Instant::now();
        let mut driver = Self {
            attempts: Attempts::new(pool.executor_mib),
            nodes: Nodes::new(role, &pool.partition, &pool.region, pool.executor_mib),
            commands,
            work: JoinSet::new(),
            queue: VecDeque::new(),
            submitting: 0,
            ready: VecDeque::new(),
            end: None,
            polling: false,
            polled_at: now,
            next_poll: now,
            reading: false,
            next_read: now,
            context,
        };
        let mut actions = Vec::new();
        let attempts = &mut driver.attempts;
        attempts.folders_read(contents, &BTreeMap::new(), asked_at, &mut actions);
        attempts.jobs_listed(jobs, asked_at, &mut actions);
        attempts.decide(asked_at, &mut actions);
        driver.carry_out(actions);
        driver
    }

    pub(super) fn into_events(self) -> BoxStream<'static, Result<Event, SessionEnd>> {
        events(self, |driver| Box::pin(driver.next()))
    }

    async fn next(&mut self) -> Result<Event, SessionEnd> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(event);
            }
            if let Some(end) = self.end.take() {
                self.context.remarks.set(vec![format!("Slurm: {end}")]);
                return Err(end);
            }
            self.start_due_work();
            let wake = self.wake_at();
            let mut actions = Vec::new();
            tokio::select! {
                command = self.commands.recv() => match command {
                    Some(command) => self.command(command, &mut actions),
                    None => self.end = Some(SessionEnd::Lost("the broker gave the session up".to_owned())),
                },
                Some(completed) = self.work.join_next() => match completed {
                    Ok(completed) => self.completed(completed, &mut actions),
                    Err(error) => self.end = Some(SessionEnd::Lost(error.to_string())),
                },
                () = sleep_until(wake) => continue,
            }
            self.attempts.decide(self.context.clock.now(), &mut actions);
            self.carry_out(actions);
            let now = self.context.clock.now();
            let capacity = self.nodes.report(&self.attempts.pending(), now);
            self.ready.extend(capacity);
        }
    }

    fn wake_at(&self) -> Instant {
        let later = Instant::now() + READ_IDLE;
        let poll = if self.polling || !self.needs_poll() {
            later
        } else {
            self.next_poll
        };
        let read = if self.reading { later } else { self.next_read };
        poll.min(read)
    }

    fn needs_poll(&self) -> bool {
        !self.attempts.is_empty() || self.nodes.are_wanted()
    }

    /// Asks Slurm earlier than usual, because something has changed.
    fn poll_sooner(&mut self) {
        let sooner = self.polled_at + self.context.pool.poll / POLL_SOONER;
        self.next_poll = self.next_poll.min(sooner.max(Instant::now()));
    }

    fn start_due_work(&mut self) {
        let now = Instant::now();
        if !self.polling && self.needs_poll() && self.next_poll <= now {
            self.start_poll(now);
        }
        if !self.reading && self.next_read <= now {
            self.start_reading(now);
        }
        while self.submitting < SUBMISSIONS_AT_ONCE
            && let Some((task, info)) = self.queue.pop_front()
        {
            self.submitting += 1;
            let context = &self.context;
            let (slurm, pool) = (context.slurm.clone(), Arc::clone(&context.pool));
            let (spool, session) = (Arc::clone(&context.spool), context.session.clone());
            self.work.spawn(async move {
                let result = submit(&slurm, &pool, spool, session, &task, info).await;
                Completed::Submitted(task, result)
            });
        }
    }

    fn start_poll(&mut self, now: Instant) {
        self.polling = true;
        self.polled_at = now;
        self.next_poll = now + self.context.pool.poll;
        let slurm = self.context.slurm.clone();
        let user = self.context.pool.user.clone();
        let reservation = self.context.pool.reservation.clone();
        let (jobs, nodes) = (!self.attempts.is_empty(), self.nodes.are_wanted());
        let asked_at = self.context.clock.now();
        self.work.spawn(async move {
            // Jobs first: the resources of a job that starts in between are counted twice, and not forgotten.
            let jobs = if jobs {
                Some(slurm.jobs(&user).await)
            } else {
                None
            };
            let nodes = if nodes {
                Some(slurm.nodes(reservation.as_deref()).await)
            } else {
                None
            };
            Completed::Polled {
                asked_at,
                jobs,
                nodes,
            }
        });
    }

    fn start_reading(&mut self, now: Instant) {
        self.reading = true;
        let pause = if self.attempts.is_empty() {
            READ_IDLE
        } else {
            READ_EVERY
        };
        self.next_read = now + pause;
        let began = self.context.clock.now();
        let known = self.attempts.known_updates();
        let spool = Arc::clone(&self.context.spool);
        let session = self.context.session.clone();
        self.work.spawn_blocking(move || {
            let newest = spool.is_newest(&session);
            let contents = newest.and_then(|newest| Ok((newest, spool.read(&known)?)));
            Completed::Read {
                began,
                known,
                contents,
            }
        });
    }

    fn command(&mut self, command: Command, actions: &mut Vec<Action>) {
        match command {
            Command::Launch(launch) => {
                self.nodes.launched(&launch.on.agent);
                for task in launch.tasks {
                    let info = task_info(task, &launch.on.agent);
                    self.attempts.launch(info, actions);
                }
            }
            // Capacity of nodes is not exclusive.
            Command::Release(_) => {}
            Command::Demand(demand) => {
                let now = self.context.clock.now();
                self.nodes.set_wanted(demand.waiting, now);
                if demand.grown {
                    self.poll_sooner();
                }
            }
            Command::Kill { task, .. } => {
                let name = task.to_string();
                if !self.attempts.kill(&name, self.context.clock.now()) {
                    self.attempts.reconcile(&[name], actions);
                }
            }
            Command::Acknowledge { task, uuid, .. } => {
                let uuid = Data(uuid.into());
                self.attempts.acknowledge(&task.to_string(), &uuid, actions);
                self.poll_sooner();
            }
            Command::Reconcile(tasks) => {
                let names = tasks.iter().map(|(task, _)| task.to_string());
                self.attempts.reconcile(&names.collect::<Vec<_>>(), actions);
            }
        }
    }

    fn completed(&mut self, completed: Completed, actions: &mut Vec<Action>) {
        let now = self.context.clock.now();
        match completed {
            Completed::Polled {
                asked_at,
                jobs,
                nodes,
            } => self.polled(asked_at, jobs, nodes, actions),
            Completed::Read {
                began,
                known,
                contents,
            } => {
                self.reading = false;
                match contents {
                    Ok((true, contents)) => {
                        let was_empty = self.attempts.is_empty();
                        self.attempts.folders_read(contents, &known, began, actions);
                        if was_empty && !self.attempts.is_empty() {
                            self.poll_sooner();
                        }
                    }
                    Ok((false, _)) => self.end = Some(SessionEnd::Replaced),
                    Err(error) => {
                        let reason = format!("cannot read the shared folder: {error}");
                        self.end = Some(SessionEnd::Lost(reason));
                    }
                }
            }
            Completed::Submitted(task, result) => {
                self.submitting -= 1;
                match result {
                    SubmissionResult::Replaced => self.end = Some(SessionEnd::Replaced),
                    SubmissionResult::NotWritten(reason) => {
                        self.attempts.not_written(&task, &reason, actions);
                    }
                    SubmissionResult::Answered(result) => {
                        match &result {
                            Ok(job) => tracing::info!(task, %job, "job submitted"),
                            Err(error) => tracing::warn!(task, %error, "cannot submit a job"),
                        }
                        self.attempts.submitted(&task, result, now);
                        self.poll_sooner();
                    }
                }
            }
            Completed::Claimed(task, Ok(claim)) => self.attempts.claimed(&task, claim),
            Completed::AbsentClaimed(task, Ok(Claim::Void)) => {
                self.attempts.absent_claimed(&task, actions);
            }
            // A job has claimed the attempt in the meantime. The next reading finds it.
            Completed::AbsentClaimed(_, Ok(Claim::Job { .. })) => {}
            Completed::UpdateWritten(task, Ok(status)) => {
                self.attempts.update_written(&task, *status);
            }
            Completed::Removed(task, Ok(())) => self.attempts.folder_removed(&task),
            Completed::Claimed(task, Err(error))
            | Completed::AbsentClaimed(task, Err(error))
            | Completed::UpdateWritten(task, Err(error))
            | Completed::Removed(task, Err(error)) => {
                tracing::warn!(task, %error, "cannot write to an attempt's folder");
                self.attempts.write_failed(&task, now);
            }
            Completed::Other => {}
        }
    }

    fn polled(
        &mut self,
        asked_at: Timestamp,
        jobs: Option<Result<Vec<Job>, SlurmError>>,
        nodes: Option<Result<Vec<Node>, SlurmError>>,
        actions: &mut Vec<Action>,
    ) {
        self.polling = false;
        let (jobs, nodes) = match (jobs.transpose(), nodes.transpose()) {
            (Ok(jobs), Ok(nodes)) => (jobs, nodes),
            // Without the controller, no job can be submitted, so the session is of no use.
            (Err(error), _) | (_, Err(error)) => {
                self.end = Some(SessionEnd::Lost(error.to_string()));
                return;
            }
        };
        if let Some(jobs) = jobs {
            self.attempts.jobs_listed(jobs, asked_at, actions);
        }
        if let Some(nodes) = nodes {
            self.nodes.update(nodes);
            self.context.remarks.set(self.nodes.remarks());
        }
    }

    fn carry_out(&mut self, actions: Vec<Action>) {
        let (mut terminate, mut cancel) = (Vec::new(), Vec::new());
        for action in actions {
            let spool = Arc::clone(&self.context.spool);
            match action {
                Action::Report(status) => self.report(&status),
                Action::Message(message) => self.ready.push_back(Event::Message(message.into())),
                Action::Submit { task, info } => self.queue.push_back((task, info)),
                Action::Terminate(job) => terminate.push(job),
                Action::Cancel(job) => cancel.push(job),
                Action::Claim(task) => {
                    self.work.spawn_blocking(move || {
                        let claim = spool.folder(&task).claim(&Claim::Void);
                        Completed::Claimed(task, claim)
                    });
                }
                Action::ClaimAbsent(task) => {
                    self.work.spawn_blocking(move || {
                        let folder = spool.folder(&task);
                        let claim = folder.create().and_then(|()| folder.claim(&Claim::Void));
                        Completed::AbsentClaimed(task, claim)
                    });
                }
                Action::WriteUpdate(task, status) => {
                    let status = self.with_uuid(*status);
                    self.work.spawn_blocking(move || {
                        let text = serde_json::to_vec(&status).map_err(std::io::Error::from);
                        let folder = spool.folder(&task);
                        let written = text.and_then(|text| folder.write_message(OWN_UPDATE, &text));
                        Completed::UpdateWritten(task, written.map(|()| Box::new(status)))
                    });
                }
                Action::DeleteUpdate(task, number) => {
                    self.tidy_up(move || spool.folder(&task).delete_message(number));
                }
                Action::Close(task) => self.tidy_up(move || spool.folder(&task).close()),
                Action::Remove(task) => {
                    self.work.spawn_blocking(move || {
                        let removed = spool.folder(&task).remove();
                        Completed::Removed(task, removed)
                    });
                }
            }
        }
        self.end_jobs(terminate, true);
        self.end_jobs(cancel, false);
    }

    fn report(&mut self, update: &TaskStatus) {
        if let Ok(task) = update.task_id.as_str().parse::<TaskId>() {
            let update = status::update(task, update);
            self.ready.push_back(Event::Update(update));
        }
    }

    /// Ends jobs, with SIGTERM to their scripts if `gently`.
    fn end_jobs(&mut self, jobs: Vec<JobId>, gently: bool) {
        if jobs.is_empty() {
            return;
        }
        tracing::info!(?jobs, gently, "ending jobs");
        let slurm = self.context.slurm.clone();
        self.work.spawn(async move {
            let ended = if gently {
                slurm.terminate(&jobs).await
            } else {
                slurm.cancel(&jobs).await
            };
            if let Err(error) = ended {
                tracing::warn!(%error, "cannot end jobs; trying again");
            }
            Completed::Other
        });
        self.poll_sooner();
    }

    /// Runs something that may fail: files that are not removed are found again.
    fn tidy_up(&mut self, work: impl FnOnce() -> std::io::Result<()> + Send + 'static) {
        self.work.spawn_blocking(move || {
            if let Err(error) = work() {
                tracing::warn!(%error, "cannot tidy up an attempt's folder");
            }
            Completed::Other
        });
    }

    /// Adds a uuid and the time, as an agent does.
    fn with_uuid(&mut self, mut status: TaskStatus) -> TaskStatus {
        let uuid: [u8; 16] = self.context.random.random();
        status.uuid = Some(uuid[..].into());
        status.timestamp = Some(self.context.clock.now().0 as f64 / 1000.0);
        status
    }
}

/// Describes a task for its executor, in the same format as for a Mesos agent.
fn task_info(task: LaunchTask, node: &str) -> TaskInfo {
    TaskInfo {
        name: task.task.step.clone(),
        task_id: meson_mesos::types::TaskId::new(task.task.to_string()),
        agent_id: AgentId::new(node),
        resources: resources::scalars(&task.resources).collect(),
        labels: Some([(OWNER_LABEL, task.owner.as_str())].into_iter().collect()),
        data: Some(Data(task.payload)),
        ..TaskInfo::default()
    }
}

async fn submit(
    slurm: &Slurm,
    pool: &SlurmPool,
    spool: Arc<Spool>,
    session: String,
    task: &str,
    info: Option<Box<TaskInfo>>,
) -> SubmissionResult {
    let folder = spool.folder(task);
    let (path, name) = (folder.path().to_owned(), task.to_owned());
    let prepared = tokio::task::spawn_blocking(move || -> std::io::Result<_> {
        if !spool.is_newest(&session)? {
            return Ok(None);
        }
        let info = match info {
            Some(info) => spool.create(&info).map(|()| info),
            // It was submitted before, so the folder has the description.
            None => match folder.task()? {
                Some(text) => Ok(serde_json::from_slice(&text)?),
                None => Err(std::io::Error::other("the description of the task is gone")),
            },
        }?;
        Ok(Some((info, spool.user(&name)?)))
    });
    let (info, user): (Box<TaskInfo>, _) = match prepared.await {
        Ok(Ok(Some(prepared))) => prepared,
        Ok(Ok(None)) => return SubmissionResult::Replaced,
        Ok(Err(error)) => return SubmissionResult::NotWritten(error.to_string()),
        Err(error) => return SubmissionResult::NotWritten(error.to_string()),
    };
    let amounts = amounts(&info, pool.executor_mib);
    let variables = pool.executor_variables.iter();
    let mut command: Vec<_> = variables
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    if !command.is_empty() {
        command.insert(0, "/usr/bin/env".to_owned());
    }
    command.extend([
        pool.executor.clone(),
        "--task-folder".to_owned(),
        path.display().to_string(),
    ]);
    if let Some(scratch) = &pool.scratch {
        command.extend(["--scratch".to_owned(), scratch.display().to_string()]);
    }
    let job = Submission {
        name: task.to_owned(),
        comment: format!("meson {} {}", pool.name, info.name),
        command,
        output: path.join("executor.log"),
        folder: path,
        partition: pool.partition.clone(),
        node: Some(info.agent_id.value.clone()),
        cpus: amounts.cpus,
        mem_mib: amounts.mem_mib,
        gpus: amounts.gpus,
        account: pool.account.clone(),
        qos: pool.qos.clone(),
        reservation: pool.reservation.clone(),
        time_limit_minutes: pool.time_limit_minutes,
        user: user.map(|owner| owner.user),
    };
    SubmissionResult::Answered(slurm.submit(&job).await)
}
