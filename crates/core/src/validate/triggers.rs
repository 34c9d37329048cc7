//! Checks the triggers of a workflow.

use super::Problems;
use crate::definition::{Definition, StepKind};
use crate::trigger::{MAX_TRIGGERS, Trigger};

pub(super) fn check(problems: &mut Problems<'_>) {
    let definition = problems.definition;
    let triggers = &definition.automation.triggers;
    if triggers.len() > MAX_TRIGGERS {
        let count = triggers.len();
        let message = format!("{count} triggers are more than the limit of {MAX_TRIGGERS}");
        problems.add(None, "triggers", "too_many", message, "");
        return;
    }
    for (index, trigger) in triggers.iter().enumerate() {
        let (what, name) = match trigger {
            Trigger::After { workflow, .. } => ("workflow", workflow),
            Trigger::Signal(name) => ("signal", name),
            Trigger::Artifact(name) | Trigger::SharedArtifact { name, .. } => ("artifact", name),
        };
        let name = match what {
            "artifact" => crate::alias::artifact_of(name),
            _ => name,
        };
        problems.check_name(None, "triggers", what, name);
        if triggers[..index]
            .iter()
            .any(|it| it.name_in("") == trigger.name_in(""))
        {
            let message = format!("the trigger `{trigger}` is listed twice");
            problems.add(
                None,
                "triggers",
                "duplicate_name",
                message,
                "remove one of them",
            );
        }
        if matches!(trigger, Trigger::Artifact(name) if produces(definition, name)) {
            let message = format!(
                "the workflow would start itself: it produces the artifact {name:?} that triggers it"
            );
            problems.add(
                None,
                "triggers",
                "cycle",
                message,
                "give one of them another name",
            );
        }
        let needed = definition.params.iter().filter(|it| it.is_required());
        for param in needed.filter(|param| !trigger.sets(&param.name)) {
            let message = format!(
                "the trigger `{trigger}` cannot start a run, because the parameter {:?} has no default",
                param.name
            );
            let remedy = match trigger {
                Trigger::Artifact(name) | Trigger::SharedArtifact { name, .. } => format!(
                    "add a default other than null, or name it {:?} to get the artifact",
                    crate::alias::artifact_of(name)
                ),
                _ => "add a default other than null".to_owned(),
            };
            problems.add(None, "params", "missing_default", message, remedy);
        }
    }
}

fn produces(definition: &Definition, artifact: &str) -> bool {
    definition.steps().any(|(_, step)| match &step.kind {
        StepKind::Workflow { definition, .. } => produces(definition, artifact),
        _ => step.produces.iter().any(|it| it.name == artifact),
    })
}
