//! Names the causes that fit what a step has shown. Everything here is pure.

use super::compare::{Comparison, Evidence};
use super::stored::Lines;
use crate::history::verdicts::Reaction;

pub(super) const REPLAY: &str = "a dynamic function runs again after a fault, and must make the same calls; read random numbers and \
    outside data in a step";
pub(super) const REPEATABLE: &str = "a step can run again after any part of its work; make it safe to repeat, and let it end if its \
    checkpoint has all the work";
pub(super) const HALF_WRITTEN: &str = "a kill during a save leaves files that are incomplete, or do not belong together; write the whole \
    state to a new file or folder and then rename it, or skip an incomplete save when you load";

/// What has happened to a step in a run with faults.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circumstances {
    /// `None`: it has got no aimed fault.
    pub(super) reaction: Option<Reaction>,
    pub(super) has_repeated_saves: bool,
    /// Whether the step differs only after a notice.
    pub(super) is_by_notice: bool,
    /// Whether it differs only after a kill during its own writes.
    pub(super) is_by_writes: bool,
}

/// Returns the causes of a difference.
pub(super) fn of(comparison: &Comparison, circumstances: Circumstances) -> String {
    let has = |evidence| {
        comparison
            .differences
            .iter()
            .any(|it| it.evidence == evidence)
    };
    let has_curve = has(Evidence::Curve);
    let has_values = has_curve || has(Evidence::Value) || has(Evidence::Text(Lines::Changed));
    let causes = [
        (
            has(Evidence::Name) && !has_values,
            "only a text differs, so it depends on a value that the checkpoint lacks, or on the files that an earlier attempt has left",
        ),
        (
            has(Evidence::Missing),
            "a missing file or field was written by an earlier attempt, and is not in the checkpoint",
        ),
        (
            has(Evidence::Text(Lines::Lost)),
            "lines are lost if a resumed step overwrites the file, or if the file is not in the checkpoint",
        ),
        (
            has(Evidence::Text(Lines::Added)),
            "lines are doubled if a resumed step appends them again; remove those after the checkpoint first",
        ),
        (
            has_values && circumstances.has_repeated_saves,
            "the step has saved more often than without a fault, so it may repeat an epoch that its checkpoint already contains",
        ),
        (
            has_values,
            of_values(has_curve, comparison.curves.is_empty(), circumstances),
        ),
    ];
    match circumstances.is_by_writes {
        true => HALF_WRITTEN.to_owned(),
        false => Vec::from_iter(causes.iter().filter(|it| it.0).map(|it| it.1)).join("\n"),
    }
}

fn of_values(curve_differs: bool, has_no_curve: bool, it: Circumstances) -> &'static str {
    match it.reaction {
        Some(Reaction::Resumed) if it.is_by_notice => {
            "only a notice has this effect, so the save after it differs from the others; save between two epochs, with the whole state"
        }
        Some(Reaction::Resumed) if curve_differs => {
            "the training itself changes, so the checkpoint lacks a part of its state, such as the optimizer, its schedule, a random state \
             or the position in the data"
        }
        Some(Reaction::Resumed) if has_no_curve => {
            "the checkpoint lacks a value on which this result depends, such as a random state or the best score; a curve would show when it changes"
        }
        Some(Reaction::Resumed) => {
            "the curves are equal, so the checkpoint lacks a value that does not affect them, such as the best score, a patience or an average"
        }
        Some(Reaction::Restarted) => {
            "the step has begun again, so it depends on something that its first attempt has changed outside of its folder"
        }
        _ => "the step depends on something outside of it that the faults have changed",
    }
}
