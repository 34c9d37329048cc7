//! Observes what a step reads.
//!
//! ```text
//!   meson_observer, in each process ──► log ──► seen ──► report ───┐
//!   inotify, for the files of the project ─────────────► opened ───┼──► hiding ──► Reads
//!   the paths that the step is given ───────────────► arguments ───┘
//! ```
//!
//! What none of them can see makes the record wider. All functions block the thread.

mod arguments;
pub mod hiding;
mod log;
mod opened;
mod report;
mod seen;

use std::io;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meson_core::ids::RunId;
use meson_core::run::judge::Work;
use meson_core::run::name_key::NameKey;
use meson_core::run::reads::{Extent, Paths, Reads};
use meson_core::units::Timestamp;

pub use self::arguments::Named;
pub use self::log::{Entry, Log, entries, without_reads_in};
pub use self::opened::Watcher;
use self::report::Report;
use self::seen::Seen;
pub use self::seen::{below, folders_of};
use super::layout::Layout;

/// What the executor knows about an attempt without observing it.
#[derive(Debug, Clone)]
pub struct Setting {
    /// Whether the program of the step is Python.
    pub is_python: bool,
    /// Whether it has other tasks, whose reads are unknown.
    pub is_gang: bool,
    /// Whether it continues from a checkpoint.
    pub is_resumed: bool,
    /// Whether it has the kept files of an attempt whose reads are unknown.
    pub has_old_files: bool,
    /// Whether it runs in a folder of the user, whose files are then outside files.
    pub is_in_place: bool,
    /// Whether that folder replaces a copy. A later run may have the same project in another folder.
    pub is_real_folder: bool,
    /// The copy of the project as the step sees it, with and without links.
    pub work: Vec<String>,
    /// The real folder of a script in a copy. A new ignored file there would let a fresh run fail.
    pub original: Option<String>,
    pub started_at: Timestamp,
    /// The id of the user's shell. `None`: the step does not get its variables.
    pub shell: Option<String>,
    /// Whether a later run can compare the outside files of the step.
    pub has_outside: bool,
    pub named: Named,
    /// Folders of Meson. Their files are inputs, or do not concern the step.
    pub own: Vec<PathBuf>,
    pub key: Option<NameKey>,
    pub has_secrets: bool,
}

impl Setting {
    fn in_project<'p>(&self, path: &'p str) -> Option<&'p str> {
        self.work.iter().find_map(|it| below(path, it))
    }

    fn is_own(&self, path: &str) -> bool {
        self.own.iter().any(|it| Path::new(path).starts_with(it))
    }
}

/// The record of one process, which can run many attempts. A warm one may remember what it has read in any of them.
#[derive(Debug, Default)]
pub struct Observation {
    opened: opened::Opened,
    log: Option<Log>,
    /// Whether the log could not be read.
    has_gap: bool,
    seen: Seen,
    /// The entries that [`Self::take_news`] has not returned yet. `None`: they are not needed.
    news: Option<Vec<u8>>,
    report: Report,
    of_checkpoints: Report,
    /// The run of the last attempt.
    run: Option<RunId>,
}

impl Observation {
    /// Must be called before each attempt.
    pub fn begin(&mut self, layout: &Layout, keeps_news: bool) -> io::Result<()> {
        self.news = keeps_news.then(Vec::new);
        self.seen.unsent.clear();
        if self.log.is_none() {
            self.log = Some(Log::create(&layout.reads())?);
        }
        Ok(())
    }

    /// Returns the number of bytes that are not read yet.
    pub fn backlog(&self) -> u64 {
        self.log.as_ref().map_or(0, Log::backlog)
    }

    /// Reads the next part of the log. Returns false if there was none.
    pub fn follow(&mut self, setting: &Setting) -> bool {
        let taken = self.log.as_mut().map(Log::take).transpose();
        self.has_gap |= taken.is_err();
        let bytes = taken.ok().flatten().unwrap_or_default();
        entries(&bytes).for_each(|it| self.seen.add(it, setting));
        self.news.iter_mut().for_each(|it| it.extend(&bytes));
        !bytes.is_empty()
    }

    pub fn take_news(&mut self) -> Vec<u8> {
        self.news.as_mut().map(take).unwrap_or_default()
    }

    fn is_complete(&self) -> bool {
        !self.has_gap && self.log.as_ref().is_some_and(Log::is_complete)
    }

    /// Returns the words for a program whose use of files is unknown.
    pub fn unseen(&self) -> Option<String> {
        let is_whole = self.seen.is_entered && self.is_complete();
        let named = self
            .seen
            .unseen
            .as_ref()
            .map(|it| format!("the unobserved program {it}"));
        named.or_else(|| (!is_whole).then(|| "an unobserved program".to_owned()))
    }

    /// Returns the unsent paths that a function has named and missed.
    pub fn missed(&self) -> impl Iterator<Item = &String> {
        self.seen.unsent.iter().filter(|it| *it.1).map(|it| it.0)
    }

    /// Must be called whenever the working directory has been filled.
    pub fn watch(&mut self, watcher: &Arc<Watcher>, layout: &Layout) {
        self.opened.watch(watcher, &layout.work());
    }

    fn had(&self, path: &str) -> bool {
        path.is_empty() || self.opened.had(path)
    }

    /// Returns the paths of the project whose sizes the step may have read. Among the probed ones, a listing would hide them.
    fn measured(&self, opened: &Paths) -> Vec<&str> {
        let found = self.seen.found.iter().map(String::as_str);
        let mut files = Vec::from_iter(found.filter(|it| self.opened.had_file(it)));
        // Imports open each file that they find, so inotify has the others too.
        let is_opened = |tree: &str| {
            let inside = files
                .iter()
                .filter(|it| tree.is_empty() || below(it, tree).is_some());
            inside.map(|it| opened.covers(it)).min() == Some(true)
        };
        let trees = self.seen.trees.iter();
        files.extend(Vec::from_iter(
            trees.filter(|it| self.had(it) && !is_opened(it)),
        ));
        files
    }

    /// Notes that the executor stores a path in the working directory as a result.
    pub fn note_result(&mut self, path: &str) {
        if self.had(path) {
            self.seen.add_of_project(meson_observer::entry::TREE, path);
        }
    }

    /// Returns whether [`Self::reads`] needs next to no time.
    pub fn is_unchanged(&self) -> bool {
        self.backlog() == 0 && self.report.is_current(&self.seen)
    }

    /// Returns whether an earlier attempt was of another run.
    pub fn enter(&mut self, run: &RunId) -> bool {
        self.run.replace(run.clone()).is_some_and(|it| it != *run)
    }

    /// Returns whether outside data has changed that the process may remember. The caller must then end the process.
    pub fn forget_if_outdated(&mut self) -> bool {
        let is_outdated = self.report.is_outdated();
        if is_outdated {
            (self.log, self.has_gap, self.seen) = Default::default();
            (self.report, self.of_checkpoints) = Default::default();
        }
        is_outdated
    }

    /// Returns the record up to now.
    pub fn reads(&mut self, setting: &Setting, work: Work) -> Reads {
        while self.follow(setting) {}
        let is_complete = self.is_complete();
        let report = match work {
            Work::Result => &mut self.report,
            Work::Checkpoint => &mut self.of_checkpoints,
        };
        report.update(&mut self.seen, setting, work);
        let (mut reads, seen) = (report.reads(work, setting.key.as_ref()), &self.seen);
        reads.files = self.opened.paths();
        seen.probed.iter().for_each(|it| reads.probed.add(it));
        seen.removed.iter().for_each(|it| reads.removed.add(it));
        for path in &seen.found {
            // An import finds the folder of its package. The loss of a file shows that of the folders around it.
            let has_opened = |it: &str| below(it, path).is_some_and(|it| !it.is_empty());
            if !reads.files.iter().any(has_opened) {
                reads.probed.add(path);
            }
        }
        for path in self.measured(&reads.files) {
            reads.files.add(path);
        }
        reads.variables.extend(seen.variables.iter().cloned());
        reads.parameters.clone_from(&seen.parameters);
        if !seen.has_all_variables(setting) {
            reads.variables.insert(Reads::ALL.to_owned());
        }
        let is_observed = seen.is_entered && seen.unseen.is_none() && is_complete;
        let has_helpers = setting.is_gang || setting.is_resumed || setting.has_old_files;
        if !is_observed || has_helpers {
            reads.add_unseen_program();
        }
        if has_helpers || setting.is_real_folder {
            (reads.files, reads.probed) = (Paths::all(), Paths::all());
        }
        // In place, nothing else would notice an edit of its code.
        let sees_code =
            setting.is_real_folder || (is_observed && setting.has_outside && !has_helpers);
        if (setting.is_in_place && !sees_code) || !is_complete {
            reads.add_unlisted_data();
        }
        if let Some(key) = setting.key.as_ref().filter(|_| setting.has_outside) {
            // The first task of a gang stands for the others until they have a result.
            let has_strangers = setting.has_old_files || (setting.is_gang && work == Work::Result);
            reads.extent = match is_observed && !has_strangers {
                true => Extent::Whole,
                false => Extent::Partial,
            };
            let unseen = seen.unseen.clone().filter(|_| !setting.has_secrets);
            reads.unseen = unseen.unwrap_or_default();
            let is_original = |path: &String, _: &mut String| seen.originals.contains(path);
            reads.originals = reads.outside.extract_if(.., is_original).collect();
            // An argument can also name data that a training reads after its checkpoint.
            if work == Work::Result {
                setting.named.add_to(&mut reads, key);
            }
        }
        hiding::paths(&mut reads, setting, |it| self.opened.had(it));
        if !setting.has_outside {
            return Reads {
                files: reads.files,
                probed: reads.probed,
                parameters: reads.parameters,
                ..Reads::default()
            };
        }
        let Some(shell) = &setting.shell else {
            reads.variables.clear();
            return reads;
        };
        reads.shell.clone_from(shell);
        // They select the packages.
        let found_by = [Reads::INTERPRETER, "PYTHONPATH"];
        reads.variables.extend(found_by.map(str::to_owned));
        reads
    }
}
