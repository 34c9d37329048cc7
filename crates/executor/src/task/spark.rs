//! Runs a Spark application or a Hive query, until the application has ended.
//!
//! 1. On a standalone master, it ends the applications of earlier attempts.
//! 2. It runs `spark-submit` or `spark-sql`.
//! 3. In the deploy mode `cluster`, it follows the driver. If it must stop first, it ends the driver.
//! 4. After a success, it looks for files that were lost.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use futures::FutureExt;
use meson_protocol::task::{Started, Usage};
use tokio::time::{Instant, sleep};

use super::new_process::cold;
use super::program::not_started;
use super::spark_launch::{Launch, SHARE_REMEDY};
use super::supervisor::Supervisor;
use super::{Attempt, exchange};
use crate::attempt::progress::{Progress, READ_EVERY};
use crate::attempt::runner::{EndCause, RunResult, StopSignal};
use crate::failure::{Exit, TaskFailure};
use crate::process::Program;
use crate::runtimes::spark::shared::{RENEW_EVERY, SharedFolder};
use crate::runtimes::spark::standalone::{Answer, Standalone};
use crate::runtimes::spark::{log, progress, written};
use crate::setup::secrets::Secrets;
use crate::setup::storage::{blocking, now};
use crate::telemetry::logs::capture::Log;

/// The end of a log that is searched. One exception can have hundreds of lines.
const SEARCHED_BYTES: usize = 256 << 10;
/// The times of files can be a little earlier than the clock.
const CLOCK_TICK: Duration = Duration::from_millis(20);

struct Application<'a> {
    attempt: &'a Attempt<'a>,
    secrets: &'a Secrets,
    launch: Launch,
}

/// # Errors
/// The application could not be started.
pub(super) async fn run<'a>(
    attempt: &'a Attempt<'a>,
    launch: Launch,
    secrets: &'a Secrets,
    mut supervisor: Supervisor<'_>,
) -> Result<RunResult, TaskFailure> {
    let port = launch.submission.ui_port();
    let url = port.map(|port| progress::page(attempt.context.host(), port));
    attempt.events.started(Started { url }).await;
    let application = Application {
        attempt,
        secrets,
        launch,
    };
    let since = now() - CLOCK_TICK;
    let mut result = application.run(&mut supervisor).await?;
    if exit(&result) == Some(Exit::Code(0))
        && let Err(failure) = application.check_files(since).await
    {
        result.cause = EndCause::Lost(failure);
    }
    Ok(result)
}

/// Returns the reason why the driver has failed.
pub(super) fn reason(attempt: &Attempt<'_>) -> Option<String> {
    let [stdout, stderr] = [&attempt.logs.stdout, &attempt.logs.stderr].map(end_of);
    let found = log::exception(&stdout, &stderr);
    found.or_else(|| log::query_error(&stderr))
}

fn end_of(log: &Log) -> String {
    let start = log
        .watch()
        .borrow()
        .bytes
        .saturating_sub(SEARCHED_BYTES as u64);
    let end = log.read(start, SEARCHED_BYTES).map(|it| it.bytes);
    String::from_utf8_lossy(&end.unwrap_or_default()).into_owned()
}

fn exit(result: &RunResult) -> Option<Exit> {
    match result.cause {
        EndCause::Exited { exit, .. } => Some(exit),
        _ => None,
    }
}

impl Application<'_> {
    async fn run(&self, supervisor: &mut Supervisor<'_>) -> Result<RunResult, TaskFailure> {
        for warning in &self.launch.warnings {
            self.warn(warning).await;
        }
        let is_remote = self.launch.submission.has_remote_driver();
        let is_repeated = self.attempt.payload.spec.task.attempt.0 > 1;
        let master = self.launch.standalone.clone();
        // For a remote driver, this also shows whether it can be followed.
        if let Some(asked) = master.clone().filter(|_| is_remote || is_repeated) {
            let (result, answer) = self.ask(asked.end(), supervisor).await?;
            match answer {
                None => return Ok(result),
                Some(Answer::Done) => {}
                Some(Answer::Unsupported) if is_remote => return Err(self.launch.cannot_follow()),
                Some(Answer::Unsupported) => {
                    let note = "an application of an earlier attempt may still hold its workers";
                    self.attempt.logs.stderr.note(note);
                }
                // Spark itself tries longer, and the earlier driver has ended with its attempt.
                Some(Answer::Unreachable) if !is_remote => {}
                Some(_) => return Err(TaskFailure::step(self.last_note())),
            }
        }
        let Some(master) = master.filter(|_| is_remote) else {
            return self.submit(supervisor).await;
        };
        let mut result = self.submit(supervisor).await?;
        if exit(&result) == Some(Exit::Code(0)) {
            let answer;
            (result, answer) = self.ask(master.follow(), supervisor).await?;
            let note = self.last_note();
            let failure = match answer {
                Some(Answer::Done) => return Ok(result),
                Some(Answer::DriverFailed) => Some(self.of_failed_driver(note)),
                Some(Answer::DriverNotStarted) => Some(self.of_unstarted_driver(note)),
                Some(_) => Some(TaskFailure::infrastructure(note)),
                None => None,
            };
            result.cause = failure.map_or(result.cause, EndCause::Lost);
            if matches!(
                answer,
                Some(Answer::DriverFailed | Answer::DriverNotStarted)
            ) {
                return Ok(result);
            }
        }
        self.end_remote_driver(&master).await;
        Ok(result)
    }

    async fn submit(&self, supervisor: &mut Supervisor<'_>) -> Result<RunResult, TaskFailure> {
        let program = self.launch.program();
        let result = self.process(&program, supervisor).await;
        let mut result = result.map_err(|error| not_started(&program, &error))?;
        let (submission, stderr) = (&self.launch.submission, end_of(&self.attempt.logs.stderr));
        let failure = match exit(&result) {
            Some(Exit::Code(0)) | None => None,
            Some(_) => log::has_no_master(&stderr).then(|| {
                let master = submission.master.as_deref().unwrap_or_default();
                format!("no Spark master answers at {master}; correct its host and its port, or start it")
            }),
        };
        result.cause = failure
            .map(TaskFailure::step)
            .map_or(result.cause, EndCause::Lost);
        Ok(result)
    }

    /// Runs a command of [`Standalone`]. There is no answer if the attempt must stop.
    async fn ask(
        &self,
        argv: Vec<String>,
        supervisor: &mut Supervisor<'_>,
    ) -> Result<(RunResult, Option<Answer>), TaskFailure> {
        let program = self.launch.program_for(argv);
        match self.process(&program, supervisor).await {
            Ok(result) => Ok((result.clone(), exit(&result).map(Answer::from))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok((RunResult::not_started(), Some(Answer::Unsupported)))
            }
            Err(error) => Err(not_started(&program, &error)),
        }
    }

    /// No request and no timeout stops this. The command has its own limit.
    async fn end_remote_driver(&self, master: &Standalone) {
        let (_sender, mut never) = StopSignal::new();
        let mut supervisor = Supervisor::without_timeout(self.attempt, &mut never);
        let program = self.launch.program_for(master.end());
        let ended = cold(self.attempt, &program, &mut supervisor).await;
        if ended.ok().as_ref().and_then(exit) != Some(Exit::Code(0)) {
            let problem = self.last_note();
            self.warn(&format!(
                "{problem}; the application may still run, so end it on the master's page"
            ))
            .await;
        }
    }

    /// Runs a process, and meanwhile watches the application.
    async fn process(
        &self,
        program: &Program,
        supervisor: &mut Supervisor<'_>,
    ) -> io::Result<RunResult> {
        let mut process = Box::pin(cold(self.attempt, program, supervisor));
        let failure = tokio::select! {
            result = &mut process => return result,
            failure = self.watch_shared_folder() => failure,
            never = self.report_progress() => never,
        };
        self.attempt.abandoned.notify_one();
        let usage = process
            .await
            .map_or_else(|_| Usage::default(), |it| it.usage);
        // If the process has ended by itself, the notice would end the next one.
        self.attempt.abandoned.notified().now_or_never();
        let cause = EndCause::Lost(failure);
        Ok(RunResult { cause, usage })
    }

    /// Keeps the shared folder. Returns if a worker lacks it.
    async fn watch_shared_folder(&self) -> TaskFailure {
        let Some(shared) = self.attempt.shared else {
            return std::future::pending().await;
        };
        let (stderr, mut renewed) = (&self.attempt.logs.stderr, Instant::now());
        let mut changes = stderr.watch();
        loop {
            if let Some(worker) = log::worker_without_folder(&end_of(stderr)) {
                return self.lacks_folder(&worker);
            }
            sleep(READ_EVERY).await;
            let _ = tokio::time::timeout(RENEW_EVERY, changes.changed()).await;
            if renewed.elapsed() >= RENEW_EVERY {
                let shared = shared.clone();
                let _ = blocking(move || shared.renew()).await;
                renewed = Instant::now();
            }
        }
    }

    fn lacks_folder(&self, worker: &str) -> TaskFailure {
        let folder = self
            .attempt
            .shared
            .map(|it| it.pool.clone())
            .unwrap_or_default();
        TaskFailure::permanent(format!(
            "{worker} cannot read the shared folder {}; mount it there at the same path, and let the worker's user read it",
            folder.display()
        ))
    }

    fn of_failed_driver(&self, note: String) -> TaskFailure {
        // The master does not report the exit code.
        let failure = TaskFailure::step(note).because(meson_core::run::FailureCause::Exit(1));
        match reason(self.attempt) {
            Some(exception) => failure.ending_with(&exception),
            None => failure,
        }
    }

    /// `note` has the worker's exception. If that names a file of the attempt, the worker cannot see it.
    fn of_unstarted_driver(&self, note: String) -> TaskFailure {
        if !note.contains(&self.attempt.layout.root().display().to_string()) {
            TaskFailure::step(note)
        } else if self.attempt.shared.is_some() {
            self.lacks_folder(&format!("{note}; the worker"))
        } else {
            TaskFailure::permanent(format!("{note}; {SHARE_REMEDY}"))
        }
    }

    /// Returns the last words of [`Standalone`].
    fn last_note(&self) -> String {
        let tail = self.attempt.logs.stderr.tail();
        let last = tail.lines().next_back().unwrap_or_default();
        last.rsplit_once("meson: ")
            .map_or(last, |it| it.1)
            .to_owned()
    }

    async fn report_progress(&self) -> ! {
        let (context, events) = (self.attempt.context, self.attempt.events);
        let report = |mut progress: Progress| {
            progress.message = self.secrets.masker().mask(&progress.message);
            events.spark_progress(progress);
        };
        let client = &context.http.system;
        if let Some(port) = self.launch.submission.ui_port() {
            let hosts = ["127.0.0.1", context.host()];
            progress::follow(client, hosts, port, events.task(), report).await;
        }
        loop {
            let page = self.launch.standalone.as_ref().and_then(Standalone::page);
            if let Some((host, port)) = page.as_ref().and_then(|it| it.host_str().zip(it.port())) {
                // Users may reach the page even if this agent does not.
                report(Progress {
                    percent: 0,
                    message: String::new(),
                    url: Some(progress::page(host, port)),
                });
                progress::follow(client, [host; 2], port, events.task(), report).await;
            }
            sleep(READ_EVERY).await;
        }
    }

    async fn check_files(&self, since: SystemTime) -> Result<(), TaskFailure> {
        let (attempt, submission) = (self.attempt, &self.launch.submission);
        let work = attempt.layout.work();
        // Spark's default warehouse. A database in the working directory ends with the step, as its tables do.
        let has_tables =
            std::fs::read_dir(work.join("spark-warehouse")).is_ok_and(|mut it| it.next().is_some());
        if has_tables && submission.may_have_metastore() && !work.join("metastore_db").exists() {
            let problem = "the step has created tables in its own folder, which is deleted; drop them from the metastore, and \
                           set hive.metastore.warehouse.dir in hive-site.xml, or spark.sql.warehouse.dir in `conf`";
            if submission.is_query() {
                return Err(TaskFailure::permanent(problem));
            }
            // An application may not use the metastore.
            self.warn(problem).await;
        }
        let Some(records) = self.launch.records.clone() else {
            return Ok(());
        };
        let roots = [work, attempt.layout.artifacts()];
        let found = blocking(move || written::check(&roots, &records, since)).await?;
        let name = |folder: &Path| {
            let inside = folder.strip_prefix(attempt.layout.root()).unwrap_or(folder);
            PathBuf::from_iter(inside.components().skip(1))
                .display()
                .to_string()
        };
        let problem = match (found.lost, found.uncounted) {
            (Some((folder, evidence)), _) => format!(
                "files of {} are lost, because Spark's executors have written them on other machines: {evidence}",
                name(&folder)
            ),
            (None, Some(folder)) if attempt.shared.is_none() => format!(
                "cannot count the files of {}, which Spark's executors may have written on other machines",
                name(&folder)
            ),
            (None, uncounted) => {
                attempt
                    .is_doubtful
                    .store(uncounted.is_some(), Ordering::Relaxed);
                return Ok(());
            }
        };
        let remedy = match attempt.shared {
            Some(_) => "mount the shared folder on all workers".to_owned(),
            None if submission.is_remote() => SHARE_REMEDY.to_owned(),
            None => format!(
                "the job names its master in its code, so also pass it as `master` to the step, and {SHARE_REMEDY}"
            ),
        };
        Err(TaskFailure::permanent(format!("{problem}; {remedy}")))
    }

    async fn warn(&self, text: &str) {
        warn(self.attempt, text, self.secrets).await;
    }
}

/// Adds a warning to the log and to the run.
async fn warn(attempt: &Attempt<'_>, text: &str, secrets: &Secrets) {
    attempt.logs.stderr.note(&format!("warning: {text}"));
    let step = &attempt.payload.spec.task.step;
    exchange::warn(attempt, format!("{step}: {text}"), secrets).await;
}

pub(super) async fn delete_shared_folder(attempt: &Attempt<'_>, shared: SharedFolder) {
    let folder = shared.own();
    if let Ok(Err(error)) = blocking(move || shared.delete()).await {
        let text = format!(
            "cannot delete all of {}: {error}; delete the rest, and start Spark's workers with the umask 000",
            folder.display()
        );
        warn(attempt, &text, &Secrets::default()).await;
    }
}
