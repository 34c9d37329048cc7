//! A session with Slurm: carries out the decisions about attempts, and reports the results back to them. It runs only while
//! its stream of events is polled, and ends when the stream is dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use meson_backoff::Backoff;
use meson_core::clock::SharedClock;
use meson_core::ids::TaskId;
use meson_core::units::Timestamp;
use meson_mesos::types::{AgentId, Data, TaskInfo, TaskStatus};
use meson_protocol::folder::Claim;
use meson_protocol::task::SBATCH;
use meson_slurm::{Job, JobId, Node, Partition, Slurm, SlurmError};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::attempts::{Action, Attempts, OWN_UPDATE};
use super::files::Operation;
use super::nodes::{Inventory, Nodes};
use super::queue::Queue;
use super::spool::{FolderContent, Spool};
use super::{SlurmPool, job};
use crate::manager::{Command, Event, LaunchTask, Remarks, SessionEnd, TaskReport};
use crate::mesos::{OWNER_LABEL, resources, status};

/// A label of a task for each node on which launches fail.
const EXCLUDED_LABEL: &str = "meson.excluded";
/// How often folders are read while there are attempts. The end of a step is noticed this late.
const READ_EVERY: Duration = Duration::from_millis(250);
/// How often folders are read otherwise, only to notice a newer session.
const READ_IDLE: Duration = Duration::from_secs(2);
/// After a change, Slurm is asked after this fraction of the usual time.
const POLL_SOONER: u32 = 4;
/// Without a change, the pause doubles up to this multiple of the usual time. Results arrive through the folders.
const POLL_LATER: u32 = 20;
/// The nodes are read at most once in this multiple of the usual time, and only while steps wait.
const POLL_NODES: u32 = 40;
/// The pause between two readings of the folders is at least this time for each folder.
const READ_EACH: Duration = Duration::from_millis(2);
/// The session ends if a reading takes this time, and ten times [`READ_EACH`] for each folder.
const READ_WITHIN: Duration = Duration::from_secs(20);
/// Most submissions at once. Each starts a process and calls the controller.
const SUBMISSIONS_AT_ONCE: usize = 8;

/// The environment of a session.
pub(super) struct SessionContext {
    pub(super) pool: Arc<SlurmPool>,
    /// For nodes and partitions.
    pub(super) slurm: Slurm,
    pub(super) queue: Arc<Queue>,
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
    poll_pause: Backoff,
    next_nodes: Instant,
    /// Whether requests wait in the broker.
    has_demand: bool,
    reading: bool,
    next_read: Instant,
}

/// The result of work in the background. The first value is the task id.
enum Completed {
    Polled {
        asked_at: Timestamp,
        jobs: Option<Result<Vec<Job>, SlurmError>>,
        nodes: Option<Result<(Vec<Node>, Partition), SlurmError>>,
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
    /// The session cannot go on, for this reason.
    Lost(String),
    /// Nothing follows.
    Other,
}

enum SubmissionResult {
    /// There is a newer session, so nothing was submitted.
    Replaced,
    /// The folder could not be written, for this reason.
    NotWritten(String),
    /// The folder is written, and the job must wait.
    Written,
    /// The step is invalid, for this reason.
    Invalid(String),
    Answered(Result<JobId, SlurmError>),
}

impl Driver {
    /// Returns a session that starts with these folders, and the jobs that were requested at `asked_at`, after the folders
    /// were read.
    pub(super) fn new(
        context: SessionContext,
        nodes: Nodes,
        contents: BTreeMap<String, FolderContent>,
        jobs: Vec<Job>,
        asked_at: Timestamp,
        commands: mpsc::Receiver<Command>,
    ) -> Self {
        let pool = &context.pool;
        let now = Instant::now();
        let mut driver = Self {
            attempts: Attempts::new(pool.executor_mib),
            nodes,
            commands,
            work: JoinSet::new(),
            queue: VecDeque::new(),
            submitting: 0,
            ready: VecDeque::new(),
            end: None,
            polling: false,
            polled_at: now,
            next_poll: now,
            poll_pause: Backoff::new(pool.poll, pool.poll * POLL_LATER),
            next_nodes: now,
            has_demand: false,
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

    pub(super) async fn next(&mut self) -> Result<Event, SessionEnd> {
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
            self.attempts.report_waits(&mut actions);
            self.carry_out(actions);
            let capacity = self.nodes.report(&self.attempts.planned());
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
        !self.attempts.is_empty() || self.has_demand
    }

    /// Asks Slurm earlier than usual, because something has changed.
    fn poll_sooner(&mut self) {
        self.poll_pause.reset();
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
            let (queue, pool) = (Arc::clone(&context.queue), Arc::clone(&context.pool));
            let (spool, session) = (Arc::clone(&context.spool), context.session.clone());
            let must_wait = info.is_some() && self.attempts.must_wait(&task);
            let inventory = (!must_wait).then(|| Arc::clone(&self.nodes.inventory));
            self.work.spawn(async move {
                let result = submit(&queue, &pool, inventory, spool, session, &task, info).await;
                Completed::Submitted(task, result)
            });
        }
    }

    fn start_poll(&mut self, now: Instant) {
        self.polling = true;
        self.polled_at = now;
        let (slurm, pool) = (self.context.slurm.clone(), Arc::clone(&self.context.pool));
        self.next_poll = now + self.poll_pause.next_delay();
        let jobs = !self.attempts.is_empty();
        let nodes = self.next_nodes <= now && (self.has_demand || self.attempts.any_waits());
        if nodes {
            self.next_nodes = now + pool.poll * POLL_NODES;
        }
        let (asked_at, queue) = (self.context.clock.now(), Arc::clone(&self.context.queue));
        self.work.spawn(async move {
            let jobs = if jobs { Some(queue.jobs().await) } else { None };
            let nodes = if nodes {
                Some(tokio::try_join!(
                    slurm.nodes(pool.reservation.as_deref()),
                    slurm.partition(&pool.partition)
                ))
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
            READ_EVERY.max(READ_EACH * self.attempts.len() as u32)
        };
        self.next_read = now + pause;
        let began = self.context.clock.now();
        let known = self.attempts.known_updates();
        let spool = Arc::clone(&self.context.spool);
        let session = self.context.session.clone();
        let limit = READ_WITHIN + 10 * READ_EACH * self.attempts.len() as u32;
        let reading = tokio::task::spawn_blocking(move || {
            let newest = spool.is_newest(&session);
            let contents = newest.and_then(|newest| Ok((newest, spool.read(&known)?)));
            Completed::Read {
                began,
                known,
                contents,
            }
        });
        self.work.spawn(async move {
            match timeout(limit, reading).await {
                Ok(read) => read.unwrap_or_else(|error| Completed::Lost(error.to_string())),
                Err(_) => Completed::Lost("the shared folder `spool` does not answer".to_owned()),
            }
        });
    }

    fn command(&mut self, command: Command, actions: &mut Vec<Action>) {
        match command {
            Command::Launch(launch) => {
                self.nodes.launched(&launch.on.agent);
                self.next_read = self.next_read.min(Instant::now() + READ_EVERY);
                for task in launch.tasks {
                    let info = task_info(task, &launch.on.agent);
                    self.attempts.launch(info, actions);
                }
            }
            // Capacity of nodes is not exclusive.
            Command::Release(_) => {}
            Command::Demand(demand) => self.has_demand = demand.waiting,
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
            Completed::Lost(reason) => self.end = Some(SessionEnd::Lost(reason)),
            Completed::Read {
                began,
                known,
                contents,
            } => {
                self.reading = false;
                match contents {
                    Ok((true, contents)) => {
                        let has_news = contents
                            .iter()
                            .any(|(name, it)| !it.updates.is_empty() || !known.contains_key(name));
                        self.attempts.folders_read(contents, &known, began, actions);
                        if has_news {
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
                    SubmissionResult::Written => self.attempts.written(&task),
                    SubmissionResult::Invalid(reason) => self.attempts.invalid(&task, reason),
                    SubmissionResult::Answered(result) => {
                        match &result {
                            Ok(job) => tracing::info!(task, %job, "job submitted"),
                            Err(error) if error.is_not_now() => {
                                tracing::debug!(task, %error, "job deferred")
                            }
                            Err(error) => tracing::warn!(task, %error, "cannot submit a job"),
                        }
                        if !result.as_ref().is_err_and(SlurmError::is_not_now) {
                            self.poll_sooner();
                        }
                        self.attempts.submitted(&task, result, now);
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
        nodes: Option<Result<(Vec<Node>, Partition), SlurmError>>,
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
        if let Some((nodes, partition)) = nodes {
            self.nodes.update(nodes, partition.max_minutes);
            self.context.remarks.set(self.nodes.remarks());
        }
    }

    fn carry_out(&mut self, actions: Vec<Action>) {
        let (mut terminate, mut gangs, mut cancel) = (Vec::new(), Vec::new(), Vec::new());
        for action in actions {
            let spool = Arc::clone(&self.context.spool);
            match action {
                Action::Report(status) => self.report(&status, None),
                Action::Queued(status, report) => self.report(&status, Some(report)),
                Action::Located(task, host) => self
                    .ready
                    .extend(task.parse().map(|task| Event::Located { task, host })),
                Action::StopGang(job) => gangs.push(job),
                Action::Message(message) => self.ready.push_back(Event::Message(message.into())),
                Action::Submit { task, info } => self.queue.push_back((task, info)),
                Action::Terminate(job) => terminate.push(job),
                Action::Cancel(job) => cancel.push(job),
                Action::Claim(task) => {
                    self.work.spawn_blocking(move || {
                        let claim = spool.void(&task, false);
                        Completed::Claimed(task, claim)
                    });
                }
                Action::ClaimAbsent(task) => {
                    self.work.spawn_blocking(move || {
                        let claim = spool.void(&task, true);
                        Completed::AbsentClaimed(task, claim)
                    });
                }
                Action::WriteUpdate(task, status) => {
                    let status = self.with_uuid(*status);
                    self.work.spawn_blocking(move || {
                        let text = serde_json::to_string(&status).map_err(std::io::Error::from);
                        let written = text.and_then(|it| {
                            spool.perform(&task, Operation::WriteUpdate(OWN_UPDATE, it))
                        });
                        Completed::UpdateWritten(task, written.map(|_| Box::new(status)))
                    });
                }
                Action::DeleteUpdate(task, number) => {
                    self.tidy_up(move || {
                        spool
                            .perform(&task, Operation::DeleteUpdate(number))
                            .map(drop)
                    });
                }
                Action::Close(task) => {
                    self.tidy_up(move || spool.perform(&task, Operation::Close).map(drop))
                }
                Action::Remove(task) => {
                    self.work.spawn_blocking(move || {
                        let removed = spool.perform(&task, Operation::Remove).map(drop);
                        Completed::Removed(task, removed)
                    });
                }
            }
        }
        gangs.dedup();
        cancel.dedup();
        self.end_jobs(terminate, gangs, cancel);
    }

    fn report(&mut self, update: &TaskStatus, report: Option<TaskReport>) {
        if let Ok(task) = update.task_id.as_str().parse::<TaskId>() {
            let mut update = status::update(task, update);
            if let Some(node) = self.attempts.node_of(&update.task.to_string()) {
                let task = update.task.clone();
                self.ready.push_back(Event::OnNode { task, node });
            }
            update.report = report.unwrap_or(update.report);
            self.ready.push_back(Event::Update(update));
        }
    }

    fn end_jobs(&mut self, terminate: Vec<JobId>, gangs: Vec<JobId>, cancel: Vec<JobId>) {
        if terminate.is_empty() && gangs.is_empty() && cancel.is_empty() {
            return;
        }
        tracing::info!(?terminate, ?gangs, ?cancel, "ending jobs");
        let queue = Arc::clone(&self.context.queue);
        self.work.spawn(async move {
            if let Err(error) = queue.end([terminate, gangs, cancel]).await {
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
    let excluded = task.excluded.iter().map(|it| (EXCLUDED_LABEL, it.as_str()));
    let labels = [(OWNER_LABEL, task.owner.as_str())]
        .into_iter()
        .chain(excluded);
    TaskInfo {
        name: task.task.step.clone(),
        task_id: meson_mesos::types::TaskId::new(task.task.to_string()),
        agent_id: AgentId::new(node),
        resources: resources::scalars(&task.resources).collect(),
        labels: Some(labels.collect()),
        data: Some(Data(task.payload)),
        ..TaskInfo::default()
    }
}

fn broken_nodes(info: &TaskInfo) -> Vec<String> {
    let labels = info.labels.iter().flat_map(|it| &it.labels);
    let excluded = labels.filter(|it| it.key == EXCLUDED_LABEL);
    excluded.filter_map(|it| it.value.clone()).collect()
}

/// Writes the folder of an attempt, and submits its job if there is an `inventory`.
async fn submit(
    queue: &Queue,
    pool: &SlurmPool,
    inventory: Option<Arc<Inventory>>,
    spool: Arc<Spool>,
    session: String,
    task: &str,
    info: Option<Box<TaskInfo>>,
) -> SubmissionResult {
    let name = task.to_owned();
    let prepared = tokio::task::spawn_blocking(move || -> std::io::Result<_> {
        if !spool.is_newest(&session)? {
            return Ok(None);
        }
        let info = match info {
            Some(info) => spool.create(&info).map(|()| info),
            // It was submitted before, so the folder has the description.
            None => spool.task(&name).map(Box::new),
        }?;
        let user = spool.user(&name)?;
        Ok(Some((info, spool.folder(&name, user), user.cloned())))
    });
    let (info, path, user) = match prepared.await {
        Ok(Ok(Some(prepared))) => prepared,
        Ok(Ok(None)) => return SubmissionResult::Replaced,
        Ok(Err(error)) => return SubmissionResult::NotWritten(error.to_string()),
        Err(error) => return SubmissionResult::NotWritten(error.to_string()),
    };
    let mut job = match inventory.map(|it| job::describe(pool, &it, &info, &path)) {
        None => return SubmissionResult::Written,
        Some(Err(reason)) => return SubmissionResult::Invalid(reason),
        Some(Ok(job)) => job,
    };
    let user = user.as_ref();
    let has_options = || job::payload(&info).is_some_and(|it| it.spec.env.contains_key(SBATCH));
    let unfit = job.excluded.len();
    job.excluded.extend(broken_nodes(&info));
    let mut answer = queue.submit(user, &job).await;
    if answer.as_ref().is_err_and(SlurmError::is_lasting_refusal) && job.excluded.len() > unfit {
        // The options of the step may need a broken node.
        job.excluded.truncate(unfit);
        answer = queue.submit(user, &job).await;
    }
    if answer.as_ref().is_err_and(SlurmError::is_lasting_refusal)
        && let Err(of_plain_job) = queue.commands_of(user).test(&job::plain(pool)).await
    {
        answer = answer.map_err(|it| it.beside(&of_plain_job));
    }
    match answer {
        Err(error) if error.is_lasting_refusal() && has_options() => {
            SubmissionResult::Invalid(format!("{error}; check {SBATCH}"))
        }
        answer => SubmissionResult::Answered(answer),
    }
}
