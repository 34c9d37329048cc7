//! Passes what a script does to [`differences`](super::differences) or to [`authorship`](super::authorship), and reports what they find.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::statvfs::statvfs;

use super::authorship::Authorship;
use super::differences::Differences;
use super::{Workdir, warn};
use crate::attempt::reads::{Setting, entries};
use crate::failure::TaskFailure;
use crate::mutex::lock;
use crate::setup::secrets::Secrets;
use crate::setup::storage::blocking;
use crate::task::Attempt;

/// A script runs this long after its look for an unsent file. Another program has this long to change a file unnoticed.
pub(in crate::task) const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) enum Follower {
    Copy(Box<Differences>),
    RealFolder(Authorship),
}

impl Workdir {
    /// Returns whether it needs the entries of the observer.
    pub(in crate::task) fn follows(&self) -> bool {
        self.follower.get().is_some()
    }

    /// Takes new entries. Returns whether it needs another call soon, even without any.
    pub(in crate::task) async fn follow(&self, attempt: &Attempt<'_>, is_last: bool) -> bool {
        let Some(follower) = self.follower.get().map(Arc::clone) else {
            return false;
        };
        let files = Arc::clone(attempt.files);
        let followed = blocking(move || {
            // The lock keeps the order of the entries if an earlier call was dropped.
            let mut follower = lock(&follower);
            let news = files.observation().take_news();
            match &mut *follower {
                Follower::Copy(it) => {
                    it.add(entries(&news), is_last);
                    (it.must_stop(), !news.is_empty())
                }
                Follower::RealFolder(it) => {
                    it.add(entries(&news), is_last);
                    (false, it.has_open_files() && !news.is_empty())
                }
            }
        });
        let (must_stop, is_busy) = followed.await.unwrap_or_default();
        if must_stop && !is_last {
            attempt.abandoned.notify_one();
        }
        is_busy
    }

    /// See [`Setting::original`].
    pub(in crate::task) fn original(&self) -> Option<String> {
        match &*lock(self.follower.get()?) {
            Follower::Copy(it) => it.original(),
            Follower::RealFolder(_) => None,
        }
    }

    pub(super) fn set_follower(&self, follower: Follower) {
        self.follower.get_or_init(|| Arc::new(Mutex::new(follower)));
    }

    /// Returns how the copy has differed from the real folder. The script must have ended.
    pub(in crate::task) fn difference(&self, attempt: &Attempt<'_>) -> Option<TaskFailure> {
        let layout = attempt.layout.of_step(&attempt.payload.spec);
        match &mut *lock(self.follower.get()?) {
            Follower::Copy(it) => it.at_end(&layout).map(TaskFailure::permanent),
            Follower::RealFolder(_) => None,
        }
    }

    /// Adds a possible cause to an error of the script.
    pub(in crate::task) fn explain(&self, failure: TaskFailure) -> TaskFailure {
        match self.follower.get().map(|it| lock(it)).as_deref() {
            Some(Follower::Copy(it)) if let Some(hint) = it.hint(&failure.0.message) => {
                failure.ending_with(&hint)
            }
            _ => failure,
        }
    }

    /// Decides which files of the real folder are stored, and warns about what Meson could not see or store.
    pub(in crate::task) async fn conclude(
        &self,
        attempt: &Attempt<'_>,
        secrets: &Secrets,
        setting: &Setting,
    ) {
        let Some(follower) = self.follower.get().map(Arc::clone) else {
            return;
        };
        let unseen = attempt.files.observation().unseen();
        let disk = statvfs(attempt.layout.root())
            .ok()
            .filter(|it| it.blocks() > 0);
        // They are copied once, and then stored.
        let room = disk.map_or(u64::MAX, |it| {
            it.blocks_available().saturating_mul(it.fragment_size()) / 3
        });
        let (list, step) = (
            self.outputs.get().cloned(),
            attempt.payload.spec.task.step.clone(),
        );
        let started = (setting.started_at.0 / 1_000).cast_signed();
        let is_by_ticket = self.is_by_ticket();
        let concluded = blocking(move || match &mut *lock(&follower) {
            Follower::Copy(it) => (None, Vec::from_iter(it.unseen_need(unseen.as_deref()))),
            Follower::RealFolder(it) => {
                if unseen.is_some() {
                    it.add_unseen(started);
                }
                if let Some(Err(error)) = list.map(|list| it.remember(&list, &step)) {
                    tracing::warn!(%error, "cannot list the outputs of a command");
                }
                let authored = is_by_ticket.then(|| it.finish(room, unseen.as_deref()));
                authored.map_or_default(|it| (Some(it.files), it.gaps))
            }
        });
        let (files, gaps) = concluded.await.unwrap_or_default();
        if let Some(files) = files {
            self.authored.get_or_init(|| (files, gaps.first().cloned()));
        }
        for text in gaps {
            warn(attempt, &text, secrets).await;
        }
    }
}
