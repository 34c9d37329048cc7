//! Decides whether earlier work of a step is still right. In doubt, the step runs again.
//!
//! ```text
//!   key of the step ──────────────┐
//!   Reads of its attempt ─┐       ├──► Changes ──► judge ──► keep, resume or repeat
//!   Present ──────────────┴───────┤
//!   cleanups (`undone`) ──────────┘
//! ```
//!
//! | the work is in | caller |
//! |---|---|
//! | the cache | [`Cached`] |
//! | the same run, before a retry | [`outdated`](super::outdated::outdated) |
//! | the run that `--from` names | [`takeover`](super::takeover) |
//!
//! docs/reference/reuse.md has the rules for users.

mod cached;
mod present;

pub use self::cached::{Cached, Provenance};
pub use self::present::{Change, Files, Present, Stamp, Subject};
use super::result::Reuse;

/// The reason for [`Wish::Repeat`].
pub(super) const ASKED: &str = "you have asked to repeat it";

/// What differs from the time of the work, by names for users.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// A checkpoint survives these.
    pub code: Vec<String>,
    /// A checkpoint survives these on request.
    pub inputs: Vec<String>,
    /// No checkpoint fits after these.
    pub shape: Vec<String>,
    /// Why the effects of the step may be gone. The same work restores them, so later steps are not concerned.
    pub undone: Option<String>,
}

impl Changes {
    /// Returns whether the step would do other work than before.
    #[must_use]
    pub fn alter_work(&self) -> bool {
        !(self.code.is_empty() && self.inputs.is_empty() && self.shape.is_empty())
    }

    pub(super) fn add(&mut self, other: Self) {
        self.code.extend(other.code);
        self.inputs.extend(other.inputs);
        self.shape.extend(other.shape);
        self.undone = self.undone.take().or(other.undone);
    }

    fn reason(&self) -> String {
        Reuse::reason([&self.shape[..], &self.inputs, &self.code].concat())
    }
}

/// What a step has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    Result,
    Checkpoint,
}

/// How the user overrules the judge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wish {
    #[default]
    None,
    KeepCheckpoint,
    Reuse,
    Repeat,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Keep,
    Resume,
    /// With the reason.
    Repeat(String),
}

#[must_use]
pub fn judge(work: Work, changes: &Changes, wish: Wish) -> Verdict {
    match (work, wish) {
        (_, Wish::Repeat) => Verdict::Repeat(ASKED.to_owned()),
        (Work::Result, Wish::Reuse) => Verdict::Keep,
        (Work::Result, _) if changes.alter_work() => Verdict::Repeat(changes.reason()),
        (Work::Result, _) => (changes.undone.clone()).map_or(Verdict::Keep, Verdict::Repeat),
        (Work::Checkpoint, _) if !changes.shape.is_empty() => Verdict::Repeat(changes.reason()),
        (Work::Checkpoint, Wish::None) if !changes.inputs.is_empty() => Verdict::Repeat(format!(
            "{}; to continue from its checkpoint anyway, use --keep-checkpoints or keep_checkpoints=True",
            Reuse::reason(changes.inputs.clone())
        )),
        (Work::Checkpoint, _) => Verdict::Resume,
    }
}
