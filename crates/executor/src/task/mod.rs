//! Task workers. One worker runs one attempt, from the creation of its folder to its result.
//!
//! 1. [`prepare`] creates the folder, and downloads the files of the workflow and the `inputs`.
//! 2. `launch` starts its `program` under a `supervisor`: in a `new_process`, with the `warm_runner`, or in a container.
//!    `spark_launch` prepares a Spark application, and `spark` runs it.
//!    Meanwhile, `training` commits its `checkpoints` and reads its metrics. `calls` serves a dynamic function.
//!    The `watchdog` notices if the step hangs. `moments` receives the faults of a chaos test.
//! 3. `collect` reads the outputs, and `results` stores their files. `workdir` keeps or names the other written files.
//!    Without a success, `salvage` stores them. `observing` adds what the step has read.
//!
//! A `check` of outside files needs none of these.
//!
//! The worker sends [`TaskEvent`](crate::attempt::runner::TaskEvent)s. After the last one, `Ended`, none of its processes is
//! left.

mod calls;
mod check;
mod checkpoint_note;
mod checkpoints;
mod collect;
mod exchange;
mod external;
mod file_order;
mod fixed_folder;
mod gathered;
mod handover;
mod inputs;
mod launch;
mod line_endings;
mod moments;
mod new_process;
mod notice;
mod observing;
pub mod outputs;
mod parts;
pub mod prepare;
mod program;
mod project;
mod reason;
mod results;
mod retention;
mod salvage;
mod spark;
mod spark_launch;
mod start_time;
mod supervisor;
mod training;
mod warm_runner;
mod watchdog;
mod workdir;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use meson_core::run::judge::Work;
use meson_core::run::{ResultKey, limits};
use meson_protocol::agent_files::LOGS;
use meson_protocol::moments::Moment;
use meson_protocol::task::{TaskPayload, TaskResult, Usage};
use meson_protocol::token::ClusterSecret;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use self::fixed_folder::FixedFolder;
use self::inputs::Provided;
use self::moments::Moments;
use self::training::{Interruption, Training};
use self::workdir::Workdir;
use crate::attempt::changes::{Changes, WRITTEN};
use crate::attempt::layout::Layout;
use crate::attempt::outcome::Outcome;
use crate::attempt::progress::{ProgressFile, READ_EVERY};
use crate::attempt::reads::{Setting, Watcher};
use crate::attempt::render::LocalArtifacts;
use crate::attempt::runner::{EndCause, EventSender, RunResult, StopSignal};
use crate::client::coordinators::{Clients, Coordinators};
use crate::failure::{MAYBE_OUT_OF_MEMORY, TaskFailure, from_exit};
use crate::process::children::ChildProcesses;
use crate::process::memory::MemoryLimiter;
use crate::runtimes::reuse::Reuse;
use crate::runtimes::reuse::files::{Files, Keeps};
use crate::runtimes::reuse::warm::Home;
use crate::runtimes::spark::shared::SharedFolder;
use crate::settings::Settings;
use crate::setup::gang;
use crate::setup::gpus::Claim;
use crate::setup::secrets::Secrets;
use crate::setup::storage::Storage;
use crate::telemetry::logs::Logs;
use crate::telemetry::logs::batch::Batch;
use crate::telemetry::report::Report;

pub use program::Inherited;
pub use retention::Retention;

/// The state that all workers share.
#[derive(Debug)]
pub struct Context {
    pub settings: Settings,
    pub children: ChildProcesses,
    pub memory: MemoryLimiter,
    pub reuse: Reuse,
    pub inherited: Inherited,
    pub http: Clients,
    pub storage: Storage,
    /// Uploads of logs, which may continue after the end of a task.
    pub log_uploads: TaskTracker,
    pub retention: Retention,
    pub changes: Changes,
    pub watcher: Arc<Watcher>,
    /// The name of this machine, for URLs that users open. Known after the first subscription.
    pub host: OnceLock<String>,
    /// Whether no link leads to the folders of the executor.
    pub has_plain_paths: OnceLock<bool>,
    /// Cancelled when Slurm has announced the end of the job.
    pub ends_soon: CancellationToken,
}

impl Context {
    pub fn host(&self) -> &str {
        self.host.get().map_or("localhost", String::as_str)
    }

    /// Waits until all logs are uploaded, but at most for `limit`. No task may start afterwards.
    pub async fn finish_logs(&self, limit: Duration) {
        self.log_uploads.close();
        if timeout(limit, self.log_uploads.wait()).await.is_err() {
            tracing::warn!("exiting before all logs are uploaded; the sandbox contains them");
        }
    }
}

/// Runs an attempt to its end. If it is short, its logs go into the `batch`.
pub async fn run(
    context: Arc<Context>,
    mut payload: Box<TaskPayload>,
    mut stop: StopSignal,
    events: EventSender,
    batch: Option<Batch>,
) {
    if meson_protocol::check::is_check(&payload.spec) {
        let outcome = Box::pin(check::run(&payload, &mut stop, &events)).await;
        return events.ended(outcome).await;
    }
    let workdir = Workdir::choose(&mut payload.spec, &context.settings);
    if workdir::runs_in_place(&payload.spec) {
        (payload.bundle, payload.spec.given) = (None, None);
    }
    if context.settings.shells.is_some() && !context.settings.is_job {
        // The names of the agents of `mesond dev` are not host names.
        payload.spec.hosts.fill("127.0.0.1".to_owned());
    }
    let gpus = Claim::of(&mut payload.spec, &context.settings).await;
    let sandbox = &context.settings.sandbox;
    let own_layout = Layout::of_task(sandbox, events.task());
    let home = context.reuse.home(&payload, sandbox);
    let shared = SharedFolder::of(&payload, &context.settings);
    let mut fixed = None;
    if home.is_none() && shared.is_none() {
        fixed = Box::pin(FixedFolder::claim(
            &payload.spec,
            context.storage.fixed.clone(),
        ))
        .await;
    }
    let other_root =
        (shared.as_ref().map(SharedFolder::root)).or(fixed.as_ref().map(FixedFolder::root));
    let is_in_sandbox = other_root.is_none();
    let files = match (&home, other_root) {
        (Some(home), _) => Arc::clone(&home.files),
        (None, Some(root)) => Arc::new(Files::new(root, Keeps::Folders)),
        (None, None) => Arc::new(context.retention.folder(&payload, own_layout.root())),
    };
    let logs_folder = sandbox.join(LOGS).join(events.task());
    let outcome = match open(&context, &payload, &logs_folder, events.task(), batch) {
        Err(failure) => Outcome::failed(failure),
        Ok((coordinators, logs)) => {
            let met = if context.settings.is_job && payload.spec.hosts.len() > 1 {
                tokio::select! {
                    met = gang::meet(&coordinators, &context.settings, context.host(), &mut payload.spec) => {
                        met.map_err(Outcome::failed)
                    }
                    _ = stop.requested() => Err(killed(Usage::default())),
                }
            } else {
                Ok(None)
            };
            let mut outcome = match met {
                Ok(_membership) => {
                    let socket = context.settings.moments.as_deref();
                    let moments = Moments::connect(socket.filter(|_| payload.spec.task.rank == 0));
                    let moments = Box::pin(moments).await;
                    let attempt = Attempt {
                        context: &context,
                        payload: &payload,
                        layout: &files.layout,
                        files: &files,
                        home: home.as_deref(),
                        logs: &logs,
                        coordinators: &coordinators,
                        events: &events,
                        gpus: &gpus,
                        workdir: &workdir,
                        moments: &moments,
                        abandoned: &Notify::new(),
                        shared: shared.as_ref(),
                        is_in_sandbox,
                        is_doubtful: &AtomicBool::new(false),
                        has_saved: &AtomicBool::new(false),
                    };
                    let outcome = tokio::select! {
                        outcome = Box::pin(attempt.run(&mut stop)) => outcome,
                        never = logs.upload_soon() => never,
                    };
                    if let Some(shared) = &shared {
                        Box::pin(spark::delete_shared_folder(&attempt, shared.clone())).await;
                    }
                    outcome
                }
                Err(outcome) => outcome,
            };
            if let Outcome::Completed(result) = &outcome
                && let Some(failure) = &result.failure
            {
                // Users also look for the reason in the log.
                let reason = failure.message.lines().next().unwrap_or_default();
                logs.stderr.note(reason);
            }
            let late_log = logs
                .close(&payload, matches!(outcome, Outcome::Killed(_)))
                .await;
            if let Outcome::Completed(result) = &mut outcome {
                result.late_log = late_log;
                result.entered_at = ClusterSecret::entered_at(payload.token.expose());
            }
            outcome
        }
    };
    let succeeded = matches!(&outcome, Outcome::Completed(result) if result.failure.is_none());
    let resources = &payload.spec.resources;
    let stays_warm = home.map(|it| context.reuse.release(it, succeeded, resources, &own_layout));
    drop((gpus, workdir));
    events.ended(outcome).await;
    if let Some(fixed) = fixed {
        fixed.delete().await;
    }
    let retention = &context.retention;
    let is_reused = match stays_warm {
        Some(stays) => stays,
        None if !is_in_sandbox => false,
        None => succeeded && retention.recycle(&payload, &files).await.is_some(),
    };
    if let Some(bytes) = files.project_bytes().filter(|_| !succeeded && !is_reused) {
        retention.limit_failed(own_layout.work(), bytes).await;
    }
    let left = (!is_reused).then_some(own_layout);
    retention
        .task_ended(&payload, left, logs_folder, succeeded)
        .await;
}

/// Creates the logs of an attempt.
fn open(
    context: &Context,
    payload: &TaskPayload,
    logs_folder: &Path,
    task: &str,
    batch: Option<Batch>,
) -> Result<(Coordinators, Logs), TaskFailure> {
    let coordinators = Coordinators::of(&context.http, payload, task)?;
    retention::remove_old(logs_folder).map_err(|error| prepare::no_folder(logs_folder, &error))?;
    let is_one = payload.spec.options.one_log;
    let (settings, uploads) = (&context.settings, &context.log_uploads);
    let logs = Logs::create(logs_folder, settings, &coordinators, uploads, is_one, batch);
    Ok((coordinators, logs))
}

fn failed(failure: TaskFailure, usage: Usage) -> Outcome {
    Outcome::Completed(Box::new(TaskResult {
        failure: Some(failure.into()),
        usage,
        ..TaskResult::default()
    }))
}

fn has_succeeded(result: &Result<RunResult, TaskFailure>) -> bool {
    matches!(result, Ok(RunResult { cause: EndCause::Exited { exit, .. }, .. }) if from_exit(*exit, "").is_none())
}

fn killed(usage: Usage) -> Outcome {
    Outcome::Killed(Box::new(TaskResult {
        usage,
        ..TaskResult::default()
    }))
}

/// An attempt with its folder and logs.
struct Attempt<'a> {
    context: &'a Arc<Context>,
    payload: &'a TaskPayload,
    layout: &'a Layout,
    files: &'a Arc<Files>,
    /// The process of a warm step.
    home: Option<&'a Home>,
    logs: &'a Logs,
    coordinators: &'a Coordinators,
    events: &'a EventSender,
    gpus: &'a Claim,
    workdir: &'a Workdir,
    moments: &'a Moments,
    /// Kills the process, whose attempt has already failed.
    abandoned: &'a Notify,
    /// Contains [`Self::layout`], if Spark's workers must see it.
    shared: Option<&'a SharedFolder>,
    /// False: its folder is a shared or a fixed one, which is deleted at its end.
    is_in_sandbox: bool,
    /// Whether the results may lack files, so that they must not be cached.
    is_doubtful: &'a AtomicBool,
    /// Whether it has requested a checkpoint.
    has_saved: &'a AtomicBool,
}

impl Attempt<'_> {
    /// Returns whether this attempt or an earlier one has a checkpoint.
    fn has_checkpoint(&self) -> bool {
        self.payload.spec.checkpoint.is_some() || self.has_saved.load(Ordering::Relaxed)
    }

    /// Returns whether the next attempt would start with the files of this one.
    fn resumes_from_files(&self) -> bool {
        self.payload.spec.options.resumes && !self.has_checkpoint()
    }

    async fn run(&self, stop: &mut StopSignal) -> Outcome {
        let _transfers = self.report_transfers();
        let preparation = async {
            let secrets = match self.payload.spec.uses_secrets {
                true => Secrets::fetch(self.coordinators).await?,
                false => Secrets::default(),
            };
            let provided = prepare::download(self, &secrets).await;
            let provided = provided.map_err(|mut failure| {
                failure.0.message = secrets.masker().mask(&failure.0.message);
                failure
            })?;
            Ok((provided, secrets))
        };
        let limit = limits::preparation(self.payload.spec.timeout);
        let prepared = tokio::select! {
            prepared = prepare::within(limit.to_std(), preparation) => prepared,
            _ = stop.requested() => return killed(Usage::default()),
        };
        let (provided, secrets) = match prepared {
            Ok(prepared) => prepared,
            Err(failure) => return Outcome::failed(failure),
        };
        for log in [&self.logs.stdout, &self.logs.stderr] {
            log.hide(secrets.masker());
        }
        let setting = observing::setting(self).await;
        let mut outcome = self.run_prepared(&provided, &secrets, &setting, stop).await;
        outcome.result().reads = observing::reads(self, &secrets, setting, Work::Result)
            .await
            .map(Box::new);
        if let Outcome::Completed(result) = &mut outcome
            && self.is_doubtful.load(Ordering::Relaxed)
        {
            result
                .outputs
                .insert(ResultKey::INCOMPLETE.to_owned(), true.into());
        }
        if let Outcome::Completed(result) = &mut outcome
            && let Some(failure) = &mut result.failure
        {
            failure.message = secrets.masker().mask(&failure.message);
        }
        if matches!(outcome, Outcome::Completed(_)) {
            Box::pin(self.workdir.warn_about_other_run(self, &secrets)).await;
        }
        let outcome = self.moments.end(outcome, &self.payload.spec).await;
        if self.workdir.keeps() {
            Box::pin(salvage::store(self, &outcome, &secrets, stop)).await;
        }
        let succeeded = matches!(&outcome, Outcome::Completed(it) if it.failure.is_none());
        self.workdir
            .report(self, &secrets.masker(), succeeded)
            .await;
        outcome
    }

    async fn run_prepared(
        &self,
        provided: &Provided,
        secrets: &Secrets,
        setting: &Setting,
        stop: &mut StopSignal,
    ) -> Outcome {
        let limit = self.payload.spec.timeout.unwrap_or_default();
        let progress = self.report_progress(secrets);
        let (folder, masker) = (self.layout.report(), secrets.masker());
        let mut report = Report::new(folder, masker, self.coordinators.clone());
        for warning in self
            .payload
            .spec
            .notes
            .iter()
            .map(String::as_str)
            .chain(self.gpus.warning)
        {
            self.logs.stderr.note(warning);
        }
        // No note from before the start is the reason of a failure.
        self.logs.stderr.clear_tail();
        let training = Training::new(self, secrets, provided.curves.clone(), setting);
        let (training, mut stop_process) = match training {
            Ok(training) => training,
            Err(failure) => return Outcome::failed(failure),
        };
        let spec = &self.payload.spec;
        let start = || Moment::Start {
            task: spec.task.clone(),
            folder: self.layout.root().display().to_string(),
            work_folder: self.workdir.of_process(self.layout).display().to_string(),
            checkpoint_folder: self.layout.checkpoint().display().to_string(),
            checkpoint: spec.checkpoint.as_ref().map_or(0, |it| it.number),
            is_preemptible: spec.preemptible,
            resumes: spec.options.resumes,
        };
        self.moments.pass(start).await;
        let step = Box::pin(self.run_and_serve(&provided.local, secrets, &mut stop_process));
        let step = self.gpus.measure(step);
        let ((result, gpu), interruption) = tokio::select! {
            served = Box::pin(training.serve(step, stop, |it| has_succeeded(&it.0))) => served,
            never = report.follow(&self.context.changes) => never,
            never = Box::pin(observing::follow(self, setting)) => never,
        };
        drop(progress);
        Box::pin(observing::catch_up(self, setting, true)).await;
        Box::pin(self.workdir.conclude(self, secrets, setting)).await;
        let full_disk = self.workdir.make_room(self).await;
        if !self.files.is_untouched() {
            report.finish().await;
        }
        let RunResult { cause, usage } = match result {
            Ok(result) => result,
            Err(failure) => return Outcome::failed(self.with_line_endings(failure)),
        };
        let start_ms = start_time::read(self, usage.wall_ms);
        let usage = Usage {
            start_ms,
            gpu,
            ..usage
        };
        let lost_metrics = training.failure().await;
        match cause {
            _ if interruption == Some(Interruption::Stopped) => killed(usage),
            _ if let Some(failure) = lost_metrics => failed(failure, usage),
            _ if interruption == Some(Interruption::Warned) => failed(
                TaskFailure::infrastructure(
                    "the step has stopped before the announced end of its Slurm job",
                ),
                usage,
            ),
            _ if interruption == Some(Interruption::Hung) => {
                let limit = self.payload.spec.max_silence.unwrap_or_default();
                failed(TaskFailure::silent(limit), usage)
            }
            // As a success, the task can stay as a worker. The run knows that the trial has not finished.
            _ if interruption == Some(Interruption::Paused) => {
                Outcome::Completed(Box::new(TaskResult {
                    usage,
                    ..TaskResult::default()
                }))
            }
            EndCause::Stopped | EndCause::Exited { .. }
                if let Some(failure) = self.workdir.difference(self) =>
            {
                failed(failure, usage)
            }
            EndCause::Stopped => killed(usage),
            EndCause::Lost(failure) => failed(failure, usage),
            EndCause::OutOfMemory(reason) => failed(TaskFailure::out_of_memory(reason), usage),
            EndCause::TimedOut => {
                let reason = format!("the step ran longer than its timeout of {limit}");
                failed(TaskFailure::timeout(reason), usage)
            }
            EndCause::Exited { .. } if let Some(failure) = full_disk => failed(failure, usage),
            EndCause::Exited {
                exit,
                out_of_memory,
            } => {
                if let Some(failure) = reason::of_exit(self, exit, secrets) {
                    let reported = tokio::select! {
                        biased;
                        reported = calls::report_exception(self, secrets) => reported,
                        _ = stop.requested() => return killed(usage),
                    };
                    if let Err(failure) = reported {
                        return failed(failure, usage);
                    }
                    let failure = self.workdir.explain(self.with_line_endings(failure));
                    return match out_of_memory {
                        Some(reason) => {
                            let message = failure.0.message.replacen(MAYBE_OUT_OF_MEMORY, "", 1);
                            let message = format!("{reason}; {message}");
                            let starved = TaskFailure::out_of_memory(message).0;
                            failed(TaskFailure(starved.because(failure.0.cause())), usage)
                        }
                        None => failed(failure, usage),
                    };
                }
                let collect = async {
                    observing::check_missed(self)?;
                    calls::report_warning(self, secrets).await;
                    training.commit_score().await?;
                    let outputs = collect::outputs(self, secrets).await?;
                    training.check_score(&outputs).await.map(|()| outputs)
                };
                let collected = tokio::select! {
                    collected = collect => collected,
                    () = training.ends_uploads(stop) => return killed(usage),
                };
                match collected {
                    Ok(outputs) => Outcome::Completed(Box::new(TaskResult {
                        outputs,
                        usage,
                        ..TaskResult::default()
                    })),
                    // The command has done its work, so it must not run again.
                    Err(failure) if self.workdir.is_by_ticket() => {
                        failed(TaskFailure::permanent(failure.0.message), usage)
                    }
                    Err(failure) => failed(failure, usage),
                }
            }
        }
    }

    /// Returns `text` with paths relative to the working directory.
    fn with_short_paths(&self, text: &str) -> String {
        let work = self.layout.of_step(&self.payload.spec);
        let work = format!("{}/", work.for_step(&work.work()).display());
        text.replace(&work, "")
    }

    fn with_line_endings(&self, failure: TaskFailure) -> TaskFailure {
        match line_endings::script_from_windows(&self.payload.spec.kind, &self.layout.work()) {
            Some(script) => failure.ending_with(&format!(
                "{script} has the line endings of Windows (CRLF); save it with those of Unix (LF)"
            )),
            None => failure,
        }
    }

    /// Runs the step, and serves its calls if it is a dynamic function. That function exits when its socket is closed.
    async fn run_and_serve(
        &self,
        artifacts: &LocalArtifacts,
        secrets: &Secrets,
        stop: &mut StopSignal,
    ) -> Result<RunResult, TaskFailure> {
        let mut step = std::pin::pin!(launch::run(self, artifacts, secrets, stop));
        let Some(listener) = calls::listen(self)? else {
            return step.await;
        };
        let failure = tokio::select! {
            result = &mut step => return result,
            Err(failure) = Box::pin(calls::serve(self, listener, secrets)) => failure,
        };
        if timeout(calls::EXIT_WITHIN, &mut step).await.is_err() {
            self.abandoned.notify_one();
            let _ = step.await;
        }
        Err(failure)
    }

    /// Reports long downloads and uploads until the handle is dropped.
    fn report_transfers(&self) -> AbortOnDropHandle<()> {
        let (meter, events) = (self.coordinators.meter().clone(), self.events.clone());
        AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                sleep(READ_EVERY).await;
                if let Some(progress) = meter.report() {
                    events.progress(progress);
                }
            }
        }))
    }

    /// Reports the progress of the step until the handle is dropped. The last line may be missing, because the result
    /// follows.
    fn report_progress(&self, secrets: &Secrets) -> AbortOnDropHandle<()> {
        let path = self.layout.progress();
        let mut file = ProgressFile::new(path.clone(), secrets.masker());
        let (context, events) = (self.context.clone(), self.events.clone());
        AbortOnDropHandle::new(tokio::spawn(async move {
            sleep(READ_EVERY).await;
            loop {
                let change = context.changes.next(&path, WRITTEN, 10 * READ_EVERY);
                if let Some(progress) = file.read_newest() {
                    events.step_progress(progress);
                }
                tokio::join!(change, sleep(READ_EVERY));
            }
        }))
    }
}
