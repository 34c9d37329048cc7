//! The table on the terminal.

use std::collections::BTreeSet;

use comfy_table::{
    Table,
    presets::{NOTHING, UTF8_HORIZONTAL_ONLY},
};

use super::latency::{Distribution, standstill};
use super::{interruptions, verdicts};
use crate::{
    check::{Mark, Promise},
    history::{History, What},
    scenarios::{Outcome, QUICK},
};

/// Returns the verdicts, the promises, and the times of the faults.
#[must_use]
pub fn table(outcomes: &[Outcome]) -> String {
    let mut text = verdicts::text(&verdicts::merged(outcomes));
    text.push_str(&format!("Meson's promises\n{}", promises(outcomes)));
    for line in BTreeSet::from_iter(outcomes.iter().flat_map(|it| it.history.left_out())) {
        text.push_str(&format!("not tested: {line}\n"));
    }
    if !is_quick(outcomes) {
        text.push_str(&format!("\n{}\n", times(outcomes).trim_end()));
    }
    text
}

fn is_quick(outcomes: &[Outcome]) -> bool {
    outcomes.iter().all(|it| it.history.scenario == QUICK)
}

/// Returns a line per scenario, followed by the interruptions.
fn times(outcomes: &[Outcome]) -> String {
    let mut summary = Table::new();
    summary.load_style(UTF8_HORIZONTAL_ONLY).set_header([
        "scenario",
        "seed",
        "rounds",
        "faults",
        "runs",
        "of these, submitted",
        "steps run",
        "recovered, ms p50 / max",
        "violations",
    ]);
    for outcome in outcomes {
        let history = &outcome.history;
        let recovered = recoveries(history);
        summary.add_row([
            history.scenario.clone(),
            history.seed.to_string(),
            outcome.rounds.to_string(),
            history.faults().count().to_string(),
            history.end.runs.len().to_string(),
            history.acknowledged().len().to_string(),
            history.executions().to_string(),
            two(&recovered),
            outcome.broken().count().to_string(),
        ]);
    }
    let mut text = format!("{summary}\n");

    let mut each = Table::new();
    each.load_style(NOTHING).set_header([
        "interruption, seconds",
        "leaders",
        "submission",
        "steps",
        "recovery",
    ]);
    for one in outcomes.iter().flat_map(|it| interruptions(&it.history)) {
        let times = [
            one.leaders_ms,
            one.submission_ms,
            one.steps_ms,
            one.recovery_ms,
        ];
        if times == [None; 4] {
            continue;
        }
        let times =
            times.map(|ms| ms.map_or("-".to_owned(), |ms| format!("{:.1}", ms as f64 / 1e3)));
        each.add_row(std::iter::once(one.fault).chain(times));
    }
    text.push_str(&format!("\n{}\n\n", each.trim_fmt()));

    let mut still = Table::new();
    still.load_style(UTF8_HORIZONTAL_ONLY).set_header([
        "from SIGKILL of a run's coordinator, ms",
        "runs",
        "p50",
        "p90",
        "p99",
        "max",
    ]);
    let all: Vec<_> = outcomes
        .iter()
        .map(|outcome| standstill(&outcome.history))
        .collect();
    let events = Distribution::merged(all.iter().map(|one| &one.next_event));
    let launches = Distribution::merged(all.iter().map(|one| &one.next_launch));
    if events.count() + launches.count() > 0 {
        still.add_row(row("to the next committed event", &events));
        still.add_row(row("to the next launched step", &launches));
        text.push_str(&format!("{still}\n"));
    }
    for (outcome, measured) in measured(outcomes) {
        text.push_str(&format!("{}: {measured}\n\n", outcome.history.scenario));
    }
    text
}

fn measured(outcomes: &[Outcome]) -> impl Iterator<Item = (&Outcome, &str)> {
    outcomes.iter().flat_map(|outcome| {
        outcome.history.pick(move |what| match what {
            What::Measured { text } => Some((outcome, text.as_str())),
            _ => None,
        })
    })
}

fn promises(outcomes: &[Outcome]) -> String {
    let mut text = String::new();
    for promise in Promise::all() {
        let evidence: usize = outcomes
            .iter()
            .map(|outcome| promise.evidence(&outcome.history))
            .sum();
        let untested: BTreeSet<&str> = outcomes
            .iter()
            .flat_map(|outcome| promise.untested(&outcome.history))
            .collect();
        let mark = match promise.mark(outcomes.iter().map(|it| (&it.history, &it.violations[..]))) {
            Mark::Kept => "kept",
            // A quick test has no load for most promises.
            Mark::Unseen if is_quick(outcomes) => continue,
            Mark::Unseen => "UNSEEN",
            Mark::Unclear => "UNCLEAR",
            Mark::Broken => "BROKEN",
        };
        text.push_str(&format!(
            "{mark:7} {} ({evidence} {})\n",
            promise.text(),
            promise.unit()
        ));
        for reason in untested {
            text.push_str(&format!("          not tested: {reason}\n"));
        }
        for outcome in outcomes {
            let scenario = &outcome.history.scenario;
            for one in outcome.violations_of(promise) {
                let (subject, problem) = (&one.subject, &one.text);
                text.push_str(&format!("          {scenario}: {subject}: {problem}\n"));
            }
        }
    }
    text
}

fn recoveries(history: &History) -> Distribution {
    let times = history.pick(|what| match what {
        What::Recovered { after_ms } => Some(*after_ms),
        _ => None,
    });
    Distribution::of(times.collect())
}

fn two(values: &Distribution) -> String {
    match (values.percentile(0.5), values.percentile(1.0)) {
        (Some(half), Some(all)) => format!("{half} / {all}"),
        _ => "-".to_owned(),
    }
}

fn row(what: &str, values: &Distribution) -> Vec<String> {
    let mut row = vec![what.to_owned(), values.count().to_string()];
    for share in [0.5, 0.9, 0.99, 1.0] {
        row.push(
            values
                .percentile(share)
                .map_or("-".to_owned(), |value| value.to_string()),
        );
    }
    row
}
