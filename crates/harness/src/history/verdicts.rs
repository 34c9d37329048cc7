//! What a test has found out about the user's layout and workflows. A mistake there is not a broken promise of Meson.

use meson_protocol::api::Loss;
use meson_protocol::curves::Point;
use meson_protocol::survival::weaknesses;
use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdicts {
    /// Empty: the cluster is not the copy of a configuration.
    pub layout: Vec<PartVerdict>,
    pub workflows: Vec<WorkflowVerdict>,
}

impl Verdicts {
    /// Returns a sentence with its remedy for each weakness of the layout.
    #[must_use]
    pub fn weaknesses(&self) -> Vec<String> {
        weaknesses(&Vec::from_iter(
            self.layout.iter().map(|it| it.loss.clone()),
        ))
    }

    #[must_use]
    pub fn mistakes(&self) -> usize {
        let of_workflows = self.workflows.iter().map(|it| it.mistakes.len());
        self.weaknesses().len() + of_workflows.sum::<usize>()
    }
}

/// The prediction for one part of the layout, and its test.
#[derive(Clone, Debug, Serialize)]
pub struct PartVerdict {
    #[serde(flatten)]
    pub loss: Loss,
    /// Whether the prediction was right. `None`: the test did not take this part away.
    pub confirmed: Option<bool>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct WorkflowVerdict {
    /// The file or the command.
    pub name: String,
    /// The runs without a fault.
    pub rehearsals: Vec<String>,
    pub trials: Vec<Trial>,
    pub mistakes: Vec<Mistake>,
    /// Results that differ even without a fault.
    pub not_comparable: Vec<String>,
    /// The faults that were left out, with the reason.
    pub not_tested: Vec<String>,
    /// Why the test cannot say that the workflow is right, each with a remedy.
    pub doubts: Vec<String>,
    #[serde(skip)]
    pub plots: Vec<Plot>,
}

impl WorkflowVerdict {
    /// Returns whether the user's check has failed. The outside state is then wrong for all later checks.
    pub(crate) fn has_failed_check(&self) -> bool {
        self.mistakes
            .iter()
            .any(|it| it.kind == MistakeKind::CheckFails)
    }

    /// Adds a mistake, unless the step has one of this kind already.
    pub(crate) fn blame(&mut self, mistake: Mistake) {
        let is_same = |it: &Mistake| (it.kind, &it.step) == (mistake.kind, &mistake.step);
        if !self.mistakes.iter().any(is_same) {
            self.mistakes.push(mistake);
        }
    }
}

/// One run with aimed faults.
#[derive(Clone, Debug, Serialize)]
pub struct Trial {
    pub run: String,
    /// Its faults, like `SIGKILL before the end`.
    pub name: String,
    pub hits: Vec<Hit>,
    /// The number of compared values, files and curves, and of passed checks.
    pub compared: usize,
}

/// One fault in one step.
#[derive(Clone, Debug, Serialize)]
pub struct Hit {
    /// With its iteration, like `fit[3]`. A step of a called workflow is like `inner/fit`.
    pub step: String,
    pub fault: String,
    pub reaction: Reaction,
    /// The time of the work that the step did again.
    pub lost_ms: u64,
    pub result: Likeness,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reaction {
    /// From its checkpoint.
    Resumed,
    /// From its beginning.
    Restarted,
    /// To another region.
    Moved,
    /// For the lost region.
    Waited,
    /// It needed no further attempt.
    Finished,
    Failed,
}

impl Reaction {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Resumed => "resumed",
            Self::Restarted => "restarted",
            Self::Moved => "moved",
            Self::Waited => "waited",
            Self::Finished => "finished",
            Self::Failed => "FAILED",
        }
    }
}

/// The results of a step, beside those of the rehearsals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Likeness {
    Same,
    /// Most are the same, and the others are not comparable.
    PartlySame,
    Differs,
    NotComparable,
    /// It has no results, or the run has failed.
    Nothing,
}

impl Likeness {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Same => "same",
            Self::PartlySame => "same where comparable",
            Self::Differs => "DIFFERS",
            Self::NotComparable => "not comparable",
            Self::Nothing => "-",
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Mistake {
    pub kind: MistakeKind,
    /// Empty: it is not known.
    pub step: String,
    pub run: String,
    pub text: String,
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MistakeKind {
    ResultDiffers,
    CheckpointIgnored,
    RunFails,
    RunHangs,
    CheckFails,
    LocalFile,
    CannotMove,
}

/// One curve without and with faults.
#[derive(Clone, Debug)]
pub struct Plot {
    pub step: String,
    pub metric: String,
    pub undisturbed: Vec<Point>,
    pub disturbed: Vec<Point>,
    /// The name of the trial.
    pub trial: String,
    pub first_difference: Option<i64>,
}
