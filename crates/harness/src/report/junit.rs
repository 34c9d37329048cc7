//! The report as JUnit XML, for CI systems. What was not tested or not comparable is `skipped`.

use std::collections::BTreeSet;

use super::markup::escape;
use super::verdicts::merged;
use crate::check::{Mark, Promise};
use crate::history::verdicts::{Likeness, WorkflowVerdict};
use crate::scenarios::Outcome;

enum Verdict {
    Passed,
    Failed(String),
    Skipped(String),
}

type Cases = Vec<(String, Verdict)>;

/// Returns a suite for the layout, for each workflow, and for the promises in each scenario.
#[must_use]
pub fn junit(outcomes: &[Outcome], skipped: &[String]) -> String {
    let (verdicts, mut suites) = (merged(outcomes), Vec::new());
    let parts = verdicts.layout.iter().map(|it| {
        let verdict = match (&it.loss.remedy, it.confirmed) {
            (Some(_), _) if it.is_accepted => Verdict::Skipped("accepted".to_owned()),
            (Some(remedy), _) => Verdict::Failed(format!("{}; {remedy}", it.loss.summary())),
            (None, Some(true)) => Verdict::Passed,
            (None, _) => Verdict::Skipped(format!(
                "the test has not confirmed what stops: {}",
                it.loss.summary()
            )),
        };
        (format!("without {}", it.loss.part()), verdict)
    });
    suites.push(("layout".to_owned(), parts.collect()));
    suites.extend(
        verdicts
            .workflows
            .iter()
            .map(|it| (it.name.clone(), of_workflow(it))),
    );
    suites.extend(outcomes.iter().map(|it| {
        (
            format!("promises in {}", it.history.scenario),
            of_promises(it),
        )
    }));
    let left_out = outcomes
        .iter()
        .flat_map(|it| it.history.left_out())
        .chain(skipped.iter().map(String::as_str));
    let left_out = left_out.map(|it| (it.to_owned(), Verdict::Skipped("not tested".to_owned())));
    suites.push(("other faults".to_owned(), left_out.collect()));
    let suites = suites
        .iter()
        .filter(|(_, cases)| !cases.is_empty())
        .map(|(name, cases)| suite(name, cases));
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n{}</testsuites>\n",
        String::from_iter(suites)
    )
}

fn of_workflow(workflow: &WorkflowVerdict) -> Cases {
    let mut cases = Cases::new();
    for mistake in &workflow.mistakes {
        let name = mistake.text.lines().next().unwrap_or_default().to_owned();
        cases.push((
            name,
            Verdict::Failed(format!("{}\n{}", mistake.text, mistake.remedy)),
        ));
    }
    for trial in &workflow.trials {
        let is_blamed = workflow.mistakes.iter().any(|it| it.run == trial.run);
        for hit in &trial.hits {
            let verdict = match hit.result {
                Likeness::Differs if workflow.mistakes.is_empty() => {
                    Verdict::Skipped("accepted".to_owned())
                }
                Likeness::Differs => Verdict::Failed("its result differs".to_owned()),
                _ if is_blamed => Verdict::Skipped("its run has shown a mistake".to_owned()),
                Likeness::Same => Verdict::Passed,
                Likeness::PartlySame | Likeness::NotComparable | Likeness::Nothing => {
                    Verdict::Skipped("not all results were compared".to_owned())
                }
            };
            cases.push((format!("step {} after {}", hit.step, hit.fault), verdict));
        }
    }
    let doubts = Vec::from_iter(workflow.doubts.0.iter().map(|it| it.text.clone()));
    let accepted = Vec::from_iter(workflow.accepted.iter().map(|it| it.text.clone()));
    for (reason, lines) in [
        ("unclear", &doubts),
        ("accepted", &accepted),
        ("not comparable", &workflow.not_comparable),
        ("not tested", &workflow.not_tested),
    ] {
        cases.extend(
            lines
                .iter()
                .map(|it| (it.clone(), Verdict::Skipped(reason.to_owned()))),
        );
    }
    cases
}

fn of_promises(outcome: &Outcome) -> Cases {
    let case = |promise: Promise| {
        let verdict = match promise
            .mark(std::iter::once((&outcome.history, &outcome.violations[..])))
        {
            Mark::Kept => Verdict::Passed,
            Mark::Unseen => Verdict::Skipped("not tested".to_owned()),
            Mark::Unclear => Verdict::Skipped("unclear: this machine was too slow".to_owned()),
            Mark::Broken => {
                let broken = outcome.violations_of(promise);
                Verdict::Failed(
                    Vec::from_iter(BTreeSet::from_iter(broken.map(ToString::to_string))).join("\n"),
                )
            }
        };
        (promise.text().to_owned(), verdict)
    };
    Promise::all().map(case).collect()
}

fn suite(name: &str, cases: &Cases) -> String {
    let (name, mut failures, mut skipped, mut body) = (escape(name), 0, 0, String::new());
    for (case, verdict) in cases {
        let inside = match verdict {
            Verdict::Passed => String::new(),
            Verdict::Failed(text) => {
                failures += 1;
                format!("<failure message=\"{0}\">{0}</failure>", escape(text))
            }
            Verdict::Skipped(text) => {
                skipped += 1;
                format!("<skipped message=\"{}\"/>", escape(text))
            }
        };
        body.push_str(&format!(
            "  <testcase classname=\"{name}\" name=\"{}\">{inside}</testcase>\n",
            escape(case)
        ));
    }
    let tests = cases.len();
    format!(
        "<testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" skipped=\"{skipped}\">\n{body}</testsuite>\n"
    )
}
