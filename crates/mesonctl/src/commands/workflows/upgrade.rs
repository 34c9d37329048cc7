//! `mesonctl check --upgrade`: lists the steps that rely on a default which differs from that of release 0.6.

use std::collections::BTreeSet;

use meson_core::definition::{Command, Program, Step, StepKind};

use super::compile::Workflow;

/// Returns a line for each difference, in the order of the files.
pub(super) fn lines(workflow: &Workflow) -> Vec<String> {
    let mut found = BTreeSet::new();
    for (_, step) in workflow.definition.steps() {
        if let Some(place) = workflow.places.get(&step.name) {
            let differences = [retries(step), shell(step)].into_iter().flatten();
            found.extend(differences.map(|it| (place, &step.name, it)));
        }
    }
    let lines = found.into_iter();
    lines
        .map(|((file, line), step, text)| format!("{file}:{line}: {step} {text}"))
        .collect()
}

fn retries(step: &Step) -> Option<&'static str> {
    use Program::{Command, Docker, Dynamic, Function, Hive, Script, Spark};
    match step.program() {
        Dynamic => Some(
            "is dynamic, so check its calls yourself: a step needs `retries` after its own error, and a shell command stops at its first failure",
        ),
        _ if step.retries.is_some() || step.options.resumes => None,
        Command | Docker | Function | Hive | Script | Spark => {
            Some("is not retried after its own error; to retry it, add retries=2")
        }
        _ => None,
    }
}

fn shell(step: &Step) -> Option<&'static str> {
    let StepKind::Command(Command::Shell(text)) = &step.kind else {
        return None;
    };
    let has_several = text.0.trim().contains(['\n', ';']);
    has_several
        .then_some("stops at its first failed command; add `|| true` where a failure is expected")
}
