//! Turns the end of a run with faults into mistakes, and into the result of each interrupted step.

use std::collections::BTreeSet;

use anyhow::Result;
use meson_core::definition::{Definition, Join, NodeKind};

use super::aim::Place;
use super::causes::{self, Circumstances};
use super::compare::{Comparison, Unclear, Why};
use super::contents::Contents;
use super::doubts::{MOST_NAMED, versions};
use super::ignored;
use super::results::{Curve, Left, Results};
use super::session::{Ending, Session};
use super::subject::is_of_user;
use crate::history::verdicts::{Doubt, Mistake, MistakeKind, Plot, WorkflowVerdict};
use crate::history::{What, slowness};

const MOST_PLOTS: usize = 12;
const MOST_POINTS: usize = 400;

/// The runs of a workflow without a fault.
pub(super) struct Reference {
    pub(super) results: Vec<Results>,
    /// With the calls of a dynamic workflow.
    pub(super) definition: Definition,
}

/// The comparisons of all steps of a run, in the order in which they have ended.
pub(super) type Comparisons = Vec<(Place, Comparison)>;

impl Reference {
    pub(super) fn is_of_user(&self, place: &Place) -> bool {
        let step = self.definition.step_named(&place.step);
        step.is_none_or(|(_, it)| is_of_user(it))
    }

    pub(super) async fn compare(
        &self,
        session: &Session,
        disturbed: &Results,
    ) -> Result<Comparisons> {
        let (asker, mut all) = (session.asker(), Vec::new());
        let is_by_chance = self.has_other_winners(disturbed);
        for (place, found) in disturbed.iter().filter(|(it, _)| self.is_of_user(it)) {
            let rehearsals = self.results.iter().map(|it| it.get(place).cloned());
            let Some(mut rehearsals) = Option::<Vec<Left>>::from_iter(rehearsals) else {
                continue;
            };
            let mut found = found.clone();
            let outputs = rehearsals
                .iter_mut()
                .chain([&mut found])
                .map(|it| &mut it.outputs);
            let contents = Contents {
                asker: &asker,
                folder: &session.folder,
                ignored: &session.own.ignored,
                comparer: session.comparer.as_ref(),
                unanswered: Default::default(),
            };
            contents.open("", outputs.collect()).await?;
            let mut ignored = BTreeSet::new();
            for left in rehearsals.iter_mut().chain([&mut found]) {
                ignored::hide_folders(&mut left.outputs, &session.work_folders());
                ignored.extend(ignored::remove(left, &session.own.ignored));
            }
            let mut comparison = Comparison {
                ignored,
                ..Comparison::of(&rehearsals, &found)
            };
            for Unclear { name, why, .. } in &mut comparison.unclear {
                if let (Why::Unreadable(text, _), Some(reason)) =
                    (why, contents.unanswered.borrow().get(name))
                {
                    *text = format!("{text}; {reason}");
                }
            }
            if is_by_chance && !comparison.is_equal_where_stable() {
                comparison.differences.clear();
                comparison.curves.clear();
                comparison.unclear.retain(|it| it.why == Why::Random);
                comparison.unclear.push(Unclear {
                    title: "its result, because other trials or branches have won".to_owned(),
                    name: String::new(),
                    why: Why::OtherWinners,
                });
            }
            all.push((found.finished_at, place.clone(), comparison));
        }
        all.sort_by(|a, b| (a.0.is_none(), &a.0).cmp(&(b.0.is_none(), &b.0)));
        Ok(all.into_iter().map(|(_, place, it)| (place, it)).collect())
    }

    /// Returns whether the order of the steps has decided which of them succeed. A fault may change that order.
    fn has_other_winners(&self, disturbed: &Results) -> bool {
        let is_contest = |kind: &NodeKind| match kind {
            NodeKind::Step(step) => step.search.is_some(),
            kind => matches!(
                kind,
                NodeKind::Parallel {
                    join: Join::Any,
                    ..
                }
            ),
        };
        let winners = |results: &Results| {
            BTreeSet::from_iter(
                results
                    .iter()
                    .filter(|(_, it)| it.has_succeeded)
                    .map(|(place, _)| place.clone()),
            )
        };
        self.definition.nodes.iter().any(|it| is_contest(&it.kind))
            && self
                .results
                .iter()
                .any(|it| winners(it) != winners(disturbed))
    }

    /// Returns whether this is a trial of a search. Faults can let it train for longer than in a rehearsal.
    pub(super) fn is_trial(&self, place: &Place) -> bool {
        let step = self.definition.step_named(&place.step);
        step.is_some_and(|(_, it)| it.search.is_some())
    }

    /// Returns the mistake in a run that has not succeeded. `faults` is like `SIGKILL halfway`.
    /// `None`: it has succeeded, Meson is at fault, or the machine was too slow, which the verdict then states.
    pub(super) fn failure(
        &self,
        session: &Session,
        verdict: &mut WorkflowVerdict,
        (run, ending): (&str, &Ending),
        faults: &str,
    ) -> Option<Mistake> {
        let (kind, step, text) = match ending {
            Ending::Succeeded(_)
            | Ending::Failed {
                is_of_user: false, ..
            } => return None,
            Ending::Failed { step, error, .. } => (
                MistakeKind::RunFails,
                step.clone(),
                format!("the run fails after {faults}: {error}"),
            ),
            Ending::Hung { why, .. } => (
                MistakeKind::RunHangs,
                String::new(),
                format!(
                    "the run does not end within {} s after {faults}:\n{why}",
                    session.own.limit.as_secs()
                ),
            ),
        };
        let run = run.to_owned();
        session.recorder.note(What::Blamed { run: run.clone() });
        if let Ending::Hung { at, .. } = ending
            && let Some(excuse) = slowness::excuse(&session.recorder.entries(), *at)
        {
            verdict.doubt(Doubt::new("slow_machine", "", format!("{text}\n{excuse}")));
            return None;
        }
        let remedy = self.remedy(&step, causes::REPEATABLE);
        Some(Mistake {
            kind,
            step,
            run,
            text,
            remedy,
        })
    }

    /// Returns the `usual` remedy, unless the step is a dynamic function.
    pub(super) fn remedy(&self, step: &str, usual: &str) -> String {
        let step = self.definition.step_named(step);
        let is_function = step.is_some_and(|(_, it)| it.dynamic.is_some());
        if is_function { causes::REPLAY } else { usual }.to_owned()
    }

    /// Adds the curves of a run to the plots. One that differs replaces one that does not.
    pub(super) fn plot(
        &self,
        verdict: &mut WorkflowVerdict,
        trial: &str,
        disturbed: &Results,
        comparisons: &Comparisons,
    ) {
        let points = |results: &Results, place: &Place, metric: &str| {
            let curve: &Curve = results.get(place)?.curves.get(metric)?;
            let every = curve.len().div_ceil(MOST_POINTS).max(1);
            Some(Vec::from_iter(
                curve
                    .iter()
                    .step_by(every)
                    .map(|(step, value)| (*step, *value)),
            ))
        };
        for (place, comparison) in comparisons {
            for (metric, first_difference) in &comparison.curves {
                let plot = Plot {
                    step: place.to_string(),
                    metric: metric.clone(),
                    undisturbed: self
                        .results
                        .first()
                        .and_then(|it| points(it, place, metric))
                        .unwrap_or_default(),
                    disturbed: points(disturbed, place, metric).unwrap_or_default(),
                    trial: trial.to_owned(),
                    first_difference: *first_difference,
                };
                let known = verdict
                    .plots
                    .iter_mut()
                    .find(|it| (&it.step, &it.metric) == (&plot.step, &plot.metric));
                match known {
                    Some(known)
                        if known.first_difference.is_none() && first_difference.is_some() =>
                    {
                        *known = plot
                    }
                    Some(_) => {}
                    None => verdict.plots.push(plot),
                }
            }
        }
        verdict
            .plots
            .sort_by_key(|it| it.first_difference.is_none());
        verdict.plots.truncate(MOST_PLOTS);
    }
}

/// Returns the mistake of the first step that differs. `faults` names those that a step has got, and what it has done.
pub(super) fn difference(
    run: &str,
    comparisons: &Comparisons,
    faults: impl Fn(&Place) -> (String, Circumstances),
) -> Option<Mistake> {
    let mut differing = comparisons
        .iter()
        .filter(|(_, it)| !it.differences.is_empty());
    let (place, first) = differing.next()?;
    let (faults, circumstances) = faults(place);
    let mut text = format!("step {place} differs after {faults}");
    let named = &first.differences[..first.differences.len().min(MOST_NAMED)];
    for in_file in named.chunk_by(|a, b| a.files == b.files) {
        text.extend(in_file.iter().map(|it| format!("\n{}", it.text)));
        text.push_str(&versions(in_file[0].files.as_ref()));
    }
    if let Some(more @ 1..) = first.differences.len().checked_sub(MOST_NAMED) {
        text.push_str(&format!("\n{more} more of its results differ"));
    }
    let later = BTreeSet::from_iter(
        differing
            .map(|(it, _)| it.step.as_str())
            .filter(|it| *it != place.step),
    );
    if !later.is_empty() {
        text.push_str(&format!(
            "\nlater steps differ too: {}",
            Vec::from_iter(later).join(", ")
        ));
    }
    Some(Mistake {
        kind: MistakeKind::ResultDiffers,
        step: place.step.clone(),
        run: run.to_owned(),
        text,
        remedy: causes::of(first, circumstances),
    })
}

/// Returns the mistake for a failed check. `faults` names what the run has got.
pub(super) fn failed_check(run: &str, faults: &str, problem: &str) -> Mistake {
    Mistake {
        kind: MistakeKind::CheckFails,
        step: String::new(),
        run: run.to_owned(),
        text: format!("after {faults}, {problem}"),
        remedy: "a step can run twice; give each outside effect a key, such as the id of the run, and skip it if that key exists"
            .to_owned(),
    }
}
