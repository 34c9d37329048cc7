//! Passes the moments and the file calls of a run's attempts to its [`Course`], and injects the faults that it returns.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use meson_core::ids::{RunId, TaskId};
use meson_protocol::moments::{Moment, Order};
use tokio::time::sleep;

use super::aim::{Fault, Place};
use super::course::{Course, Shot};
use super::moments::Moments;
use super::session::Session;
use crate::cluster::{FileCall, LocalFiles, Watch};
use crate::history::{Millis, What};

pub(super) struct Injector<'a> {
    session: &'a Session,
    moments: Moments,
    course: &'a mut Course,
    files: LocalFiles,
    watch: Watch,
    /// The beginning of the step names of each run. That of a called workflow is its name.
    prefixes: BTreeMap<RunId, String>,
    /// By attempt, for the steps of the user.
    checkpoint_folders: BTreeMap<usize, PathBuf>,
    /// By attempt: the calls of a step that is being killed. They must not begin.
    held: BTreeMap<usize, Vec<FileCall>>,
    last_fault: Millis,
}

impl<'a> Injector<'a> {
    /// With `hides_files`, a step does not find the local files of other steps.
    pub(super) fn new(
        session: &'a Session,
        moments: Moments,
        course: &'a mut Course,
        (files, hides_files): (LocalFiles, bool),
    ) -> Self {
        Self {
            session,
            moments,
            course,
            watch: files.watch(hides_files),
            files,
            prefixes: BTreeMap::new(),
            checkpoint_folders: BTreeMap::new(),
            held: BTreeMap::new(),
            last_fault: 0,
        }
    }

    /// Returns when the time limit is over. Each fault renews it, because a step needs time to start again.
    pub(super) async fn serve(mut self, run: &str) -> Result<()> {
        self.prefixes.insert(run.parse()?, String::new());
        let clock = &self.session.recorder;
        self.last_fault = clock.now();
        loop {
            let limit = self.last_fault + self.session.own.limit.as_millis() as Millis;
            if clock.now() >= limit {
                return Ok(());
            }
            let until = self.course.next_timer().map_or(limit, |it| it.min(limit));
            tokio::select! {
                next = self.moments.next() => {
                    let (number, moment) = next?;
                    self.take_moment(number, moment).await?;
                }
                Some(call) = self.watch.next() => self.take_call(call).await,
                () = sleep(Duration::from_millis(until.saturating_sub(clock.now()))) => {
                    let shot = self.course.fire(clock.now());
                    self.shoot(shot).await;
                }
            }
        }
    }

    async fn take_moment(&mut self, number: usize, moment: Option<Moment>) -> Result<()> {
        let now = self.session.recorder.now();
        if let Some(
            start @ Moment::Start {
                task,
                folder,
                work_folder,
                checkpoint_folder,
                resumes,
                ..
            },
        ) = &moment
        {
            let place = self.place(task).await?;
            if !place.installs_packages() {
                self.session.work_folders().insert(work_folder.clone());
                let reported = resumes.then(|| work_folder.into());
                self.files
                    .begin(number, place.to_string(), folder.into(), reported);
                self.checkpoint_folders
                    .insert(number, checkpoint_folder.into());
            }
            self.course.start(number, place, start, now);
        } else {
            if matches!(moment, Some(Moment::End) | None)
                && let Some(folder) = self.checkpoint_folders.remove(&number)
            {
                if folder.read_dir().is_ok_and(|mut it| it.next().is_some()) {
                    self.course.find_state(number);
                }
                self.files.end(number);
                self.held.remove(&number);
            }
            let shot = self.course.pass(number, moment.as_ref(), now);
            self.shoot(shot).await;
        }
        self.moments.order(number, Order::Continue).await;
        Ok(())
    }

    async fn take_call(&mut self, call: FileCall) {
        if let Some(held) = self.held.get_mut(&call.attempt) {
            return held.push(call);
        }
        if call.reads() {
            self.course.read(call.attempt, &call.name);
        }
        let now = self.session.recorder.now();
        if call.writes()
            && let Some(shot) = self.course.write(call.attempt, &call.name, now)
        {
            if matches!(shot.fault, Fault::DuringSave(_)) {
                call.begin_write();
            }
            let text = format!("{}, at {}", shot.text, call.name.display());
            self.held.insert(call.attempt, vec![call]);
            self.shoot(Some(Shot { text, ..shot })).await;
        }
    }

    async fn shoot(&mut self, shot: Option<Shot>) {
        if let Some(Shot {
            attempt,
            fault,
            text,
        }) = shot
        {
            self.last_fault = self.session.recorder.now();
            self.session.recorder.note(What::Aimed { text });
            self.moments.order(attempt, fault.order()).await;
        }
    }

    async fn place(&mut self, task: &TaskId) -> Result<Place> {
        if !self.prefixes.contains_key(&task.run) {
            let workflow = self.session.detail(task.run.as_str()).await?.run.workflow;
            self.prefixes
                .insert(task.run.clone(), format!("{workflow}/"));
        }
        Ok(Place {
            step: format!("{}{}", self.prefixes[&task.run], task.step),
            iteration: task.path.to_string(),
        })
    }
}
