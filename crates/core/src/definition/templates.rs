//! Lists the templates of a step.

use std::collections::BTreeMap;

use super::{Command, PASS_VALUE, Step, StepKind};
use crate::expression::{Reference, Template};
use crate::owner::Owner;

impl Step {
    /// Returns every template of the step, with the name of its field.
    pub fn templates(&self) -> Vec<(String, &Template)> {
        let mut all = named("env", &self.env);
        all.extend(named("inputs", &self.inputs));
        all.extend(
            self.produces
                .iter()
                .map(|produces| (format!("produces.{}", produces.name), &produces.id)),
        );
        match &self.kind {
            StepKind::Noop | StepKind::Builtin(_) | StepKind::Command(Command::Batches(_)) => {}
            StepKind::Command(Command::Function(call)) => all.extend(numbered("call", call)),
            StepKind::Command(Command::Shell(text)) => all.push(("run".to_owned(), text)),
            StepKind::Command(Command::Argv(argv)) => all.extend(numbered("argv", argv)),
            // Stored digests of called workflows contain these words.
            StepKind::Command(Command::Passing) => all.extend(numbered("argv", &PASS_VALUE)),
            StepKind::Docker {
                image,
                args,
                entrypoint,
                mounts,
            } => {
                all.push(("image".to_owned(), image));
                all.extend(numbered("args", args));
                all.extend(numbered(
                    "entrypoint",
                    entrypoint.as_deref().unwrap_or_default(),
                ));
                all.extend(numbered("mounts", mounts));
            }
            StepKind::Spark {
                app,
                args,
                master,
                conf,
                ..
            } => {
                all.push(("app".to_owned(), app));
                all.extend(numbered("args", args));
                all.extend(master.iter().map(|master| ("master".to_owned(), master)));
                all.extend(named("conf", conf));
            }
            StepKind::Workflow { params, .. } => all.extend(named("params", params)),
            StepKind::Signal { name, .. } => all.push(("signal".to_owned(), name)),
            StepKind::Approval { message, .. } => all.push(("message".to_owned(), message)),
        }
        all
    }

    /// Returns what the expressions of the step read. Expressions that cannot be parsed are left out.
    pub fn references(&self) -> Vec<Reference> {
        let templates = self.templates().into_iter();
        let templates = templates.filter(|(_, template)| template.0.contains("${{"));
        let mut found: Vec<Reference> = templates
            .flat_map(|(_, template)| template.references().unwrap_or_default())
            .collect();
        if let StepKind::Signal {
            condition: Some(condition),
            ..
        } = &self.kind
        {
            found.extend(condition.references().unwrap_or_default());
        }
        found
    }

    /// Returns the owner of the step in a run of `owner`.
    pub fn owner_or<'s>(&'s self, owner: &'s Owner) -> &'s Owner {
        self.owner.or(owner)
    }
}

fn named<'t>(
    field: &str,
    templates: &'t BTreeMap<String, Template>,
) -> Vec<(String, &'t Template)> {
    templates
        .iter()
        .map(|(name, template)| (format!("{field}.{name}"), template))
        .collect()
}

fn numbered<'t>(field: &str, templates: &'t [Template]) -> Vec<(String, &'t Template)> {
    templates
        .iter()
        .enumerate()
        .map(|(index, template)| (format!("{field}[{index}]"), template))
        .collect()
}
