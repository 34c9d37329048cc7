//! Decides whether earlier work of a step is still right. A repeat can be wrong too, so the user decides about work in doubt.
//!
//! ```text
//!   key of the step ──────────────┐
//!   Reads of its attempt ─┐       ├──► Changes ──► judge ──► keep, resume, repeat or ask
//!   Present ──────────────┴───────┤
//!   cleanups (`undone`) ──────────┘
//! ```
//!
//! | the work is in | caller |
//! |---|---|
//! | the cache | [`Cached`] |
//! | the same run, before a retry | [`outdated`](super::outdated) |
//! | the run that `--from` names | [`takeover`](super::takeover) |
//!
//! docs/reference/reuse.md has the rules for users.

mod cached;
mod doubts;
mod outside;
mod own;
mod present;
mod site;

pub use self::cached::{Cached, Provenance};
pub use self::doubts::{Question, Unseen, may_doubt};
pub use self::own::OwnChanges;
pub use self::present::{Change, Files, Present, Subject};
pub use self::site::{Sight, Sights, Site, Stamp};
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
    /// Whether one of them is on the machine, so that the user has not made it in the workflow.
    pub is_of_machine: bool,
    /// Why Meson may have missed a change. A retry continues its own run, and so ignores this.
    pub doubt: Option<String>,
    /// A change after which both keeping and repeating the work can be wrong.
    pub conflict: Option<String>,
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
        self.is_of_machine |= other.is_of_machine;
        self.doubt = self.doubt.take().or(other.doubt);
        self.conflict = self.conflict.take().or(other.conflict);
    }

    /// Adds to the reason for a repeat how to avoid it, if the user may not have meant to cause it.
    pub(super) fn with_remedy(&self, why: String, step: &str) -> String {
        match why != ASKED && (self.is_of_machine || !self.alter_work()) {
            true => with_reuse(&why, step),
            false => why,
        }
    }

    fn reason(&self) -> String {
        Reuse::reason([&self.shape[..], &self.inputs, &self.code].concat())
    }
}

/// Adds to the reason for a repeat how to avoid it.
pub(super) fn with_reuse(why: &str, step: &str) -> String {
    format!("{why}; to keep its result, use --reuse {step}")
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
    /// The user must decide, for this reason. A cached step has no effects, so it runs again instead.
    Ask(String),
}

#[must_use]
pub fn judge(work: Work, changes: &Changes, wish: Wish) -> Verdict {
    let question = changes.conflict.clone().or(changes.doubt.clone());
    match (work, wish) {
        (_, Wish::Repeat) => Verdict::Repeat(ASKED.to_owned()),
        (Work::Result, Wish::Reuse) => Verdict::Keep,
        (Work::Result, _) => match (changes.alter_work(), &changes.undone) {
            (true, Some(why)) => Verdict::Repeat(format!("{}, and {why}", changes.reason())),
            (true, None) => Verdict::Repeat(changes.reason()),
            (false, Some(why)) => Verdict::Repeat(why.clone()),
            (false, None) => question.map_or(Verdict::Keep, Verdict::Ask),
        },
        (Work::Checkpoint, _) if !changes.shape.is_empty() => Verdict::Repeat(changes.reason()),
        (Work::Checkpoint, Wish::None) if !changes.inputs.is_empty() => Verdict::Repeat(format!(
            "{}; to continue from its checkpoint anyway, use --keep-checkpoints or keep_checkpoints=True",
            Reuse::reason(changes.inputs.clone())
        )),
        (Work::Checkpoint, Wish::None) => question.map_or(Verdict::Resume, Verdict::Ask),
        (Work::Checkpoint, _) => Verdict::Resume,
    }
}
