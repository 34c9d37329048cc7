//! The verdicts on the user's layout and workflows, as rows for the terminal and the page.

use comfy_table::{ContentArrangement, Table, presets::NOTHING};
use meson_core::text::readable_shell_word;
use meson_protocol::survival;

use crate::history::verdicts::{
    Coverage, PartVerdict, Reaction, RunEnd, Verdicts, WorkflowVerdict, short_name,
};
use crate::scenarios::Outcome;

pub(super) const LAYOUT_HEAD: [&str; 3] = ["without", "what stops", "test"];
pub(super) const STEP_HEAD: [&str; 5] = ["step", "fault", "it", "lost work", "result"];
const WIDTH: u16 = 120;

/// Returns one sentence about the whole test.
pub(crate) fn headline(outcomes: &[Outcome]) -> String {
    let broken: usize = outcomes.iter().map(|it| it.broken().count()).sum();
    let is_aborted = outcomes.iter().any(|it| it.history.abort().is_some());
    let is_late = outcomes.iter().any(|it| it.late().next().is_some());
    let mistakes = merged(outcomes).mistakes();
    let has_verdicts = outcomes
        .iter()
        .any(|it| !it.verdicts.layout.is_empty() || !it.verdicts.workflows.is_empty());
    let of_user = match mistakes {
        0 if outcomes.iter().any(Outcome::is_unclear) => {
            "The test found no mistake, but its verdict is unclear. ".to_owned()
        }
        0 if !merged(outcomes).accepted().is_empty() => {
            "The test found only what you have accepted. ".to_owned()
        }
        0 if has_verdicts => "The test found no mistake of yours. ".to_owned(),
        0 => String::new(),
        1 => "The test found 1 mistake of yours. ".to_owned(),
        _ => format!("The test found {mistakes} mistakes of yours. "),
    };
    match broken {
        0 if is_aborted => format!("{of_user}An error has ended the test early."),
        0 if is_late => format!("{of_user}Meson missed deadlines, but this machine was too slow."),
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
                Some(known) => {
                    workflow.mistakes.into_iter().for_each(|it| known.blame(it));
                    workflow.doubts.0.into_iter().for_each(|it| known.doubt(it));
                }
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
            own.iter()
                .any(|it| it.loss.remedy.is_some() && !it.is_accepted),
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
        let result = match (trial.end, trial.has_passed_check) {
            (RunEnd::Hung, _) => "RUN HANGS",
            (RunEnd::Failed, _) => "RUN FAILS",
            (_, Some(false)) => "CHECK FAILS",
            _ => hit.result.name(),
        };
        let [reaction, result] = [hit.reaction.name(), result].map(str::to_owned);
        rows.push((
            [hit.step.clone(), hit.fault.clone(), reaction, lost, result],
            is_blamed,
        ));
    }
    rows
}

pub(super) fn runs_of(workflow: &WorkflowVerdict) -> String {
    let (without, with) = (workflow.rehearsals.len(), workflow.trials.len());
    let count = |end| workflow.trials.iter().filter(|it| it.end == end).count();
    let ends = match (count(RunEnd::Failed), count(RunEnd::Hung)) {
        (0, 0) => String::new(),
        (failed, hung) => format!(", of which {failed} failed and {hung} hung"),
    };
    format!("{without} runs without a fault, {with} with aimed faults{ends}")
}

/// A paragraph of the report.
pub(super) struct Note {
    pub(super) label: &'static str,
    pub(super) text: String,
    /// Empty: there is nothing to do.
    pub(super) advice: String,
}

pub(super) const MISTAKE: &str = "MISTAKE";

fn accepting(names: &[String]) -> String {
    let options = names
        .iter()
        .map(|it| format!(" --accept {}", readable_shell_word(it)));
    format!("if this is intended, add{}", String::from_iter(options))
}

pub(super) fn layout_notes(verdicts: &Verdicts) -> Vec<Note> {
    let note = |(names, text): (Vec<String>, String)| Note {
        label: MISTAKE,
        text,
        advice: accepting(&names),
    };
    let accepted = verdicts
        .layout
        .iter()
        .filter(|it| it.is_accepted)
        .map(|it| Note {
            label: "accepted",
            text: format!("without {}: {}", it.loss.part(), it.loss.summary()),
            advice: String::new(),
        });
    verdicts
        .weaknesses()
        .into_iter()
        .map(note)
        .chain(accepted)
        .collect()
}

/// Returns what the test has found out about a workflow, the most important first.
pub(super) fn notes(workflow: &WorkflowVerdict) -> Vec<Note> {
    let mistakes = workflow.mistakes.iter().map(|it| Note {
        label: MISTAKE,
        text: format!("{}: {}", short_name(&workflow.name), it.text),
        advice: format!("{}\n{}", it.remedy, accepting(&[it.name()])),
    });
    let doubts = workflow.doubts.0.iter().map(|it| Note {
        label: "UNCLEAR",
        text: it.text.clone(),
        advice: accepting(std::slice::from_ref(&it.name)),
    });
    let first_line = |text: &str| text.lines().next().unwrap_or_default().to_owned();
    let facts = [
        (
            "coverage",
            Vec::from_iter(workflow.coverage.iter().map(coverage)),
        ),
        (
            "accepted",
            Vec::from_iter(workflow.accepted.iter().map(|it| first_line(&it.text))),
        ),
        ("not comparable", workflow.not_comparable.clone()),
        ("not tested", workflow.not_tested.clone()),
    ];
    let facts = facts.into_iter().flat_map(|(label, lines)| {
        lines.into_iter().map(move |text| Note {
            label,
            text,
            advice: String::new(),
        })
    });
    mistakes.chain(doubts).chain(facts).collect()
}

fn coverage(it: &Coverage) -> String {
    format!(
        "step {} was killed after {} of {} checkpoints; done twice: {:.1} s of work, {} saves",
        it.step,
        it.killed_after,
        it.checkpoints,
        it.repeated_ms as f64 / 1e3,
        it.repeated_saves
    )
}

/// Returns the verdicts for a terminal.
pub(super) fn text(verdicts: &Verdicts) -> String {
    let mut text = String::new();
    if !verdicts.layout.is_empty() {
        text.push_str(&format!(
            "Your layout\n{}\n",
            columns(LAYOUT_HEAD, layout_rows(&verdicts.layout))
        ));
        text.extend(layout_notes(verdicts).iter().map(labeled));
        text.push('\n');
    }
    for workflow in &verdicts.workflows {
        text.push_str(&format!("{}: {}\n", workflow.name, runs_of(workflow)));
        let rows = step_rows(workflow);
        if !rows.is_empty() {
            text.push_str(&format!("{}\n", columns(STEP_HEAD, rows)));
        }
        text.extend(notes(workflow).iter().map(labeled));
        text.push('\n');
    }
    // A step chooses its errors and outputs, and must not control the terminal.
    text.replace(|it: char| it.is_control() && it != '\n', " ")
}

fn labeled(
    Note {
        label,
        text,
        advice,
    }: &Note,
) -> String {
    let text = format!("{text}\n{advice}");
    format!("{label}: {}\n", text.trim_end().replace('\n', "\n    "))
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
