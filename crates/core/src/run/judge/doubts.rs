//! Work that may be wrong, although no change is certain. Neither keeping nor repeating it is safe, so the user decides.

use super::OwnChanges;
use crate::definition::{Batching, Program, Step, StepKind};
use crate::run::plan::Plan;
use crate::run::reads::{Extent, Reads};
use crate::run::records::MemoryRecords;

/// A refusal explains this many steps.
const EXPLAINED: usize = 3;

/// What a step declares about the outside files that no executor has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unseen {
    /// There are none: it has `observe=False`, or is a program of Meson.
    None,
    /// There are none if it runs in a container, which has no mounts.
    UnlessInContainer,
    Possible,
}

impl Unseen {
    #[must_use]
    pub fn of(step: &Step) -> Self {
        let is_own = step.program() == Program::Install
            || Batching::of(step).is_some()
            || step.only_passes_values();
        match &step.kind {
            _ if is_own || step.options.unobserved => Self::None,
            // Any other mount is a folder of the project.
            StepKind::Docker { mounts, .. }
                if mounts.iter().any(|it| it.0.starts_with(['/', '$'])) =>
            {
                Self::Possible
            }
            StepKind::Docker { .. } => Self::UnlessInContainer,
            _ if step.image.is_some() => Self::UnlessInContainer,
            _ => Self::Possible,
        }
    }

    /// Returns the doubt about the files that a record lacks.
    #[must_use]
    pub fn doubt(self, reads: &Reads) -> Option<String> {
        let reader = match (self, reads.extent) {
            (Self::None, _) | (_, Extent::Whole) | (Self::UnlessInContainer, Extent::Unknown) => {
                return None;
            }
            // It stands for an attempt without any record.
            _ if *reads == Reads::unknown() => return None,
            _ if reads.unseen.is_empty() => "it".to_owned(),
            _ => format!("its program {}", reads.unseen),
        };
        Some(format!(
            "{reader} may have read outside files that Meson has not seen"
        ))
    }
}

/// Returns false if no work of a run can be in doubt, whatever has changed since.
///
/// Each doubt needs a record that lacks something, or a file that the run has written.
#[must_use]
pub fn may_doubt(plan: &Plan, records: &MemoryRecords) -> bool {
    let own = OwnChanges::of_run(plan, records, false);
    own.has_unseen || own.has_written()
}

/// What the user must decide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    pub problem: String,
    pub remedy: String,
}

impl Question {
    /// Takes steps with their reasons. `repeat` is the option that runs a step again.
    pub(crate) fn about<'s>(
        steps: impl IntoIterator<Item = (&'s String, &'s String)>,
        repeat: &str,
    ) -> Option<Self> {
        let steps = Vec::from_iter(steps);
        let explained = steps.iter().take(EXPLAINED);
        let mut reasons =
            Vec::from_iter(explained.map(|(step, why)| format!("step {step} is in doubt ({why})")));
        if steps.len() > EXPLAINED {
            reasons.push(format!("and {} more", steps.len() - EXPLAINED));
        }
        let reuse = Vec::from_iter(steps.iter().map(|it| format!("--reuse {}", it.0))).join(" ");
        let again = if steps.len() > 1 {
            "STEP"
        } else {
            steps.first()?.0
        };
        Some(Self {
            problem: reasons.join(", "),
            remedy: format!(
                "to keep the earlier work, add `{reuse}`; to do it again, add `{repeat} {again}`"
            ),
        })
    }

    /// Returns it as an error.
    pub(crate) fn refusing(&self, action: &str) -> String {
        format!("cannot {action}: {}; {}", self.problem, self.remedy)
    }
}
