//! Observes what a step reads. [`opened`] sees the files of the project for any program, and [`python`] reads what Python reports.
//!
//! [`arguments`] adds the files that the step is given. What none of them can see makes the record wider. [`hiding`] keeps secrets out of it. All functions block the thread.

mod arguments;
pub mod hiding;
mod opened;
mod python;

use std::path::PathBuf;
use std::sync::Arc;

use meson_core::ids::RunId;
use meson_core::run::judge::Work;
use meson_core::run::name_key::NameKey;
use meson_core::run::reads::{Extent, Paths, Reads};
use meson_core::units::Timestamp;

pub use self::arguments::Named;
pub use self::opened::Watcher;
pub use self::python::Misses;
use self::python::{Entries, Report};
use super::layout::Layout;

/// What the executor knows about an attempt without observing it.
#[derive(Debug, Clone)]
pub struct Setting {
    /// Whether the program of the step is Python.
    pub is_python: bool,
    /// Whether other processes have a part in the result: earlier attempts by a checkpoint, or the other tasks of a gang.
    pub is_partial: bool,
    /// Whether it runs in a folder of the user, whose files are then outside files.
    pub is_in_place: bool,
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

/// The record of one process, which can run many attempts. A warm one may remember what it has read in any of them.
#[derive(Debug, Default)]
pub struct Observation {
    opened: opened::Opened,
    entries: Entries,
    report: Report,
    of_checkpoints: Report,
    /// The run of the last attempt.
    run: Option<RunId>,
}

impl Observation {
    /// Must be called whenever the working directory has been filled.
    pub fn watch(&mut self, watcher: &Arc<Watcher>, layout: &Layout) {
        self.opened.watch(watcher, &layout.work());
    }

    /// Returns whether [`Self::reads`] needs next to no time.
    pub fn is_unchanged(&self, layout: &Layout) -> bool {
        self.entries.is_current(&layout.reads())
            && self.report.is_current(&self.entries)
            && !self.report.has_own_changes()
    }

    /// Returns whether an earlier attempt was of another run.
    pub fn enter(&mut self, run: &RunId) -> bool {
        self.run.replace(run.clone()).is_some_and(|it| it != *run)
    }

    /// Returns whether outside data has changed that the process may remember. The caller must then end the process.
    pub fn forget_if_outdated(&mut self, layout: &Layout) -> bool {
        let is_outdated = self.report.is_outdated();
        if is_outdated {
            (self.entries, self.report, self.of_checkpoints) = Default::default();
            let _ = std::fs::write(layout.reads(), "");
        }
        is_outdated
    }

    /// Returns what the Python processes of a script have lacked, up to the last [`Self::reads`].
    pub fn misses(&self) -> Misses {
        self.entries.misses()
    }

    /// Returns the record up to now.
    pub fn reads(&mut self, layout: &Layout, setting: &Setting, work: Work) -> Reads {
        let report = match work {
            Work::Result => &mut self.report,
            Work::Checkpoint => &mut self.of_checkpoints,
        };
        self.entries.update(&layout.reads());
        report.update(&self.entries, setting, work);
        let mut reads = report.reads(work, setting.key.as_ref());
        reads.files = self.opened.paths();
        if !(setting.is_python && report.has_begun) || setting.is_partial {
            reads.add_unseen_program();
        }
        if setting.is_partial {
            reads.files = Paths::all();
        }
        // Nothing else would notice an edit of its code.
        let sees_code = setting.is_python && report.has_begun && setting.has_outside;
        if setting.is_in_place && (!sees_code || setting.is_partial) {
            reads.add_unlisted_data();
        }
        if let Some(key) = setting.key.as_ref().filter(|_| setting.has_outside) {
            let is_whole = setting.is_python && report.is_whole() && !setting.is_partial;
            reads.extent = if is_whole {
                Extent::Whole
            } else {
                Extent::Partial
            };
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
