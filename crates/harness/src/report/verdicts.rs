//! The verdicts on the user's layout and workflows, as rows for the terminal and the page.

use comfy_table::{ContentArrangement, Table, presets::NOTHING};
use meson_protocol::survival;

use crate::history::verdicts::{PartVerdict, Reaction, Verdicts, WorkflowVerdict};
use crate::scenarios::Outcome;

pub(super) const LAYOUT_HEAD: [&str; 3] = ["without", "what stops", "test"];
pub(super) const STEP_HEAD: [&str; 5] = ["step", "fault", "it", "lost work", "result"];
const WIDTH: u16 = 120;

/// Returns one sentence about the whole test.
pub(crate) fn headline(outcomes: &[Outcome]) -> String {
    let broken: usize = outcomes.iter().map(|it| it.violations.len()).sum();
    let mistakes = merged(outcomes).mistakes();
    let has_verdicts = outcomes
        .iter()
        .any(|it| !it.verdicts.layout.is_empty() || !it.verdicts.workflows.is_empty());
    let of_user = match mistakes {
        0 if outcomes.iter().any(Outcome::is_unclear) => {
            "The test found no mistake, but its verdict is unclear. ".to_owned()
        }
        0 if has_verdicts => "The test found no mistake of yours. ".to_owned(),
        0 => String::new(),
        1 => "The test found 1 mistake of yours. ".to_owned(),
        _ => format!("The test found {mistakes} mistakes of yours. "),
    };
    match broken {
        0 => format!("{of_user}Meson broke no promise."),
        1 => format!("{of_user}Meson broke a promise."),
        _ => format!("{of_user}Meson broke its promises {broken} times."),
    }
}

/// Returns the verdicts of several scenarios together. Only the first one aims faults.
pub(crate) fn merged(outcomes: &[Outcome]) -> Verdicts {
    let mut all = Verdicts::default();
    for Verdicts { layout, workflows } in outcomes.iter().map(|it| it.verdicts.clone()) {
        for part in layout {
            match all
                .layout
                .iter_mut()
                .find(|it| it.loss.part() == part.loss.part())
            {
                Some(known) => {
                    known.confirmed = known.confirmed.into_iter().chain(part.confirmed).min()
                }
                None => all.layout.push(part),
            }
        }
        for workflow in workflows {
            match all.workflows.iter_mut().find(|it| it.name == workflow.name) {
                Some(known) => workflow.mistakes.into_iter().for_each(|it| known.blame(it)),
                None => all.workflows.push(workflow),
            }
        }
    }
    all
}

/// Returns the cells of each row, and whether it is a weakness.
pub(super) fn layout_rows(parts: &[PartVerdict]) -> Vec<([String; 3], bool)> {
    let losses = Vec::from_iter(parts.iter().map(|it| it.loss.clone()));
    let mut rest = parts;
    let row = |(name, alike): (String, &[_])| {
        let own = rest.split_off(..alike.len()).unwrap_or_default();
        let with = |result| {
            Vec::from_iter(
                own.iter()
                    .filter(|it| it.confirmed == Some(result))
                    .map(|it| it.loss.name.as_str()),
            )
        };
        let test = match (with(false), with(true)) {
            (wrong, _) if !wrong.is_empty() => format!("WRONG for {}", wrong.join(", ")),
            (_, right) if right.is_empty() => "not tested".to_owned(),
            (_, right) if right.len() == own.len() => "confirmed".to_owned(),
            (_, right) => format!("confirmed for {}", right.join(", ")),
        };
        (
            [name, own[0].loss.summary(), test],
            own[0].loss.remedy.is_some(),
        )
    };
    survival::rows(&losses).map(row).collect()
}

/// Returns the cells for each fault in a step, and whether it shows a mistake.
pub(super) fn step_rows(workflow: &WorkflowVerdict) -> Vec<([String; 5], bool)> {
    let mut hits = Vec::from_iter(
        workflow
            .trials
            .iter()
            .flat_map(|trial| trial.hits.iter().map(move |it| (trial, it))),
    );
    let steps = Vec::from_iter(hits.iter().map(|(_, it)| it.step.as_str()));
    hits.sort_by_key(|(_, hit)| steps.iter().position(|it| *it == hit.step));
    let mut rows = Vec::new();
    for (trial, hit) in hits {
        let lost = match hit.reaction {
            Reaction::Resumed | Reaction::Restarted => format!("{:.1} s", hit.lost_ms as f64 / 1e3),
            _ => "-".to_owned(),
        };
        let step = hit.step.split('[').next();
        let is_blamed = workflow
            .mistakes
            .iter()
            .any(|it| it.run == trial.run && Some(it.step.as_str()) == step);
        let [reaction, result] = [hit.reaction.name(), hit.result.name()].map(str::to_owned);
        rows.push((
            [hit.step.clone(), hit.fault.clone(), reaction, lost, result],
            is_blamed,
        ));
    }
    rows
}

pub(super) fn runs_of(workflow: &WorkflowVerdict) -> String {
    let (without, with) = (workflow.rehearsals.len(), workflow.trials.len());
    format!("{without} runs without a fault, {with} with aimed faults")
}

/// Returns the verdicts for a terminal.
pub(super) fn text(verdicts: &Verdicts) -> String {
    let mut text = String::new();
    if !verdicts.layout.is_empty() {
        text.push_str(&format!(
            "Your layout\n{}\n",
            columns(LAYOUT_HEAD, layout_rows(&verdicts.layout))
        ));
        text.extend(
            verdicts
                .weaknesses()
                .iter()
                .map(|it| labeled("MISTAKE", it)),
        );
        text.push('\n');
    }
    for workflow in &verdicts.workflows {
        text.push_str(&format!("{}: {}\n", workflow.name, runs_of(workflow)));
        let rows = step_rows(workflow);
        if !rows.is_empty() {
            text.push_str(&format!("{}\n", columns(STEP_HEAD, rows)));
        }
        for mistake in &workflow.mistakes {
            let remedy = &mistake.remedy;
            text.push_str(&labeled(
                "MISTAKE",
                &format!("{}: {}\n{remedy}", workflow.name, mistake.text),
            ));
        }
        text.extend(workflow.doubts.iter().map(|it| labeled("UNCLEAR", it)));
        text.extend(
            workflow
                .not_comparable
                .iter()
                .map(|it| labeled("not comparable", it)),
        );
        text.extend(
            workflow
                .not_tested
                .iter()
                .map(|it| labeled("not tested", it)),
        );
        text.push('\n');
    }
    // A step chooses its errors and outputs, and must not control the terminal.
    text.replace(|it: char| it.is_control() && it != '\n', " ")
}

fn labeled(label: &str, text: &str) -> String {
    format!("{label}: {}\n", text.replace('\n', "\n    "))
}

fn columns<const N: usize>(head: [&str; N], rows: Vec<([String; N], bool)>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(head);
    table
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_width(WIDTH);
    table.add_rows(rows.into_iter().map(|(cells, _)| cells));
    table.trim_fmt()
}
