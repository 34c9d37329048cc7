//! States why the trials do not show that a workflow is right. Everything here is pure.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::text::readable_shell_word;

use super::aim::{Habits, Place};
use super::compare::{Comparison, Files, Unclear, Why};
use crate::history::verdicts::{Doubt, Likeness, Reaction, WorkflowVerdict};
use crate::settings::OwnWorkflows;

/// The results that a sentence names.
pub(super) const MOST_NAMED: usize = 3;
/// The results for which it gives `--ignore`.
const MOST_IGNORED: usize = 20;

/// Returns the doubts that do not depend on single results.
pub(super) fn of_faults(verdict: &WorkflowVerdict, habits: &Habits) -> Vec<Doubt> {
    let hits = Vec::from_iter(verdict.trials.iter().flat_map(|it| &it.hits));
    if hits.is_empty() {
        let text = "no step was interrupted; choose parameters with which the steps run";
        return vec![Doubt::new("not_interrupted", "", text)];
    }
    let mut doubts = Vec::new();
    let has_compared = verdict.trials.iter().any(|it| it.compared > 0);
    if !has_compared && !verdict.not_comparable.is_empty() {
        let text = "all results differ even without a fault; set all seeds";
        doubts.push(Doubt::new("all_random", "", text));
    }
    for (place, habit) in habits {
        let own = Vec::from_iter(hits.iter().filter(|it| it.step == place.to_string()));
        let has_resumed = own.iter().any(|it| it.reaction == Reaction::Resumed);
        let step = &place.step;
        // The call of a workflow has the result of its steps.
        let is_seen_elsewhere = step.contains('/')
            || verdict
                .trials
                .iter()
                .any(|it| it.has_passed_check.is_some());
        let (kind, text) = match () {
            () if own.is_empty() => continue,
            () if habit.has_state && habit.saves == 0 && !has_resumed => (
                "never_commits",
                "writes to its checkpoint folder, but never commits it, so it restarts after each fault; call meson.checkpoint() after each \
                 save, or test an unchanged script with --resume in place of --checkpoint",
            ),
            () if habit.resumes && habit.saves == 0 => (
                "never_saves",
                "should resume by itself, but the test has seen no save: after a restart, it reads no file that it has written; let it save in \
                 its working directory, and load from there",
            ),
            () if has_resumed
                && !is_seen_elsewhere
                && own.iter().all(|it| it.result == Likeness::Nothing) =>
            {
                (
                    "no_results",
                    "resumes, but has no result to compare; return its model, log a curve, or add --check",
                )
            }
            () => continue,
        };
        doubts.push(Doubt::new(kind, step, format!("step {step} {text}")));
    }
    doubts
}

/// Returns the doubts about the results of one step. `has_resumed`: it has continued from a checkpoint in this run.
pub(super) fn of_results(
    step: &str,
    all: &[&Comparison],
    has_resumed: bool,
    options: &OwnWorkflows,
) -> Vec<Doubt> {
    let unclear = BTreeSet::from_iter(all.iter().flat_map(|it| &it.unclear));
    let (mut doubts, mut names) = (Vec::new(), BTreeSet::new());
    let (mut unreadable, others): (Vec<&Unclear>, Vec<&Unclear>) = unclear
        .into_iter()
        .partition(|it| matches!(it.why, Why::Unreadable(..)));
    unreadable.retain(|it| names.insert(&it.name));
    if !unreadable.is_empty() {
        let mut text =
            format!("step {step} has results that differ after faults, but that proves no mistake");
        for it in unreadable.iter().take(MOST_NAMED) {
            if let Why::Unreadable(how, files) = &it.why {
                text.push_str(&format!(
                    "\n{}: {how}{}",
                    it.title,
                    versions(files.as_ref())
                ));
            }
        }
        if options.compare.is_none()
            && unreadable
                .iter()
                .any(|it| matches!(it.why, Why::Unreadable(_, Some(_))))
        {
            text.push_str("\nlook at both versions, or give the test a command that compares them, with --compare COMMAND");
        }
        text.push_str(&ignoring(&unreadable, "only if they do not matter"));
        doubts.push(Doubt::new("unreadable", step, text));
    }
    if has_resumed && !others.is_empty() {
        let with = |why: Why| {
            Vec::from_iter(
                others
                    .iter()
                    .filter(|it| it.why == why)
                    .map(|it| it.title.as_str()),
            )
        };
        let mut text = format!("step {step} resumes, but not all of its results were compared");
        for (titles, reason) in [
            (
                with(Why::Random),
                "different even without a fault; set all seeds",
            ),
            (
                with(Why::NoPoints),
                "no point at the usual steps after the faults",
            ),
            (with(Why::OtherWinners), "a fault can change their order"),
        ] {
            if !titles.is_empty() {
                text.push_str(&format!("\n{}: {reason}", listed(&titles)));
            }
        }
        text.push_str(&ignoring(&others, "if they do not matter, like a duration"));
        doubts.push(Doubt::new("not_compared", step, text));
    }
    doubts
}

/// Returns a line with the options that leave out these results.
fn ignoring(results: &[&Unclear], condition: &str) -> String {
    let names = BTreeSet::from_iter(
        results
            .iter()
            .map(|it| it.name.as_str())
            .filter(|it| !it.is_empty()),
    );
    let option = |name: &&str| match name.starts_with('-') {
        true => format!(" --ignore={}", readable_shell_word(name)),
        false => format!(" --ignore {}", readable_shell_word(name)),
    };
    let options = String::from_iter(names.iter().take(MOST_IGNORED).map(option));
    match names.len() {
        0 => String::new(),
        1..=MOST_IGNORED => format!("\n{condition}, add{options}"),
        all => format!(
            "\n{condition}, add{options}; {} more follow",
            all - MOST_IGNORED
        ),
    }
}

/// Returns two lines with the paths of a file.
pub(super) fn versions(files: Option<&Files>) -> String {
    files.map_or_else(String::new, |[usual, disturbed]| {
        format!("\n  without a fault: {usual}\n  after the faults: {disturbed}")
    })
}

fn listed(titles: &[&str]) -> String {
    let named = titles[..titles.len().min(MOST_NAMED)].join(", ");
    match titles.len().saturating_sub(MOST_NAMED) {
        0 => named,
        more => format!("{named}, and {more} more"),
    }
}

/// Returns a line for each step with results that differ between the rehearsals.
pub(super) fn not_comparable<'a>(
    comparisons: impl Iterator<Item = &'a (Place, Comparison)>,
) -> Vec<String> {
    let mut by_step = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (place, comparison) in comparisons {
        for it in comparison.random() {
            by_step.entry(&place.step).or_default().insert(&it.title);
        }
    }
    let line = |(step, titles): (&str, BTreeSet<&str>)| {
        format!("step {step}: {}", listed(&Vec::from_iter(titles)))
    };
    by_step.into_iter().map(line).collect()
}
