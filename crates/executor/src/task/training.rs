//! Serves a running step: commits its checkpoints, reads its metrics, and gives it notice before a stop.
//!
//! | the step creates | the executor deletes the file |
//! |---|---|
//! | `$MESON_SAVE` | when the checkpoint is committed |
//! | `$MESON_SAVE.background` | when it has copied the folder |
//!
//! After a failure, it first writes the reason to `$MESON_SAVE.error`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meson_core::run::judge::Work;
use meson_protocol::moments::Moment;
use meson_protocol::task::SaveTraining;
use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::checkpoints::{Snapshot, tell};
use super::observing;
use super::watchdog::Watchdog;
use super::{Attempt, notice};
use crate::attempt::changes::CREATED;
use crate::attempt::folder::Folder;
use crate::attempt::layout::{NOTICE_FOLLOWS, SAVE};
use crate::attempt::reads::Setting;
use crate::attempt::runner::{DEFAULT_GRACE, Stop, StopSignal};
use crate::failure::TaskFailure;
use crate::setup::secrets::Secrets;
use crate::setup::storage::{blocking, now};
use crate::telemetry::metrics::{Metrics, SavedCurves};

/// The time that a step gets for its last checkpoint.
const NOTICE_TIME: Duration = Duration::from_secs(30);
/// The part of a limited stop that the notice may take. The rest is between SIGTERM and SIGKILL.
const NOTICE_SHARE: f64 = 0.8;
/// A step gets a notice unless a coordinator answers within this time that the run does not want it.
const ASK_WITHIN: Duration = Duration::from_secs(2);
/// Before the first metric, the pause between two reads is this part of the step's time. Most steps have none.
const UNUSED_SHARE: f64 = 0.5;
/// The executor looks for a request only after this time, so shorter calls need no watch.
const LOOK_AFTER: Duration = Duration::from_millis(25);
/// The pause between two reads of the metrics.
const READ_EVERY: Duration = Duration::from_secs(1);
/// A large summary is uploaded less often, at this rate.
const SUMMARY_BYTES_PER_SECOND: f64 = 100_000.0;
/// After the end of the step, its last summary must be uploaded within this time.
const FINISH_WITHIN: Duration = Duration::from_secs(30);
/// The time for the `finally` blocks of a paused trial. It is short, because some libraries ignore the signal.
const PAUSE_GRACE: Duration = Duration::from_secs(2);
/// After this time, the log says why a task of a gang waits.
const GANG_PATIENCE: Duration = Duration::from_secs(60);

const BACKGROUND: &str = "save.background";
const ERROR: &str = "save.error";

/// Why a step has ended, apart from its exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interruption {
    /// A stop was requested. A step that has seen its notice may exit before its work is done.
    Stopped,
    /// The step has ended after a notice about the end of its job.
    Warned,
    /// The search has paused the trial.
    Paused,
    /// The step was silent for too long.
    Hung,
}

pub(super) struct Training<'a> {
    attempt: &'a Attempt<'a>,
    setting: &'a Setting,
    secrets: &'a Secrets,
    folder: Arc<Folder>,
    metrics: Arc<Mutex<Metrics>>,
    watchdog: Watchdog<'a>,
    /// Held while scores are on their way, so that the end of the step does not lose them.
    reporting: Mutex<()>,
    /// Stops the process.
    stop: watch::Sender<Option<Stop>>,
    has_ended: CancellationToken,
    has_notice: AtomicBool,
    has_saved_after_notice: CancellationToken,
    has_succeeded: AtomicBool,
    is_stopped: AtomicBool,
    is_paused: AtomicBool,
}

impl<'a> Training<'a> {
    /// Also returns the signal for the process.
    pub(super) fn new(
        attempt: &'a Attempt<'a>,
        secrets: &'a Secrets,
        curves: SavedCurves,
        setting: &'a Setting,
    ) -> Result<(Self, StopSignal), TaskFailure> {
        let folder = Folder::open(&attempt.layout.training()).map(Arc::new);
        let folder = folder.map_err(|error| {
            TaskFailure::infrastructure(format!("cannot open the task folder: {error}"))
        })?;
        let masker = secrets.masker();
        let watchdog = Watchdog::new(attempt, masker.clone());
        let metrics = Metrics::new(
            Arc::clone(&folder),
            attempt
                .workdir
                .roots(&attempt.layout.of_step(&attempt.payload.spec)),
            attempt.logs,
            masker.clone(),
            now(),
            curves,
            attempt.payload.spec.metric.clone(),
        );
        let (stop, signal) = StopSignal::new();
        let training = Self {
            attempt,
            setting,
            secrets,
            folder,
            metrics: Arc::new(Mutex::new(metrics)),
            watchdog,
            stop,
            reporting: Mutex::default(),
            has_ended: CancellationToken::new(),
            has_notice: false.into(),
            has_saved_after_notice: CancellationToken::new(),
            has_succeeded: false.into(),
            is_stopped: false.into(),
            is_paused: false.into(),
        };
        training.promise_notice();
        Ok((training, signal))
    }

    /// Serves the step until it has ended, and its last checkpoint and metrics are stored.
    pub(super) async fn serve<T>(
        &self,
        step: impl Future<Output = T>,
        stop: &mut StopSignal,
        has_succeeded: impl Fn(&T) -> bool,
    ) -> (T, Option<Interruption>) {
        let step = async {
            let result = tokio::select! {
                result = step => result,
                never = Box::pin(self.stop_if_hung()) => never,
                never = self.kill_if_lost() => never,
            };
            self.attempt.files.inspect();
            let is_done = has_succeeded(&result) && self.stop.borrow().is_none();
            self.has_succeeded.store(is_done, Ordering::Relaxed);
            self.has_ended.cancel();
            // Another task of a gang may have seen its notice, and told this one. Slurm may signal the step itself.
            let is_alone = self.attempt.payload.spec.gang.is_single()
                && self.attempt.context.settings.task_folder.is_none();
            (
                result,
                is_alone
                    && !self.attempt.files.is_untouched()
                    && self.stop.borrow().is_none()
                    && notice::is_unseen(&self.folder),
            )
        };
        let store = async {
            tokio::select! {
                () = async { self.save_on_request().await; drop(self.reporting.lock().await); } => {}
                never = self.follow_metrics() => never,
            }
            if !self.attempt.files.is_untouched() {
                let _ = timeout(FINISH_WITHIN, self.finish_metrics()).await;
            }
        };
        let beside = async {
            tokio::select! {
                () = store => {}
                () = self.pass_on(stop) => {}
            }
        };
        let ((result, is_undisturbed), ()) = tokio::join!(step, beside);
        let interruption = match () {
            () if is_undisturbed && has_succeeded(&result) => None,
            () if self.is_stopped.load(Ordering::Relaxed) => Some(Interruption::Stopped),
            () if self.is_paused.load(Ordering::Relaxed) => Some(Interruption::Paused),
            () if self.watchdog.is_hung() => Some(Interruption::Hung),
            () => self
                .has_notice
                .load(Ordering::Relaxed)
                .then_some(Interruption::Warned),
        };
        (result, interruption)
    }

    async fn stop_if_hung(&self) -> ! {
        self.watchdog.watch(&self.folder).await;
        self.stop.send_replace(Some(DEFAULT_GRACE.into()));
        std::future::pending().await
    }

    async fn kill_if_lost(&self) -> ! {
        self.attempt.moments.lost().await;
        self.stop.send_replace(Some(Duration::ZERO.into()));
        std::future::pending().await
    }

    /// Returns when a stop request ends the upload of the outputs. A step that would get a notice has that time.
    pub(super) async fn ends_uploads(&self, stop: &mut StopSignal) {
        if !self.is_stopped.load(Ordering::Relaxed) {
            stop.requested().await;
        }
        if self.may_save() {
            sleep(notice_time(stop.limit())).await;
        }
    }

    /// Returns the failure of a step that has logged a value which cannot be kept.
    pub(super) async fn failure(&self) -> Option<TaskFailure> {
        self.metrics.lock().await.failure()
    }

    /// Commits the last score of a trial that has succeeded.
    pub(super) async fn commit_score(&self) -> Result<(), TaskFailure> {
        let mut request = self.metrics.lock().await.take_last_scores();
        if request.score.is_none() {
            return Ok(());
        }
        // Its work is done, so the search must not stop it. Without checkpoints, later trials need its rungs.
        request
            .logged
            .take_if(|_| !self.attempt.payload.spec.reports_at_once);
        let told = tell(self.attempt.coordinators, &request).await;
        told.map(drop).map_err(|error| {
            TaskFailure::infrastructure(format!("cannot commit the score: {error}"))
        })
    }

    /// Fails a trial without a score, with the names that it has logged. The run has the scores of earlier attempts, and judges later ones.
    pub(super) async fn check_score(
        &self,
        outputs: &BTreeMap<String, Value>,
    ) -> Result<(), TaskFailure> {
        let spec = &self.attempt.payload.spec;
        let is_first = spec.task.attempt.0 == 1 && spec.checkpoint.is_none();
        let has_scores = spec.task.rank == 0;
        match self.metrics.lock().await.wrong_names(outputs) {
            Some(problem) if is_first && has_scores => Err(TaskFailure::permanent(problem)),
            _ => Ok(()),
        }
    }

    /// Sends the new scores of a trial without a checkpoint. Returns whether there were any.
    async fn report_scores(&self) -> bool {
        let request = self.metrics.lock().await.take_scores();
        let has_news = request.logged.as_ref().is_some_and(|it| !it.is_empty());
        if has_news
            && tell(self.attempt.coordinators, &request)
                .await
                .is_ok_and(|it| it.is_paused)
        {
            self.pause();
        }
        has_news
    }

    /// Waits until a trial has logged the epoch of its last checkpoint, or will not do so.
    async fn await_late_score(&self) {
        loop {
            let is_over = timeout(READ_EVERY, self.next_request()).await.is_ok();
            self.update_metrics().await;
            if self.report_scores().await || is_over {
                return;
            }
        }
    }

    fn pause(&self) {
        if !self.is_paused.swap(true, Ordering::Relaxed) {
            self.attempt
                .logs
                .stderr
                .note(match self.attempt.payload.spec.reports_at_once {
                    true => "the search has stopped this trial, because others are better",
                    false => {
                        "the search has stopped this trial; it continues if later trials are worse"
                    }
                });
            self.stop.send_replace(Some(PAUSE_GRACE.into()));
        }
    }

    /// Passes stop requests on to the process, after the notice. Returns when the time for uploads is over too.
    async fn pass_on(&self, stop: &mut StopSignal) {
        let mut grace = tokio::select! {
            grace = stop.requested() => grace,
            () = self.attempt.moments.notice() => DEFAULT_GRACE,
            never = self.stop_before_end_of_job() => never,
        };
        self.is_stopped.store(true, Ordering::Relaxed);
        let mut deadline = Instant::now();
        if self.give_notice(stop.limit()).await {
            deadline = Instant::now() + notice_time(stop.limit());
        }
        self.attempt.moments.confirm_notice();
        loop {
            tokio::select! {
                () = sleep_until(deadline) => break,
                () = self.has_saved_after_notice.cancelled() => break,
                () = self.has_ended.cancelled() => break,
                again = stop.requested() => grace = grace.min(again),
            }
            deadline = deadline.min(Instant::now() + notice_time(stop.limit()));
        }
        loop {
            let limit = stop.limit();
            self.stop.send_replace(Some(Stop { grace, limit }));
            tokio::select! {
                again = stop.requested() => grace = again,
                () = self.has_ended.cancelled() => break,
            }
        }
        sleep_until(deadline.max(Instant::now() + READ_EVERY)).await;
    }

    /// Stops the step at its first checkpoint after Slurm's warning. Without one, it may use all of its time.
    /// A step that resumes by itself stops when it does not seem to save, so that there is time to store its files.
    async fn stop_before_end_of_job(&self) -> ! {
        self.attempt.context.ends_soon.cancelled().await;
        if self.attempt.resumes_from_files() {
            // A script that saves often has no long pause.
            for (quiet, patience) in [(2_000, 10), (250, 5)] {
                let quiet = self
                    .attempt
                    .workdir
                    .await_quiet(Duration::from_millis(quiet));
                if timeout(Duration::from_secs(patience), quiet).await.is_ok() {
                    break;
                }
            }
            if !self.has_ended.is_cancelled() {
                self.has_notice.store(true, Ordering::Relaxed);
                self.stop.send_replace(Some(PAUSE_GRACE.into()));
            }
        } else if !self.has_ended.is_cancelled() && self.give_notice(None).await {
            self.has_saved_after_notice.cancelled().await;
            self.stop.send_replace(Some(DEFAULT_GRACE.into()));
        }
        std::future::pending().await
    }

    fn may_save(&self) -> bool {
        self.attempt.payload.spec.preemptible || self.attempt.has_checkpoint()
    }

    fn promise_notice(&self) {
        if self.attempt.context.settings.task_folder.is_some() && self.may_save() {
            let _ = fs::File::create_new(self.folder.entry(NOTICE_FOLLOWS));
        }
    }

    /// Creates `$MESON_NOTICE` if the step will continue later, and may have something to save.
    async fn give_notice(&self, limit: Option<Instant>) -> bool {
        if !self.may_save() {
            return false;
        }
        let state = timeout(
            ASK_WITHIN.min(notice_time(limit) / 4),
            tell(self.attempt.coordinators, &SaveTraining::default()),
        )
        .await;
        let is_wanted = state.map_or(true, |it| it.is_ok_and(|it| it.is_wanted));
        let is_given = is_wanted && notice::give(&self.folder).is_ok();
        if is_given {
            let note = format!(
                "the step must stop, and has {} seconds to save a checkpoint",
                notice_time(limit).as_secs()
            );
            self.attempt.logs.stderr.note(&note);
        }
        self.has_notice.store(is_given, Ordering::Relaxed);
        is_given
    }

    /// Creates a file at once. It follows no link of the step.
    fn create(&self, name: &str, content: &str) -> io::Result<()> {
        let _ = fs::remove_file(self.folder.entry(name));
        fs::File::create_new(self.folder.entry(name))?.write_all(content.as_bytes())
    }

    async fn save_on_request(&self) {
        let Attempt {
            payload,
            coordinators,
            context,
            layout,
            logs,
            events,
            moments,
            ..
        } = self.attempt;
        let spec = &payload.spec;
        let mut committed = spec.checkpoint.as_ref().map_or(0, |it| it.number);
        // The failure of a checkpoint for which the step has not waited.
        let mut late_error = None;
        while let Some(request) = self.next_request().await {
            self.attempt.has_saved.store(true, Ordering::Relaxed);
            self.promise_notice();
            let is_last = self.has_notice.load(Ordering::Relaxed);
            // A trial must not train beyond the decision about it.
            let waits = request == SAVE || is_last || spec.metric.is_some();
            let answer = |error: Option<String>| {
                let _ = error.map(|error| self.create(ERROR, &error));
                let _ = fs::remove_file(self.folder.entry(request));
            };
            if let Some(error) = late_error.take() {
                answer(Some(error));
                continue;
            }
            self.watchdog.set_saving(true);
            let copy = context.settings.sandbox.join("saving").join(events.task());
            let snapshot = Snapshot::take(
                layout.of_step(spec),
                self.attempt.workdir.checkpoint.get().cloned(),
                copy,
            )
            .await;
            if !moments.pass(|| Moment::Saving).await {
                return self.has_ended.cancelled().await;
            }
            let is_answered = !waits && snapshot.is_ok();
            if is_answered {
                answer(None);
            }
            // The curves reach the checkpoint, even if the agent is lost right after it.
            self.update_metrics().await;
            let commit = async {
                let (curves, mut scores) = {
                    let mut metrics = self.metrics.lock().await;
                    (metrics.save(), metrics.take_scores())
                };
                let (setting, work) = (self.setting.clone(), Work::Checkpoint);
                let reads = observing::reads(self.attempt, self.secrets, setting, work).await;
                scores.reads = reads.map(Box::new);
                snapshot?
                    .commit(coordinators, committed + 1, scores, curves, || {
                        self.watchdog.set_saving(false)
                    })
                    .await
            };
            let saved = tokio::select! {
                saved = commit => saved,
                () = self.watch_gang() => return,
            };
            if saved.is_ok() && !moments.pass(|| Moment::Saved).await {
                return self.has_ended.cancelled().await;
            }
            self.watchdog.set_saving(false);
            if let (Ok(_), Some(folder)) = (&saved, context.settings.task_folder.clone()) {
                let _ = blocking(move || folder.has_saved() || folder.mark_saved().is_ok()).await;
            }
            let error = match saved {
                Ok(state) if state.is_paused => {
                    self.pause();
                    return self.has_ended.cancelled().await;
                }
                Ok(state) if is_last => {
                    if state.logs_late && spec.gang.is_single() {
                        answer(None);
                        self.await_late_score().await;
                    }
                    self.has_saved_after_notice.cancel();
                    return self.has_ended.cancelled().await;
                }
                Ok(state) => {
                    committed = state.checkpoints;
                    None
                }
                Err(error) => Some(format!("cannot save checkpoint {}: {error}", committed + 1)),
            };
            error.iter().for_each(|error| logs.stderr.note(error));
            match is_answered {
                true => late_error = error,
                false => answer(error),
            }
        }
    }

    /// Returns the name of the next request. `None`: the step has ended.
    async fn next_request(&self) -> Option<&'static str> {
        let (changes, folder) = (&self.attempt.context.changes, self.folder.entry("."));
        let exists = |name: &&str| self.folder.entry(name).symlink_metadata().is_ok();
        let request = async {
            sleep(LOOK_AFTER).await;
            loop {
                let change = changes.next(&folder, CREATED, READ_EVERY);
                if let Some(request) = [SAVE, BACKGROUND].into_iter().find(exists) {
                    return request;
                }
                change.await;
            }
        };
        self.has_ended.run_until_cancelled(request).await
    }

    /// Explains a long wait for a checkpoint of a gang. Returns if the step has ended by then: the other tasks may never save.
    async fn watch_gang(&self) {
        if self.attempt.payload.spec.gang.is_single() {
            return std::future::pending().await;
        }
        sleep(GANG_PATIENCE).await;
        self.attempt
            .logs
            .stderr
            .note("the checkpoint is not committed yet; it needs a save of every task of the gang");
        self.has_ended.cancelled().await;
    }

    /// Reads the new metrics. Stops the step at once if it is going to fail because of them.
    async fn read_metrics(&self) {
        let mut metrics = Arc::clone(&self.metrics).lock_owned().await;
        let has_succeeded = self.has_succeeded.load(Ordering::Relaxed);
        let read = blocking(move || {
            metrics.read(has_succeeded);
            metrics.failure().is_some()
        });
        if read.await.is_ok_and(|fails| fails) && self.stop.borrow().is_none() {
            self.stop.send_replace(Some(DEFAULT_GRACE.into()));
        }
    }

    /// Returns the size of the uploaded summary.
    async fn update_metrics(&self) -> usize {
        self.read_metrics().await;
        let mut metrics = self.metrics.lock().await;
        metrics.upload(self.attempt.coordinators).await
    }

    async fn follow_metrics(&self) -> ! {
        let (since, mut pause, mut is_used) = (Instant::now(), READ_EVERY, false);
        let mut next_upload = since;
        loop {
            sleep(pause).await;
            self.attempt.workdir.sees_other_run();
            if Instant::now() < next_upload {
                self.read_metrics().await;
            } else {
                let sent = self.update_metrics().await;
                next_upload = Instant::now()
                    + Duration::from_secs_f64(sent as f64 / SUMMARY_BYTES_PER_SECOND);
                is_used |= sent > 0;
            }
            if self.attempt.payload.spec.reports_at_once {
                let _turn = self.reporting.lock().await;
                self.report_scores().await;
            }
            pause = match is_used {
                true => READ_EVERY,
                false => (since.elapsed().mul_f64(UNUSED_SHARE)).clamp(READ_EVERY, 5 * READ_EVERY),
            };
        }
    }

    async fn finish_metrics(&self) {
        let Attempt {
            payload,
            logs,
            coordinators,
            ..
        } = self.attempt;
        self.read_metrics().await;
        self.metrics
            .lock()
            .await
            .upload_last(coordinators, logs)
            .await;
        // After a failure, the last line of the log is its reason.
        if payload.spec.task.rank > 0
            && self.has_succeeded.load(Ordering::Relaxed)
            && logs.metrics.watch().borrow().bytes > 0
        {
            logs.stderr
                .note("curves and scores have only the metrics of rank 0, not those of this task");
        }
        while self.attempt.coordinators.count() > 0 && !self.metrics.lock().await.is_uploaded() {
            sleep(READ_EVERY).await;
            self.update_metrics().await;
        }
    }
}

/// Returns the time for the last checkpoint of a step that must have ended at `limit`.
fn notice_time(limit: Option<Instant>) -> Duration {
    let left = limit.map(|at| at.saturating_duration_since(Instant::now()));
    left.map_or(NOTICE_TIME, |it| it.mul_f64(NOTICE_SHARE).min(NOTICE_TIME))
}
