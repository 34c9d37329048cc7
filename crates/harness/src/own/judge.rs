//! Turns the end of a run with faults into mistakes, and into the result of each interrupted step.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use meson_core::definition::{Definition, Join, NodeKind};

use super::aim::{Habit, Place};
use super::compare::{Comparison, ignore};
use super::contents::Contents;
use super::results::{Curve, Left, Results};
use super::session::{Ending, Session};
use super::subject::is_of_user;
use crate::history::What;
use crate::history::verdicts::{Likeness, Mistake, MistakeKind, Plot, Reaction, WorkflowVerdict};

const USUAL_CAUSES: &str = "usually the checkpoint lacks a part of the state: the optimizer or its schedule, a random state, or the \
    position in the data. Or the step repeats or skips an epoch after it has loaded the checkpoint, or keeps a file outside of it. If the \
    difference does not matter, add --ignore NAME";
const REPLAY: &str = "a dynamic function runs again after a fault, and must make the same calls; read clocks, random numbers and \
    outside data in a step";
const REPEATABLE: &str = "a step can run again after any part of its work; make it safe to repeat, and let it end if its \
    checkpoint has all the work";
const MOST_PLOTS: usize = 12;
const MOST_POINTS: usize = 400;
/// The differences that a mistake names.
const MOST_NAMED: usize = 3;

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
        let contents = Contents {
            asker: &asker,
            folder: &session.folder,
        };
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
            contents.open(outputs.collect()).await?;
            for left in rehearsals.iter_mut().chain([&mut found]) {
                ignore(left, &session.own.ignored);
            }
            let mut comparison = Comparison::of(&rehearsals, &found);
            if is_by_chance && !std::mem::take(&mut comparison.differences).is_empty() {
                let name = "its result, because other trials or branches have won";
                comparison.unstable.push(name.to_owned());
                comparison.curves.clear();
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

    /// Returns the mistake in a run that has not succeeded. `None`: it has, or Meson is at fault. `faults` is like `SIGKILL halfway`.
    pub(super) fn failure(
        &self,
        session: &Session,
        run: &str,
        ending: &Ending,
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
            Ending::Hung(why) => (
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
        let remedy = self.remedy(&step, REPEATABLE);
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
        let is_function = step.is_some_and(|(_, it)| it.options.dynamic);
        if is_function { REPLAY } else { usual }.to_owned()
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

/// Returns the mistake of the first step that differs. `faults` names those that a step has got.
pub(super) fn difference(
    run: &str,
    comparisons: &Comparisons,
    faults: impl Fn(&Place) -> String,
) -> Option<Mistake> {
    let mut differing = comparisons
        .iter()
        .filter(|(_, it)| !it.differences.is_empty());
    let (place, first) = differing.next()?;
    let mut text = format!("step {place} differs after {}", faults(place));
    text.extend(
        first
            .differences
            .iter()
            .take(MOST_NAMED)
            .map(|it| format!("\n{it}")),
    );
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
        remedy: USUAL_CAUSES.to_owned(),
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

/// Returns why the trials do not show that a workflow is right.
pub(super) fn doubts(verdict: &WorkflowVerdict, habits: &BTreeMap<Place, Habit>) -> Vec<String> {
    const SEEDS: &str = "set all seeds, or name what does not matter with --ignore";
    let hits = Vec::from_iter(verdict.trials.iter().flat_map(|it| &it.hits));
    if hits.is_empty() {
        return vec![
            "no step was interrupted; choose parameters with which the steps run".to_owned(),
        ];
    }
    if verdict.trials.iter().all(|it| it.compared == 0) && !verdict.not_comparable.is_empty() {
        return vec![format!("all results differ even without a fault; {SEEDS}")];
    }
    let mut doubts = BTreeSet::new();
    for (place, habit) in habits {
        let own = Vec::from_iter(hits.iter().filter(|it| it.step == place.to_string()));
        let resumed = Vec::from_iter(own.iter().filter(|it| it.reaction == Reaction::Resumed));
        let step = &place.step;
        if habit.has_state && habit.saves == 0 && !own.is_empty() && resumed.is_empty() {
            doubts.insert(format!(
                "step {step} writes to its checkpoint folder, but never commits it, so it restarts after each fault; call meson.checkpoint() after each save"
            ));
        }
        if resumed
            .iter()
            .any(|it| it.result == Likeness::NotComparable)
        {
            doubts.insert(format!(
                "step {step} resumes, but half or more of its results differ even without a fault; {SEEDS}"
            ));
        }
    }
    doubts.into_iter().collect()
}

/// Returns a line for each step with results that differ between the rehearsals.
pub(super) fn not_comparable<'a>(
    comparisons: impl Iterator<Item = &'a (Place, Comparison)>,
) -> Vec<String> {
    let mut by_step = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (place, comparison) in comparisons.filter(|(_, it)| !it.unstable.is_empty()) {
        by_step
            .entry(&place.step)
            .or_default()
            .extend(comparison.unstable.iter().map(String::as_str));
    }
    let line = |(step, names): (&str, BTreeSet<&str>)| {
        let more = names.len().saturating_sub(MOST_NAMED);
        let more = if more > 0 {
            format!(", and {more} more")
        } else {
            String::new()
        };
        let names = Vec::from_iter(names.into_iter().take(MOST_NAMED));
        format!("step {step}: {}{more}", names.join(", "))
    };
    by_step.into_iter().map(line).collect()
}
