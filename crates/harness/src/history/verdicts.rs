//! What a test has found out about the user's layout and workflows. A mistake there is not a broken promise of Meson.

use std::collections::BTreeSet;

use meson_protocol::api::Loss;
use meson_protocol::curves::Point;
use meson_protocol::survival::{rows, weaknesses};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use crate::names::variant_name;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Verdicts {
    /// Empty: the cluster is not the copy of a configuration.
    pub layout: Vec<PartVerdict>,
    pub workflows: Vec<WorkflowVerdict>,
}

impl Verdicts {
    /// Returns each weakness of the layout that is not accepted: the names of its parts, and a sentence with its remedy.
    #[must_use]
    pub fn weaknesses(&self) -> Vec<(Vec<String>, String)> {
        let open = self.layout.iter().filter(|it| !it.is_accepted);
        let losses = Vec::from_iter(open.map(|it| it.loss.clone()));
        let weakness = |(_, alike): (String, &[Loss])| {
            Some((
                alike.iter().map(weakness_name).collect(),
                weaknesses(alike).pop()?,
            ))
        };
        rows(&losses).filter_map(weakness).collect()
    }

    /// Lets the findings with these names pass.
    pub(crate) fn accept(&mut self, names: &[String]) {
        for part in &mut self.layout {
            part.is_accepted =
                part.loss.remedy.is_some() && names.contains(&weakness_name(&part.loss));
        }
        for WorkflowVerdict {
            mistakes,
            doubts,
            accepted,
            ..
        } in &mut self.workflows
        {
            let mistakes = mistakes.extract_if(.., |it| names.contains(&it.name()));
            let doubts = doubts.0.extract_if(.., |it| names.contains(&it.name));
            let all = mistakes
                .map(|it| (it.name(), it.text))
                .chain(doubts.map(|it| (it.name, it.text)));
            accepted.extend(all.map(|(name, text)| Accepted { name, text }));
        }
    }

    /// Returns the names of the findings that are accepted.
    pub(crate) fn accepted(&self) -> BTreeSet<String> {
        let parts = self.layout.iter().filter(|it| it.is_accepted);
        let others = self.workflows.iter().flat_map(|it| &it.accepted);
        parts
            .map(|it| weakness_name(&it.loss))
            .chain(others.map(|it| it.name.clone()))
            .collect()
    }

    #[must_use]
    pub fn mistakes(&self) -> usize {
        let of_workflows = self.workflows.iter().map(|it| it.mistakes.len());
        self.weaknesses().len() + of_workflows.sum::<usize>()
    }
}

/// Shortens a long command for a message.
pub(crate) fn short_name(name: &str) -> String {
    match name.char_indices().nth(60) {
        Some((end, _)) if name.contains(' ') => format!("{}…", &name[..end]),
        _ => name.to_owned(),
    }
}

/// Returns the name of a finding for `--accept`.
fn finding_name(kind: &str, subject: &str) -> String {
    match subject {
        "" => kind.to_owned(),
        _ => format!("{kind}:{subject}"),
    }
}

fn weakness_name(loss: &Loss) -> String {
    finding_name(
        "weak_layout",
        loss.part().trim_end().replace(' ', "-").as_str(),
    )
}

/// The prediction for one part of the layout, and its test.
#[derive(Clone, Debug, Serialize)]
pub struct PartVerdict {
    #[serde(flatten)]
    pub loss: Loss,
    /// Whether the prediction was right. `None`: the test did not take this part away.
    pub confirmed: Option<bool>,
    #[serde(rename = "accepted")]
    pub is_accepted: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct WorkflowVerdict {
    /// The file or the command.
    pub name: String,
    /// The runs without a fault.
    pub rehearsals: Vec<String>,
    pub trials: Vec<Trial>,
    pub coverage: Vec<Coverage>,
    #[serde(serialize_with = "with_names")]
    pub mistakes: Vec<Mistake>,
    pub accepted: Vec<Accepted>,
    /// Results that differ even without a fault.
    pub not_comparable: Vec<String>,
    /// The faults that were left out, with the reason.
    pub not_tested: Vec<String>,
    #[serde(flatten)]
    pub doubts: Doubts,
    /// The values of `--ignore` that have left something out.
    pub ignored: BTreeSet<String>,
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

    /// Adds a doubt, unless there is one with its name.
    pub(crate) fn doubt(&mut self, doubt: Doubt) {
        if self.doubts.0.iter().all(|it| it.name != doubt.name) {
            self.doubts.0.push(doubt);
        }
    }
}

fn with_names<S: Serializer>(mistakes: &[Mistake], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Named<'a> {
        name: String,
        #[serde(flatten)]
        mistake: &'a Mistake,
    }
    let named = mistakes.iter().map(|mistake| Named {
        name: mistake.name(),
        mistake,
    });
    serializer.collect_seq(named)
}

/// Why the test cannot say that a workflow is right.
#[derive(Clone, Debug, Serialize)]
pub struct Doubt {
    /// For `--accept`.
    pub name: String,
    /// With the remedy.
    pub text: String,
}

impl Doubt {
    pub(crate) fn new(kind: &str, step: &str, text: impl Into<String>) -> Self {
        let (name, text) = (finding_name(kind, step), text.into());
        Self { name, text }
    }
}

/// In JSON, `unclear` has these, and `doubts` only their texts.
#[derive(Clone, Debug, Default)]
pub struct Doubts(pub Vec<Doubt>);

impl Serialize for Doubts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_map(Some(2))?;
        fields.serialize_entry("doubts", &Vec::from_iter(self.0.iter().map(|it| &it.text)))?;
        fields.serialize_entry("unclear", &self.0)?;
        fields.end()
    }
}

/// A mistake or a doubt that the user has named with `--accept`.
#[derive(Clone, Debug, Serialize)]
pub struct Accepted {
    pub name: String,
    pub text: String,
}

/// The checkpoints of one step, in the run that kills it after each.
#[derive(Clone, Debug, Serialize)]
pub struct Coverage {
    /// With its iteration.
    pub step: String,
    /// In a run without a fault.
    pub checkpoints: u32,
    pub killed_after: u32,
    /// The saves beyond `checkpoints`.
    pub repeated_saves: u32,
    /// The time of the work that it did twice, without its starts.
    pub repeated_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RunEnd {
    Succeeded,
    Failed,
    /// It was cancelled after the time limit.
    Hung,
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
    pub end: RunEnd,
    /// `None`: the user's check has not run.
    #[serde(rename = "passed_check")]
    pub has_passed_check: Option<bool>,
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
    /// Unclear: some are the same, and others were not compared.
    PartlySame,
    Differs,
    /// Unclear: half or more differ even without a fault.
    NotComparable,
    /// It has no results, or the run has failed.
    Nothing,
}

impl Likeness {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Same => "same",
            Self::PartlySame | Self::NotComparable => "unclear",
            Self::Differs => "DIFFERS",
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

impl Mistake {
    /// Returns its name for `--accept`.
    #[must_use]
    pub fn name(&self) -> String {
        finding_name(&variant_name(self.kind), &self.step)
    }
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
